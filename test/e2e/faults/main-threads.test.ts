// After the start, the main threads of a node and its API servers touch no file outside the data
// directory, and only children touch the store. The kernel reports each file call, so this covers
// libraries and native code too. New routes are called, and new settings with a path are noticed,
// without a change here. At full size, it also waits for the timers that fire once a minute.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseConfig } from '#config/config.ts';
import { settings } from '#config/settings.ts';
import { compileSample } from '#test/db/extensions/support.ts';
import {
  FaultyCluster,
  type FaultyNode,
  needsFileFaults,
} from '#test/e2e/support/faulty-cluster.ts';
import type { MatchedCall } from '#test/e2e/support/file-faults.ts';
import { startWithOutsidePaths } from '#test/e2e/support/outside-paths.ts';
import { childOf, hasTitle, processTreeOf } from '#test/e2e/support/process-tree.ts';
import { writerPid } from '#test/e2e/support/writes.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';

const program = resolve(import.meta.dirname, '../../..');

/** What else a main thread may touch, besides sockets and children's pipes. */
const exceptions = [
  {
    covers: (path: string) => ['/proc', '/sys', '/dev/null'].some((one) => isInside(path, one)),
    reason: 'The kernel answers from memory.',
  },
  {
    covers: (path: string) => isInside(path, program) || path.includes('/node_modules'),
    reason:
      'Starting a child, and loading code on its first use. The program is mapped into memory, so no thread outlasts its disk.',
  },
];

/** The settings with a path that the nodes below do not have. */
const unsetPaths = {
  'restore.auto.store': 'It is read only during the start.',
  'restore.auto.file': 'It is read only during the start.',
};

const isInside = (path: string, directory: string): boolean =>
  `${path}/`.startsWith(`${directory}/`);

const pathSettings = [...settings].flatMap(([key, { convert }]) => {
  try {
    return convert('name', { key, directory: '/base' }) === '/base/name' ? [key] : [];
  } catch {
    return [];
  }
});

/** Turns on the features that read a file or look up a name. Nothing listens on port 1. */
const optionalFeatures = ({ directory, file }: Cluster): Record<string, string> => {
  const write = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text, { mode: 0o600 });
    return join(directory, name);
  };
  const discovery = { servers: ['127.0.0.1:1'] };
  return {
    'auth.issuerCa': file.ca,
    'auth.source': 'cluster',
    'ca.directory': file.authority,
    'cdc.enabled': 'true',
    'cdc.endpoint': 'https://localhost:1/',
    'cdc.tls.ca': file.ca,
    'cdc.tls.certificate': file.admin.certificate,
    'cdc.tls.key': file.admin.key,
    'cdc.signatureKeyFile': write('signature.key', 's'.repeat(40)),
    'cdc.bearerFile': write('bearer.token', 'b'.repeat(40)),
    'cluster.discovery.name': 'nodes.example',
    'cluster.discovery.mode': 'dns',
    'cluster.discovery.config': write('discovery.json', JSON.stringify(discovery)),
    'db.extensions': JSON.stringify([compileSample(directory)]),
  };
};

const callEveryRoute = async (cluster: Cluster, at: number): Promise<void> => {
  const { json } = await cluster.request(at, '/openapi.json');
  for (const [path, methods] of Object.entries((json as { paths: Record<string, object> }).paths)) {
    for (const method of Object.keys(methods)) {
      const options = { method: method.toUpperCase(), timeoutMs: 3000 };
      // Some need a body, and a stream never ends.
      await cluster.request(at, path.replaceAll(/[{}]/g, ''), options).catch(() => undefined);
    }
  }
};

const runCommands = async ({ directory }: FaultyNode): Promise<void> => {
  for (const command of ['user token add admin', 'renew', 'status', 'check']) {
    const { code, stderr } = await stockade([...command.split(' '), '--data', directory]);
    // These two report the webhook's alarm.
    if (command !== 'status' && command !== 'check') assert.equal(code, 0, stderr);
  }
};

/** Records the calls of a node from now on. */
const watch = (node: FaultyNode, store: string) => {
  const { pid } = node.process;
  const pids = [pid, ...processTreeOf(pid).filter((one) => hasTitle(one, 'stockade-api-server'))];
  assert.ok(pids.length > 1);
  const threads = pids.flatMap((one) => readdirSync(`/proc/${one}/task`).map(Number));
  const isViolation = ({ thread, path }: MatchedCall): boolean =>
    pids.includes(thread)
      ? !isInside(path, node.data) && !exceptions.some(({ covers }) => covers(path))
      : threads.includes(thread) && path.startsWith(store);
  const calls = node.files.observe({ path: '/' });
  return {
    hasSeen: (path: string) => calls.matches().some((call) => isInside(call.path, path)),
    violations: () =>
      calls
        .matches()
        .filter(isViolation)
        .map(({ thread, kind, path }) => `${thread === pid ? 'node' : thread}: ${kind} ${path}`),
  };
};

test('no main thread touches a file outside the data directory', needsFileFaults, async (t) => {
  const faulty = await FaultyCluster.prepare(3);
  t.after(() => faulty.remove());
  const { cluster, nodes } = faulty;
  const { store, settingsOf } = await startWithOutsidePaths(faulty, optionalFeatures(cluster));
  const [first, second] = [faulty.node(0), faulty.node(1)];

  const path = join(first.directory, 'node.yaml');
  const { givenTexts } = parseConfig({
    flags: new Map(Object.entries(settingsOf(0))),
    environment: {},
    file: { path, text: readFileSync(path, 'utf8') },
  });
  assert.deepEqual(
    pathSettings.filter((key) => !(key in givenTexts)),
    Object.keys(unsetPaths),
  );

  await cluster.transferTo(first.at);
  const watches = nodes.map((node) => watch(node, store));
  await runCommands(first);
  await callEveryRoute(cluster, first.at);
  first.process.kill('SIGHUP');
  await first.process.waitForOutput(/"reason":"SIGHUP"/);
  // A new leader begins all its periodic work at once.
  await cluster.transferTo(second.at);
  await cluster.execute(first.at, ['INSERT INTO t VALUES (twice(1))']);
  process.kill(await writerPid(cluster, first.at), 'SIGKILL');
  process.kill(childOf(first.process.pid, 'stockade-api-server') ?? assert.fail(), 'SIGKILL');
  await cluster.queryReplica(first.at, 'SELECT * FROM t');
  // The others look for a missing member through discovery.
  await faulty.node(2).kill();
  for (const expected of [store, '/dev/stderr', '/etc/resolv.conf']) {
    await eventually(`${expected} is used`, async () =>
      watches.some((one) => one.hasSeen(expected)),
    );
  }
  if (isFullSize) await sleep(130_000);
  const violations = watches.flatMap((one) => one.violations());
  assert.deepEqual([...new Set(violations)], []);
});
