// Eight threads of SQLAlchemy's ORM move money between accounts, while leaders die or stop.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { allNodes, prepareNodes, runNodes, stopNode } from '#test/clients/javascript/nodes.ts';
import { processTreeOf, sendSignal } from '#test/e2e/support/process-tree.ts';
import { waitUntilReady } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { installPython, needsPython, python, sources, variablesOf } from './python.ts';

const threads = 8;

/** Each balance follows from the transfers, unless an update was lost. */
const differencesSql = `SELECT id FROM account WHERE balance <>
  (SELECT total(target = account.id) - total(source = account.id) FROM transfer)`;

test('no transfer is lost or doubled, and each error is true', needsPython, async (t) => {
  await installPython();
  const cluster = await prepareNodes(t);
  await runNodes(cluster, allNodes);
  const application = spawn(python, ['tests/transfers.py'], {
    cwd: sources,
    env: variablesOf(cluster),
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
    attempts.slice(start).filter(({ outcome }) => outcome === 'committed');
  const waitForProgress = (start = attempts.length) =>
    eventually('each thread commits', async () => {
      assert.equal(application.exitCode, null);
      return new Set(committedSince(start).map(({ thread }) => thread)).size === threads;
    });

  await waitForProgress();
  for (let round = 0; round < (isFullSize ? 10 : 1); round++) {
    const { at: killed } = await cluster.waitForLeader();
    await stopNode(cluster, killed, 'SIGKILL');
    await waitForProgress();
    await runNodes(cluster, [killed]);
    const pids = processTreeOf(cluster.node((await cluster.waitForLeader()).at).pid);
    for (const pid of pids) sendSignal(pid, 'SIGSTOP');
    await waitForProgress().finally(() => {
      for (const pid of pids) sendSignal(pid, 'SIGCONT');
    });
    await waitUntilReady(cluster, ...allNodes);
  }
  application.stdin.end();
  assert.deepEqual(await exited, [0, null]);

  const committed = committedSince(0).map(({ name }) => name);
  t.diagnostic(`${committed.length} transfers in ${attempts.length} attempts`);
  assert.deepEqual(
    attempts.filter(({ outcome }) => outcome !== 'committed' && outcome !== 'retry'),
    [],
  );
  for (const at of allNodes) {
    const stored = await cluster.queryReplica(at, 'SELECT name FROM transfer ORDER BY name');
    assert.deepEqual(stored.flat(), committed.toSorted());
    assert.deepEqual(await cluster.queryReplica(at, differencesSql), []);
    assert.deepEqual(await cluster.queryReplica(at, 'SELECT sum(balance) FROM account'), [[0]]);
  }
});
