// What `stockade up` does between starting its nodes and stopping them.

import { Agent } from 'node:https';
import { createSecureContext } from 'node:tls';
import { report, type StopRequest } from '#base/command-line/process-io.ts';
import { isLoopback } from '#base/identity/loopback.ts';
import { systemClock } from '#base/io/clock.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { sendHttpRequest } from '#base/io/http-request.ts';
import { pollUntil } from '#base/io/timers.ts';
import { listDirectory } from '#cli/admission/node-location.ts';
import { withClient } from '#cli/client/api-client.ts';
import { loadFile } from '#cli/client/transfer.ts';
import { unlessStopped, withLocalNode } from '#cli/cluster/admin-client.ts';
import { readCertificates } from '#config/data-directory/pem-files.ts';
import type { AdminMember } from '#protocol/admin-rpc.ts';
import { exitCodeOfSignal, runApplication } from './application.ts';
import { type NodeLayout, type UpLayout, withNodes } from './layout.ts';
import { writeClusterFile } from './nodes.ts';
import { type SupervisedNode, waitForStart } from './supervise.ts';
import { type ClusterKind, welcomeText } from './welcome.ts';

export interface ServeOptions {
  readonly kind: ClusterKind;
  readonly layout: UpLayout;
  readonly nodes: readonly SupervisedNode<NodeLayout>[];
  /** A SQLite file or SQL text. */
  readonly load: string | undefined;
  readonly awaitsBackup: boolean;
  /** The command and its arguments, or nothing. */
  readonly words: readonly string[];
  readonly stop: StopRequest;
  readonly progress: (message: string) => void;
}

/**
 * Waits until the cluster is usable. Then runs the command and takes its exit code, or waits for
 * Ctrl-C.
 *
 * @throws CodedError `not_ready`, or the error of the load
 */
export const serve = async (options: ServeOptions): Promise<void> => {
  const { kind, nodes, load, words, stop } = options;
  const { listen } = options.layout;
  if (!isLoopback(listen)) report(`HTTPS listens on ${listen}, where other machines may reach it`);
  const layout = withNodes(options.layout, await waitForMembers(options));
  if (!stop.isRequested()) {
    if (load !== undefined) await Promise.race([loadInto(layout, load), stop.requested]);
    if (options.awaitsBackup) await waitForFirstBackup(options);
  }
  if (stop.isRequested()) {
    // Tests that never ran must not seem to have passed.
    if (words.length > 0) process.exitCode = exitCodeOfSignal('SIGINT');
    return;
  }
  writeClusterFile(layout, nodes);
  if (words.length > 0) process.exitCode = await runApplication(words, layout, stop);
  else {
    process.stdout.write(welcomeText(layout, kind));
    await stop.requested;
  }
};

/** Logs in by certificate, which takes less time than a password. */
const loadInto = (
  { url, httpsCa, adminCertificate, adminKey }: UpLayout,
  file: string,
): Promise<void> =>
  withClient({ server: url, ca: httpsCa, certificate: adminCertificate, key: adminKey }, (client) =>
    loadFile(client, file),
  );

/**
 * Returns the nodes that are ready. Unless it is interrupted, that is all but those which have been
 * removed from the cluster. It stops these, because they would never be ready.
 *
 * @throws CodedError `not_ready`
 */
const waitForMembers = async (options: ServeOptions): Promise<readonly NodeLayout[]> => {
  const { kind, layout, nodes, stop, progress } = options;
  const ca = readCertificates(layout.httpsCa, systemFiles);
  const agent = new Agent({ keepAlive: true, secureContext: createSecureContext({ ca }) });
  /** According to a node that is ready. */
  let members: readonly AdminMember[] | undefined;
  const probe = async ({ name, httpAddress, data }: NodeLayout) => {
    if (members?.every((member) => member.name !== name)) return 'removed';
    if (!(await isReady(httpAddress, agent))) return undefined;
    if (kind !== 'resumed') return 'ready';
    members ??= (await unlessStopped(withLocalNode(data, (node) => node.status())))?.members;
    return members && 'ready';
  };
  const ready = await Promise.all(
    nodes.map(async (node) => {
      const { name } = node.layout;
      const state = await waitForStart(node.layout, nodes, stop, () => probe(node.layout));
      if (state === 'ready') progress(`node ${name} is ready`);
      if (state === 'removed') {
        progress(`node ${name} was removed from the cluster; continuing without it`);
        await node.stop('SIGINT', removedGraceMs);
      }
      return state === 'ready' ? [node.layout] : [];
    }),
  ).finally(() => agent.destroy());
  return ready.flat();
};

const removedGraceMs = 5000;
const firstBackupMsMax = 60_000;

/** Writes that come before it could not be undone. */
const waitForFirstBackup = async ({ layout, stop, progress }: ServeOptions): Promise<void> => {
  progress('taking the first backup');
  const isDone = (): boolean =>
    stop.isRequested() ||
    listDirectory(layout.backups, systemFiles).some((name) => name.endsWith('.json'));
  if (await pollUntil(isDone, firstBackupMsMax, systemClock)) return;
  progress('continuing without it: writes cannot be undone until stockade backups shows a range');
};

/** Whether /readyz responds with 200. */
const isReady = (address: string, agent: Agent): Promise<boolean> =>
  sendHttpRequest(new URL(`https://${address}/readyz`), { timeoutMs: 10_000, agent }).then(
    (response) => response.resume().statusCode === 200,
    () => false,
  );
