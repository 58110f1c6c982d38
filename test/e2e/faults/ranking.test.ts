// Faults on several nodes at once, and clusters of two releases.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { confirmTicks, rankingTickMs, stallTicks } from '#cluster/leadership/limits.ts';
import { requiresCommit, skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import {
  FaultyCluster,
  type FaultyNode,
  needsFileFaults,
} from '#test/e2e/support/faulty-cluster.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { PeerProxy } from '#test/e2e/support/peer-proxy.ts';
import { Cluster, keysOff, steadyElectionMs } from '#test/harness/cluster.ts';
import { prepareEmptyCluster, runFirst, startAdmit, startJoin } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';
import { fillDisk, mountSmallDisk } from '#test/support/small-disk.ts';

const mib = 1024 * 1024;
// The tests count terms, so only the ranking may change the leader.
const steady = `raft:\n  electionMs: ${steadyElectionMs}\n`;

/** Repeats `check` for as long as the ranking takes to act on a fault, `rounds` times over. */
const keepChecking = async (rounds: number, check: () => Promise<void>): Promise<void> => {
  const endMs = performance.now() + rounds * (stallTicks + confirmTicks) * rankingTickMs;
  await eventually('the state has lasted', async () => {
    await check();
    return performance.now() > endMs;
  });
};

test('when all disks are full, the leader stays and serves reads', async (t) => {
  const disk = mountSmallDisk(t, 800 * mib);
  if (disk === undefined) return skipOutsideCi(t, 'mounting a small file system needs root');
  const cluster = await Cluster.startWith(steady, [], 3, undefined, disk);
  t.after(() => cluster.stop());
  await cluster.execute(0, ['CREATE TABLE t AS SELECT 7 AS a']);
  const leadership = await cluster.waitForLeader();
  fillDisk(disk, 10 * mib);
  for (const at of [0, 1, 2]) {
    await eventually(`the disk of node ${at} is full`, async () =>
      (await cluster.request(at, '/status')).text.includes('"level":"critical"'),
    );
  }
  await keepChecking(1, async () => {
    for (const at of [0, 1, 2]) {
      const { text } = await cluster.request(at, '/db/query?q=SELECT+a+FROM+t');
      assert.match(text, /"values":\[\[7]]/);
    }
  });
  assert.deepEqual(await cluster.waitForLeader(), leadership);
});

test(
  'with two wrong clocks, the third node leads and the alarms stay',
  needsFileFaults,
  async (t) => {
    const faulty = await FaultyCluster.prepare(3, steady);
    t.after(() => faulty.remove());
    const { cluster, nodes } = faulty;
    const shiftFileOf = ({ directory }: FaultyNode): string => join(directory, 'clock-shift');
    for (const node of nodes) {
      node.clockShiftFile = shiftFileOf(node);
      writeFileSync(shiftFileOf(node), '0'.padEnd(6));
    }
    await faulty.start();
    const { term } = await cluster.transferTo(0);
    const wrong = [faulty.node(0), faulty.node(1)];
    // Overwritten in place, so that no node reads an empty file.
    for (const node of wrong)
      writeFileSync(shiftFileOf(node), node.at === 0 ? '+15000' : '-15000', { flag: 'r+' });
    assert.deepEqual(await cluster.waitForLeader(2, term), { at: 2, term: term + 1 });
    for (const node of nodes) await node.waitForAlarm('clock_differs');

    // Node 1 leads for only two seconds. `transferTo` could miss that, and transfer again.
    await eventually('node 2 has handed over', async () => {
      if ((await cluster.waitForLeader(2)).term > term + 1) return true;
      await cluster.request(2, '/leader?wait', { body: '{"id":"n2"}' }).catch(() => undefined);
      return false;
    });
    assert.deepEqual(await cluster.waitForLeader(2, term + 2), { at: 2, term: term + 3 });
    assert.match(faulty.node(1).process.stderr, new RegExp(`"role":"leader","term":${term + 2},`));
    await keepChecking(1, async () => assert.equal((await cluster.leadership(2))?.term, term + 3));
    for (const { process } of wrong)
      assert.doesNotMatch(process.stderr, /"clock_differs","msg":"alarm cleared"/);

    for (const node of wrong) writeFileSync(shiftFileOf(node), '0'.padEnd(6), { flag: 'r+' });
    for (const node of nodes) await node.waitForAlarm('clock_differs', 'cleared');
  },
);

test('the stalled link of a read replica raises no alarm', needsFileFaults, async (t) => {
  const cluster = await prepareEmptyCluster();
  const pids: number[] = [];
  const proxy = await PeerProxy.listen([cluster.portBase + 1, cluster.portBase + 11], () => pids);
  t.after(async () => {
    await proxy.close();
    await cluster.remove();
  });
  const throughProxy = (at: number) => ['--peer.advertise', `127.0.0.1:${proxy.portOf(at)}`];
  const leader = await runFirst(cluster, ...throughProxy(0));
  pids.push(leader.pid);
  const { tokens } = await startAdmit(cluster, 0, ['r1'], ['--read-replica']);
  assert.equal(await startJoin(cluster.node(1), tokens[0] ?? '', ['--no-start']).waitForExit(), 0);
  const replica = cluster.node(1).start(...throughProxy(1));
  pids.push(replica.pid);
  await eventually('both nodes use the proxy', async () => proxy.connected.size === 2);
  await replica.waitForOutput(/"msg":"serving"/);
  await cluster.execute(0, ['CREATE TABLE t (a)']);
  await eventually('the replica has the table', async () =>
    (await cluster.tryQuery(1, 'SELECT count(*) FROM t', 'none')).text.includes('[[0]]'),
  );

  proxy.stallLarge(0, 1);
  await cluster.execute(0, [`INSERT INTO t VALUES ('${'x'.repeat(4000)}')`]);
  await keepChecking(3, async () => {
    assert.doesNotMatch(leader.stderr + replica.stderr, /link_stalled|writes_stalled/);
  });
  assert.deepEqual(await cluster.query(1, 'SELECT count(*) FROM t', 'none'), [[0]]);
});

const needsBoth = needsFileFaults.skip ? needsFileFaults : requiresCommit(previousRelease);

test('a cluster of two releases replaces a stalled leader of either', needsBoth, async (t) => {
  const faulty = await FaultyCluster.prepare(3, `${keysOff}raft:\n  electionMs: 3000\n`);
  t.after(() => faulty.remove());
  const { cluster, nodes, proxy } = faulty;
  const [current, old] = [faulty.node(0).program, programOfCommit(previousRelease)];
  faulty.node(1).program = old;
  faulty.node(2).program = old;
  await faulty.start();
  await cluster.execute(0, ['CREATE TABLE t (a)']);
  const body = JSON.stringify([['INSERT INTO t VALUES (?)', 'x'.repeat(4000)]]);
  const write = async (at: number): Promise<boolean> =>
    (await cluster.request(at, '/db/execute', { body, timeoutMs: 5000 }).catch(() => undefined))
      ?.status === 200;
  const replaces = async (leader: FaultyNode, stall: (leader: FaultyNode) => void) => {
    await cluster.transferTo(leader.at);
    stall(leader);
    const at = (leader.at + 1) % 3;
    await eventually(
      'another leader takes writes',
      async () => (await write(at)) && ((await cluster.leader(at)) ?? leader.at) !== leader.at,
    );
    assert.match(leader.process.stderr, /"writes_stalled"/);
    faulty.heal();
    for (const node of nodes) await eventually('it has recovered', () => write(node.at));
  };
  const hangWriter = ({ files, data }: FaultyNode): void =>
    void files.hang({ path: join(data, 'writer.marker'), kinds: ['write'] });
  const stallLinks = (leader: FaultyNode): void => {
    for (const { at } of nodes) proxy.stallLarge(leader.at, at);
  };

  await replaces(faulty.node(0), hangWriter);
  await replaces(faulty.node(0), stallLinks);
  await faulty.node(1).kill();
  faulty.node(1).program = current;
  faulty.node(1).start();
  await faulty.node(1).waitForReady();
  await replaces(faulty.node(2), hangWriter);
});
