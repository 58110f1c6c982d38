// Detection of data directories that were restored from an older copy. The tests share one cluster,
// and the last one breaks it.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { renameSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { termFloorAt } from '#config/data-directory/epoch.ts';
import { term } from '#raft/types.ts';
import { killPid } from '#test/e2e/support/run-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { RunningCommand, stockade } from '#test/harness/command.ts';
import { removeDirectory } from '#test/harness/files.ts';
import type { ClusterFile } from '#test/harness/up.ts';
import { eventually } from '#test/harness/wait.ts';

let cluster: Cluster;
let nodes: ClusterFile['nodes'];
const running: RunningCommand[] = [];

const nodeAt = (at: number) => nodes[at] ?? assert.fail();

const start = (at: number, ...flags: readonly string[]): RunningCommand => {
  const run = new RunningCommand(['run', '--config', nodeAt(at).config, ...flags]);
  running.push(run);
  return run;
};

const stopAll = () => Promise.all([cluster.stop(), ...running.map((run) => run.stop())]);

/** Copies the directory of a stopped node. Returns a function that puts the copy back. */
const saveDirectory = (at: number, name: string): (() => void) => {
  const { data } = nodeAt(at);
  execFileSync('cp', ['-a', data, `${data}.${name}`]);
  return () => {
    removeDirectory(data);
    renameSync(`${data}.${name}`, data);
  };
};

const hasAlarm = async (at: number, alarm: string): Promise<boolean> => {
  const response = await cluster.request(at, '/status?key=alarms').catch(() => undefined);
  return response?.text.includes(`"${alarm}"`) === true;
};

/** The output of `stockade status`, once the node has the alarm. */
const statusWith = async (at: number, alarm: string): Promise<string> => {
  await eventually(`node ${at} raises ${alarm}`, () => hasAlarm(at, alarm));
  return eventually('the admin socket is open', async () => {
    return (await stockade(['status', '--data', nodeAt(at).data])).stdout || false;
  });
};

before(async () => {
  // A new leader would not know what a node has acknowledged.
  cluster = await Cluster.startSteady(['--no-restart']);
  nodes = cluster.file.nodes;
  await cluster.execute(0, ['CREATE TABLE t (a)']);
  for (const at of nodes.keys()) await cluster.queryReplica(at, 'SELECT * FROM t');
});
after(async () => {
  await stopAll();
  await cluster.remove();
});

test('a node with a rolled-back directory is not ready, and both it and the leader report why', async () => {
  const { pid, data } = nodeAt(2);
  await killPid(pid, 'SIGINT');
  const rollBack = saveDirectory(2, 'old');
  const run = start(2);
  await run.waitForOutput(/"msg":"serving"/);
  await cluster.execute(0, ['CREATE TABLE u (a)', 'INSERT INTO u VALUES (1)']);
  assert.deepEqual(await cluster.queryReplica(2, 'SELECT count(*) FROM u'), [[1]]);
  const { at: leader } = await cluster.waitForLeader();
  await run.stop();
  const repair = saveDirectory(2, 'new');
  rollBack();
  const stale = start(2);

  const output = await statusWith(2, 'history_lost');
  assert.match(output, /^node +n3: follower, votes, not ready$/m);
  assert.match(output, /^ALARM +history_lost: this node acknowledged entries up to \d+ and has/m);
  const ready = await stockade(['ready', '--data', data]);
  assert.equal(ready.code, 4);
  assert.match(ready.stderr, /history_lost: .*docs\/guides\/recovery\.md$/m);
  assert.match(await statusWith(leader, 'history_lost'), /^ALARM +history_lost: n3 acknowledged/m);

  // The original returns to an idle cluster. Then the same happens again, with a write.
  await stale.stop();
  const rollBackAgain = saveDirectory(2, 'old');
  repair();
  const original = start(2);
  await eventually('the alarm is cleared', async () => !(await hasAlarm(leader, 'history_lost')));
  await original.stop();
  const repairAgain = saveDirectory(2, 'new');
  rollBackAgain();
  const staleAgain = start(2);
  await eventually('the alarm returns', () => hasAlarm(leader, 'history_lost'));
  await cluster.execute(0, ['INSERT INTO u VALUES (2)']);
  await staleAgain.stop();
  repairAgain();
});

test('the only node with entries that the others lost is not overwritten by their longer log', async () => {
  const startAndWait = (...all: readonly number[]) =>
    Promise.all(
      all.map((at) => start(at, '--raft.electionMs', '1000').waitForOutput(/"msg":"serving"/)),
    );
  // Both histories begin with an election after the same term.
  await stopAll();
  const rollBack = saveDirectory(1, 'old');
  // The third node never gets these rows, and the second loses them.
  await startAndWait(0, 1);
  await cluster.execute(0, ["INSERT INTO t VALUES ('promised'), ('as well')"]);
  assert.deepEqual(await cluster.queryReplica(0, 'SELECT max(a) FROM t'), [['promised']]);
  const lastTerm = term((await cluster.waitForLeader(0)).term);
  await stopAll();
  // Leadership transfers at shutdown outpace the clock. A real restore takes longer than this.
  await eventually('the clock has passed the used terms', () =>
    Promise.resolve(termFloorAt(lastTerm, Date.now()) > lastTerm + 4),
  );
  rollBack();
  await startAndWait(1, 2);
  for (let row = 0; row < 9; row++) await cluster.execute(1, [`INSERT INTO t VALUES (${row})`]);
  assert.ok((await cluster.waitForLeader(1)).term > lastTerm + 4, 'no term is reused');
  start(0);

  // Every later check orders the quarantine, which must not lead to a snapshot.
  await eventually(
    'the leader has detected the divergence',
    async () => (await hasAlarm(1, 'outcomes_differ')) || hasAlarm(2, 'outcomes_differ'),
  );
  const output = await statusWith(0, 'history_lost');
  assert.match(output, /^ALARM +history_lost: entry \d+ is committed here/m);
  assert.doesNotMatch(output, /quarantined/);
  await eventually('the diverged node serves no reads', async () => {
    const { text } = await cluster.request(0, '/db/query?level=none&q=SELECT+a+FROM+t');
    return text.includes('replica_differs');
  });
});
