// Eight threads or tasks of SQLAlchemy's ORM move money, while leaders die, stop or are upgraded.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type TestContext, test } from 'node:test';
import { allNodes, prepareNodes, runNodes, stopNode } from '#test/clients/javascript/nodes.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { startPythonWays } from '#test/e2e/sql/ways/python-ways.ts';
import { startScripts } from '#test/e2e/sql/ways/scripts-in-parts.ts';
import { has } from '#test/e2e/sql/ways/way.ts';
import {
  checkoutOfCommit,
  previousRelease,
  programOfCommit,
} from '#test/e2e/support/old-release.ts';
import { processTreeOf, sendSignal } from '#test/e2e/support/process-tree.ts';
import { type Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { installPython, needsPython, python, sources, variablesOf } from './python.ts';

const needsRelease = needsPython.skip ? needsPython : requiresCommit(previousRelease);
const threads = 8;

/** Each balance follows from the transfers, unless an update was lost. */
const differencesSql = `SELECT id FROM account WHERE balance <>
  (SELECT total(target = account.id) - total(source = account.id) FROM transfer)`;

/** Starts three nodes, and a program that prints a line for each attempt at a transfer. */
const startTransfers = async (t: TestContext, program: string, server?: string, variables = {}) => {
  await installPython();
  const cluster = await prepareNodes(t);
  await runNodes(cluster, allNodes, server);
  const application = spawn(python, [program], {
    cwd: sources,
    env: { ...variablesOf(cluster), ...variables },
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const exited = once(application, 'close');
  t.after(() => application.kill('SIGKILL'));
  const attempts: { thread: string; name: string; outcome: string }[] = [];
  createInterface(application.stdout).on('line', (line) => {
    const [thread = '', name = '', ...outcome] = line.split(' ');
    attempts.push({ thread, name, outcome: outcome.join(' ') });
  });
  const committedSince = (start: number) =>
    attempts
      .slice(start)
      .filter(({ thread, outcome }) => thread !== 'plain' && outcome === 'committed');
  const waitForProgress = (start = attempts.length) =>
    eventually('each thread commits', async () => {
      assert.equal(application.exitCode, null);
      return new Set(committedSince(start).map(({ thread }) => thread)).size === threads;
    });
  const killLeader = async () => {
    const { at } = await cluster.waitForLeader();
    await stopNode(cluster, at, 'SIGKILL');
    await waitForProgress();
    await runNodes(cluster, [at]);
  };
  const finish = async () => {
    application.stdin.end();
    assert.deepEqual(await exited, [0, null]);
    const outcomes = Map.groupBy(attempts, ({ outcome }) => outcome);
    t.diagnostic([...outcomes].map(([outcome, all]) => `${all.length} ${outcome}`).join(', '));
    return new Map([...outcomes].map(([outcome, all]) => [outcome, all.map(({ name }) => name)]));
  };

  await waitForProgress();
  return { cluster, waitForProgress, killLeader, finish };
};

/** A transfer that was cancelled during its commit may be stored, but only once. */
const assertStored = async (cluster: Cluster, committed: string[], cancelled: string[] = []) => {
  for (const at of allNodes) {
    const stored = (
      await cluster.queryReplica(at, 'SELECT name FROM transfer ORDER BY name')
    ).flat();
    const expected = [...committed, ...cancelled.filter((name) => stored.includes(name))];
    assert.deepEqual(stored, expected.toSorted());
    assert.deepEqual(await cluster.queryReplica(at, differencesSql), []);
    assert.deepEqual(await cluster.queryReplica(at, 'SELECT sum(balance) FROM account'), [[0]]);
  }
};

test('no transfer is lost or doubled, and each error is true', needsPython, async (t) => {
  const { cluster, waitForProgress, killLeader, finish } = await startTransfers(
    t,
    'tests/transfers.py',
  );
  const scripts = await startScripts(t, cluster, (await startPythonWays(t)).filter(has('no rows')));
  for (let round = 0; round < (isFullSize ? 10 : 1); round++) {
    await Promise.all([killLeader(), scripts.revoke()]);
    const pids = processTreeOf(cluster.node((await cluster.waitForLeader()).at).pid);
    for (const pid of pids) sendSignal(pid, 'SIGSTOP');
    await Promise.all([waitForProgress(), scripts.revoke()]).finally(() => {
      for (const pid of pids) sendSignal(pid, 'SIGCONT');
    });
    await waitUntilReady(cluster, ...allNodes);
  }
  await scripts.stopAndCheck();
  const names = await finish();
  names.delete('retry');
  assert.deepEqual([...names.keys()], ['committed']);
  await assertStored(cluster, names.get('committed') ?? []);
});

const clients = {
  'this client': () => ({}),
  ...(isFullSize && {
    "the previous release's client": () => ({
      ['PYTHONPATH']: join(checkoutOfCommit(previousRelease), 'clients/python/src'),
    }),
  }),
};

for (const [client, variablesFor] of Object.entries(clients)) {
  test(`no statement or batch of ${client} fails in an upgrade`, needsRelease, async (t) => {
    const old = programOfCommit(previousRelease);
    const { cluster, waitForProgress, finish } = await startTransfers(
      t,
      'tests/transfers.py',
      old,
      variablesFor(),
    );
    // Each node stops as the leader, so an old node leads new ones, and a new node an old one.
    for (const at of allNodes) {
      await cluster.transferTo(at);
      await waitForProgress();
      await stopNode(cluster, at, 'SIGTERM');
      await runNodes(cluster, [at]);
      await cluster.transferTo(at);
      await waitForProgress();
    }
    const names = await finish();
    names.delete('retry');
    assert.deepEqual([...names.keys()], ['committed']);
    await assertStored(cluster, names.get('committed') ?? []);
  });
}

test('an async engine survives two kills while tasks are cancelled', needsPython, async (t) => {
  const { cluster, killLeader, finish } = await startTransfers(t, 'tests/async_transfers.py');
  await killLeader();
  await killLeader();
  const names = await finish();
  t.diagnostic(`the longest pause of the event loop was ${names.get('pause')?.[0]} ms`);
  names.delete('retry');
  assert.deepEqual([...names.keys()].sort(), ['cancelled', 'committed', 'pause']);
  await assertStored(cluster, names.get('committed') ?? [], names.get('cancelled'));
});
