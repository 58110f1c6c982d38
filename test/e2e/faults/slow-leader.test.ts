// Leaders that send heartbeats and complete no write, and leaders that are only slow. Each fault
// stays until writes have resumed, so a cluster that merely waits for it fails.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import {
  FaultyCluster,
  type FaultyNode,
  needsFileFaults,
  waitForMatch,
} from '#test/e2e/support/faulty-cluster.ts';
import { hasTitle, processTreeOf, sendSignal } from '#test/e2e/support/process-tree.ts';
import { assertReplicasMatch, compactLog } from '#test/e2e/support/writes.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

/** On a busy machine, the default timeout would cause elections that hide or fake the rule's. */
const settings = 'raft:\n  electionMs: 3000\ndb:\n  transactionBlockMs: 120000\n';

test('a cluster replaces a leader that makes no progress', needsFileFaults, async (t) => {
  const faulty = await FaultyCluster.prepare(3, settings);
  t.after(() => faulty.remove());
  await faulty.start();
  const { cluster, proxy } = faulty;
  await cluster.execute(0, ['CREATE TABLE t (id INTEGER PRIMARY KEY, body)']);

  const acknowledged: number[] = [];
  let lastId = 0;
  const tryWrite = async ({ at }: FaultyNode, bytes = 0, timeoutMs = 120_000): Promise<boolean> => {
    const id = ++lastId;
    const body = JSON.stringify([['INSERT INTO t VALUES (?, ?)', id, 'x'.repeat(bytes)]]);
    const response = await cluster
      .request(at, '/db/execute', { body, timeoutMs })
      .catch(() => undefined);
    const isDone = response?.text.includes('"rows_affected":1') === true;
    if (isDone) acknowledged.push(id);
    return isDone;
  };

  /** Ends all faults, and waits until no alarm is left. */
  const recover = async () => {
    faulty.heal();
    for (const node of faulty.nodes) {
      await eventually(
        `node ${node.at} has recovered`,
        async () => (await tryWrite(node)) && (await node.alarms()).length === 0,
      );
      await node.waitForReady();
    }
    const leadership = await cluster.waitForLeader();
    const nodeAfter = (offset: number): FaultyNode => faulty.node((leadership.at + offset) % 3);
    return { leadership, leader: nodeAfter(0), followers: [nodeAfter(1), nodeAfter(2)] as const };
  };

  const writeUntilReplaced = (leader: FaultyNode, follower: FaultyNode, bytes = 0) =>
    eventually('another leader takes writes', async () => {
      const isDone = await tryWrite(follower, bytes, 5000);
      return isDone && ((await cluster.leader(follower.at)) ?? leader.at) !== leader.at;
    });

  // These two first, because each needs a fit voter, and one that gave way stays impaired.
  await t.test('its syncs are far slower than those of the others', async () => {
    const { leader, followers } = await recover();
    leader.files.delay({ path: leader.data, kinds: ['sync'] }, 2000);
    await writeUntilReplaced(leader, followers[0]);
    await leader.waitForAlarm('disk_slow');
  });

  await t.test('its writer waits seconds for the disk, while its syncs are fast', async () => {
    const { leader, followers } = await recover();
    leader.files.delay({ path: join(leader.data, 'writer.marker'), kinds: ['write'] }, 2500);
    await writeUntilReplaced(leader, followers[0]);
    await leader.waitForAlarm('disk_slow');
  });

  await t.test('its writer hangs before anything is logged', async () => {
    const { leader, followers } = await recover();
    leader.files.hang({ path: join(leader.data, 'writer.marker'), kinds: ['write'] });
    await writeUntilReplaced(leader, followers[0]);
    assert.match(leader.process.stderr, /"writes_stalled".*its writer made no progress/);
    assert.doesNotMatch(leader.process.stderr, /disk or CPU is too slow/);
  });

  await t.test('its API server hangs, so that no write reaches the writer', async () => {
    const { leader, followers } = await recover();
    const pids = processTreeOf(leader.process.pid).filter((pid) =>
      hasTitle(pid, 'stockade-api-server'),
    );
    for (const pid of pids) process.kill(pid, 'SIGSTOP');
    await writeUntilReplaced(leader, followers[0]);
    for (const pid of pids) sendSignal(pid, 'SIGCONT');
  });

  await t.test('it drops the transactions that a lost follower has left waiting', async () => {
    const { leader, followers } = await recover();
    const begin = ({ at }: FaultyNode) => cluster.request(at, '/db/transaction', { body: '' });
    const waitUntilQueued = (count: number) =>
      eventually(`${count} transactions wait`, async () => {
        const { text } = await cluster.request(leader.at, '/queries');
        return (text.match(/"waiting"/g)?.length ?? 0) === count;
      });
    const { id } = JSON.parse((await begin(leader)).text);
    const lost = Promise.allSettled(Array.from({ length: 8 }, () => begin(followers[0])));
    await waitUntilQueued(8);
    const kept = begin(followers[1]);
    await waitUntilQueued(9);
    await followers[0].kill();
    await lost;
    await waitUntilQueued(1);
    const rollBack = async (open: string): Promise<number> =>
      (await cluster.request(leader.at, `/db/transaction/${open}`, { method: 'DELETE' })).status;
    // Had the eight merely expired, the first transaction would have too.
    assert.equal(await rollBack(id), 200);
    assert.equal(await rollBack(JSON.parse((await kept).text).id), 200);
    followers[0].start();
    await followers[0].waitForReady();
  });

  await t.test('its links carry heartbeats, but no large packets', async () => {
    const { leader, followers } = await recover();
    for (const { at } of followers) proxy.stallLarge(leader.at, at, 1400);
    await writeUntilReplaced(leader, followers[0], 4000);
    assert.match(leader.process.stderr, /"writes_stalled".*no quorum took its log/);
    for (const { at } of followers) proxy.stallLarge(at, leader.at, 1400);
    await tryWrite(followers[0], 4000);
    await faulty
      .node((await cluster.waitForLeader(followers[0].at)).at)
      .waitForAlarm('link_stalled');
  });

  await t.test('its links stall while the disk of a follower pauses for a moment', async () => {
    const { leader, followers } = await recover();
    const [paused, other] = followers;
    paused.files.hang({ path: paused.data, kinds: ['sync'] });
    assert.ok(await tryWrite(leader));
    await paused.waitForAlarm('log_stalled');
    for (const { at } of followers) proxy.stallLarge(leader.at, at, 1400);
    // All but heartbeats queues behind this write, yet the leader must hear that the disk is back.
    assert.equal(await tryWrite(leader, 4000, 1000), false);
    paused.files.heal();
    await writeUntilReplaced(leader, other, 4000);
  });

  await t.test('it stays while one write takes ten seconds on slow links', async () => {
    const { leadership, leader, followers } = await recover();
    for (const { at } of followers) proxy.throttle(leader.at, at, 100_000);
    assert.ok(await tryWrite(leader, 1_000_000));
    assert.deepEqual(await cluster.waitForLeader(), leadership);
  });

  await t.test('it stays while the syncs of all nodes are slow', async () => {
    const { leadership, leader } = await recover();
    for (const { files, data } of faulty.nodes) files.delay({ path: data, kinds: ['sync'] }, 2000);
    for (let count = 0; count < 6; count++) assert.ok(await tryWrite(leader));
    await leader.waitForAlarm('disk_slow');
    assert.deepEqual(await cluster.waitForLeader(), leadership);
  });

  /** Acknowledges a write on which the followers work until their fault ends. */
  const leaveBehind = async (
    leader: FaultyNode,
    followers: readonly FaultyNode[],
  ): Promise<void> => {
    const faults = followers.map(({ files, data }) =>
      files.delay({ path: join(data, 'db'), kinds: ['write'] }, 100),
    );
    assert.ok(await tryWrite(leader, 3_000_000));
    for (const fault of faults) await waitForMatch(fault);
  };

  await t.test('a leader that is told to stop serves until a successor has caught up', async () => {
    const { leadership, leader, followers } = await recover();
    await leaveBehind(leader, followers);
    const config = join(leader.directory, 'node.yaml');
    await eventually('status shows the lag', async () =>
      /applying for \d+s/.test((await stockade(['status', '--config', config])).stdout),
    );
    assert.match((await stockade(['check', '--config', config])).stdout, /WEAK +lag of the voters/);
    const stopped = leader.process.stop('SIGTERM');
    await eventually('it waits', async () => leader.process.stderr.includes('still serving'));
    assert.ok(await tryWrite(followers[0]));
    assert.equal((await cluster.request(leader.at, '/readyz')).status, 200);
    assert.deepEqual(await cluster.waitForLeader(), leadership);
    faulty.heal();
    await stopped;
    leader.start();
    await leader.waitForReady();
  });

  await t.test('the default reads of a new leader lack no acknowledged write', async () => {
    const { leader, followers } = await recover();
    await leaveBehind(leader, followers);
    await leader.kill();
    const { at } = followers[0];
    await eventually(
      'there is a new leader',
      async () => ((await cluster.leader(at)) ?? leader.at) !== leader.at,
    );
    const read = (options: string) =>
      cluster.request(at, `/db/query?q=SELECT+count(*)+FROM+t+WHERE+id=${lastId}&${options}`);
    assert.match((await read('level=none')).text, /"values":\[\[0]]/);
    const waiting = read('timeout=120s');
    assert.match((await read('timeout=7s')).text, /"code":"(not_ready|timeout)"/);
    faulty.heal();
    assert.match((await waiting).text, /"values":\[\[1]]/);
    leader.start();
    await leader.waitForReady();
  });

  await t.test('a snapshot outlasts a break that closes all other connections', async () => {
    const { leader, followers } = await recover();
    const [follower] = followers;
    await follower.kill();
    await cluster.execute(leader.at, ['CREATE TABLE noise AS SELECT randomblob(3e6)']);
    await compactLog(cluster, leader.at);
    proxy.throttle(leader.at, follower.at, 100_000);
    follower.start();
    const hasLogged = (text: string) =>
      eventually(text, async () => follower.process.stderr.includes(text));
    await hasLogged('receiving a snapshot');
    proxy.stall(leader.at, follower.at);
    proxy.stall(follower.at, leader.at);
    await hasLogged('no data received');
    await hasLogged('link_stalled');
    faulty.heal();
    await hasLogged('snapshot installed');
    assert.doesNotMatch(follower.process.stderr, /receiving a snapshot failed/);
  });

  await recover();
  const stored = new Set((await cluster.query(0, 'SELECT id FROM t', 'linearizable')).flat());
  assert.deepEqual(
    acknowledged.filter((id) => !stored.has(id)),
    [],
  );
  await assertReplicasMatch(cluster);
});
