// Detection of data directories that were restored from an older copy.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { termFloorAt } from '#data-directory/epoch.ts';
import { term } from '#raft/types.ts';
import { eventually, removeDirectory, stockade } from '#test/e2e/support/cluster.ts';
import { FormedCluster } from '#test/e2e/support/formed-cluster.ts';

test('a node with a rolled-back directory is not ready, and both it and the leader report why', async (t) => {
  const cluster = await FormedCluster.prepare();
  t.after(() => cluster.remove());
  const [second = '', third = ''] = await cluster.init(['n2', 'n3']);
  const joining = [cluster.join(1, second), cluster.join(2, third)] as const;
  for (const run of joining) await run.waitForOutput(/^n\d is a member/m);
  const directory = cluster.data(2);
  const config = join(directory, 'node.yaml');
  await joining[1].stop();
  execFileSync('cp', ['-a', directory, `${directory}.copy`]);

  const run = cluster.start(['run', '--config', config]);
  await run.waitForOutput(/"msg":"serving"/);
  await cluster.execute(0, 'CREATE TABLE t (a)', 'INSERT INTO t VALUES (1)');
  assert.match(await cluster.query(2, 'SELECT count(*) FROM t'), /\[\[1\]\]/);
  const before = (await cluster.status(0)).store;
  await run.stop();
  rmSync(directory, { recursive: true });
  execFileSync('cp', ['-a', `${directory}.copy`, directory]);
  cluster.start(['run', '--config', config]);

  const output = await eventually('the node reports the lost entries', async () => {
    const { stdout } = await stockade(['status', '--data', directory]);
    return stdout.includes('ALARM') && stdout;
  });
  assert.match(output, /^node +n3: follower, votes, not ready$/m);
  assert.match(output, /^ALARM +history_lost: this node acknowledged entries up to \d+ and has/m);
  const ready = await stockade(['ready', '--data', directory]);
  assert.equal(ready.code, 4);
  assert.match(ready.stderr, /history_lost: .*docs\/guides\/recovery\.md$/m);
  const leader = Number(before.leader.node_id.slice(1)) - 1;
  const leaderStatus = await stockade(['status', '--data', cluster.data(leader)]);
  assert.match(leaderStatus.stdout, /^ALARM +history_lost: n3 acknowledged/m);
  assert.doesNotMatch(await cluster.execute(0, 'INSERT INTO t VALUES (2)'), /error/);
});

test('the only node with entries that the others lost is not overwritten by their longer log', async (t) => {
  const cluster = await FormedCluster.prepare();
  t.after(() => cluster.remove());
  const [second = '', third = ''] = await cluster.init(['n2', 'n3']);
  const joining = [cluster.join(1, second), cluster.join(2, third)];
  for (const run of joining) await run.waitForOutput(/^n\d is a member/m);
  await cluster.execute(0, 'CREATE TABLE t (a)');
  const start = (at: number) =>
    cluster.start(['run', '--config', join(cluster.data(at), 'node.yaml')]);
  const startAndWait = (...all: readonly number[]) =>
    Promise.all(all.map((at) => start(at).waitForOutput(/"msg":"serving"/)));
  const waitForRows = (at: number, expected: string) =>
    eventually(`n${at + 1} holds ${expected}`, async () =>
      (await cluster.query(at, 'SELECT count(*), max(a) FROM t', 'none')).includes(expected),
    );
  for (const at of [0, 1, 2]) await waitForRows(at, '[0,null]');
  const rolledBack = [1, 2].map((at) => cluster.data(at));
  // Both histories begin with an election after the same term.
  await cluster.stopAll();
  for (const directory of rolledBack) execFileSync('cp', ['-a', directory, `${directory}.copy`]);
  await startAndWait(0, 1, 2);
  await cluster.execute(0, "INSERT INTO t VALUES ('promised'), ('as well')");
  await waitForRows(0, 'promised');
  const lastTerm = term((await cluster.status(0)).store.raft.term);
  await cluster.stopAll();
  // Leadership transfers at shutdown outpace the clock. A real restore takes longer than this.
  await eventually('the clock has passed the used terms', () =>
    Promise.resolve(termFloorAt(lastTerm, Date.now()) > lastTerm + 4),
  );
  for (const directory of rolledBack) {
    removeDirectory(directory);
    renameSync(`${directory}.copy`, directory);
  }
  await startAndWait(1, 2);
  for (let row = 0; row < 9; row++) await cluster.execute(1, `INSERT INTO t VALUES (${row})`);
  assert.ok((await cluster.status(1)).store.raft.term > lastTerm + 4, 'no term is reused');
  start(0);

  const alarmsAt = async (at: number): Promise<string> =>
    (await stockade(['status', '--data', cluster.data(at)])).stdout;
  // Every later check orders the quarantine, which must not lead to a snapshot.
  await eventually('the leader has detected the divergence', async () =>
    (await Promise.all([1, 2].map(alarmsAt))).join().includes('outcomes_differ'),
  );
  // Its admin socket opens later than its peer port.
  const output = await eventually(
    'the node shows its status',
    async () => (await alarmsAt(0)) || false,
  );
  assert.match(output, /^ALARM +history_lost: entry \d+ is committed here/m);
  assert.doesNotMatch(output, /quarantined/);
  await eventually('the diverged node serves no reads', async () => {
    const { text } = await cluster.request(0, '/db/query?level=none&q=SELECT+a+FROM+t');
    return text.includes('replica_differs');
  });
});
