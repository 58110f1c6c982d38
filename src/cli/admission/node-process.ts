// Starts and supervises the node of `init --admit` and `join`. The node runs in a separate process,
// so it never sees the CA keys or the join token.

import { listenForStop, report, type StopRequest } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { openAppend } from '#base/io/file-system.ts';
import { unlessStopped, withLocalNode } from '#cli/cluster/admin-client.ts';
import type { NodeDirectory } from '#cli/cluster/node-directory.ts';
import { reportedAlarms } from '#cli/cluster/reported-alarms.ts';
import {
  type NodeFiles,
  type SupervisedNode,
  superviseNode,
  waitForStart,
} from '#cli/up/supervise.ts';
import type { AdminStatus } from '#protocol/admin-rpc.ts';
import type { NodeAddresses } from './node-location.ts';

const stopGraceMs = 15_000;

type NodeProcess = SupervisedNode<NodeFiles>;

/** Starts the node and restarts it whenever it exits. */
const startNodeProcess = (name: string, directory: NodeDirectory): NodeProcess =>
  superviseNode(
    { name, config: directory.config, log: directory.log },
    true,
    (path) => openAppend(path).descriptor,
    {
      onStarted: () => undefined,
      onExited: (_node, reason) => report(`node ${name} exited (${reason}); restarting it`),
    },
  );

/**
 * Starts the node, and calls `onReady` once its status meets the condition. Stops the node at
 * SIGINT or SIGTERM, or after an error.
 *
 * @throws CodedError `not_ready` if the node fails to start, or the error of `onReady`
 */
export const runNodeProcess = async (
  name: string,
  directory: NodeDirectory,
  condition: (status: AdminStatus) => boolean,
  onReady: (status: AdminStatus, stop: StopRequest) => Promise<void> | void,
): Promise<void> => {
  const stop = listenForStop();
  const node = startNodeProcess(name, directory);
  try {
    const status = await waitForStart(node.layout, [node], stop, async () => {
      const found = await unlessStopped(withLocalNode(directory.data, (local) => local.status()));
      return found !== undefined && condition(found) && found;
    });
    if (status !== undefined) await onReady(status, stop);
    await stop.requested;
  } finally {
    report('stopping');
    await node.stop('SIGTERM', stopGraceMs);
  }
};

/**
 * Starts a newly admitted node, reports when it has caught up, and supervises it until interrupted.
 * Without `start` it only prints the start command.
 *
 * @throws CodedError `not_ready` if the node fails to start, or a member's release is too old
 */
export const startMember = async (
  name: string,
  directory: NodeDirectory,
  addresses: NodeAddresses,
  start: boolean,
): Promise<void> => {
  if (!start) {
    process.stdout.write(`stockade run --config ${directory.config}\n`);
    return;
  }
  const hasCaughtUp = (status: AdminStatus): boolean => {
    // The messages of a join do not show a release, so the node is the first to notice an old one.
    const outdated = reportedAlarms([status]).find((alarm) => alarm.name === 'peer_outdated');
    if (outdated !== undefined) {
      const hint = `${name} is admitted. After the upgrade, start it with: stockade run --config ${directory.config}`;
      throw new CodedError('not_ready', outdated.text, { hint });
    }
    const { ready, members } = status;
    return ready && members.some((member) => member.name === name && member.role !== 'learner');
  };
  await runNodeProcess(name, directory, hasCaughtUp, ({ members }) => {
    const memberList = members.map(({ name, role }) => `${name} (${role})`).join(', ');
    process.stdout.write(`${name} is a member: ${memberList}\n`);
    report(`it serves https://${addresses.httpAddress}; its log is ${directory.log}`);
    report('Ctrl-C stops it; from now on it starts with:');
    report(`  stockade run --config ${directory.config}`);
  });
};
