// Removal of members: it is permanent, never costs the quorum, and is reported to the removed node.
import assert from 'node:assert/strict';
import { dirname } from 'node:path';
import { after, before, test } from 'node:test';
import { Cluster } from '#test/harness/cluster.ts';
import { RunningCommand, stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

let cluster: Cluster;

before(async () => {
  // A test asserts that a removed node causes no election.
  cluster = await Cluster.startSteady(['--no-restart']);
  await cluster.execute(0, ['CREATE TABLE t (a)', 'INSERT INTO t VALUES (1)']);
});
after(() => cluster.remove());

interface Status {
  readonly store: {
    readonly leader: { readonly node_id: string };
    readonly nodes: readonly { readonly id: string }[];
    readonly raft: { readonly term: number };
  };
}

const storeOf = async (at: number): Promise<Status['store']> =>
  ((await cluster.request(at, '/status')).json as Status).store;

const remove = (from: number, name: string) =>
  stockade(['remove', name, '--data', dirname(cluster.file.nodes[from]?.data ?? '')]);

test('a member that does not exist, or the node itself, is not removed', async () => {
  const unknown = await remove(0, 'n9');
  assert.equal(unknown.code, 1);
  assert.match(unknown.stderr, /there is no member n9\n {2}The members are n1, n2, n3/);
  const itself = await remove(0, 'n1');
  assert.equal(itself.code, 1);
  assert.match(itself.stderr, /n1 is the local node\n {2}Run the command on another member/);
});

test('a removal that would leave voters without a quorum is refused and changes nothing', async () => {
  process.kill(cluster.file.nodes[2]?.pid ?? 0, 'SIGKILL');
  await eventually('n2 notices that n3 is dead', async () =>
    /"id":"n3"[^}]*"reachable":false/.test((await cluster.request(1, '/nodes')).text),
  );
  const refused = await remove(1, 'n1');
  assert.equal(refused.code, 4);
  assert.match(
    refused.stderr,
    /removing n1 would lose the quorum: of the 2 voters that would be left, 2 must respond and store entries, and n3 does not/,
  );
  assert.deepEqual(
    (await storeOf(1)).nodes.map(({ id }) => id),
    ['n1', 'n2', 'n3'],
  );
});

test('ID-06 a removed node returns with its valid certificate and is refused, leader and term unchanged', async () => {
  const removed = await remove(1, 'n3');
  assert.equal(removed.code, 0, removed.stderr);
  const before = await storeOf(1);
  assert.deepEqual(
    before.nodes.map(({ id }) => id),
    ['n1', 'n2'],
  );
  const third = new RunningCommand(['run', '--config', cluster.file.nodes[2]?.config ?? '']);
  await third.waitForOutput(/removed_from_cluster: n3 was removed from this cluster/);
  await third.waitForOutput(
    /the other members removed this node from the cluster, according to n1, n2/,
  );
  const afterwards = await storeOf(1);
  await third.stop();
  assert.equal(afterwards.raft.term, before.raft.term);
  assert.equal(afterwards.leader.node_id, before.leader.node_id);
  await cluster.execute(0, ['INSERT INTO t VALUES (2)']);
  assert.deepEqual(await cluster.query(1, 'SELECT count(*) FROM t', 'linearizable'), [[2]]);
});

test('a running member that is removed becomes unready and reports why', async () => {
  const removed = await remove(1, 'n1');
  assert.equal(removed.code, 0, removed.stderr);
  await eventually(
    'n1 is not ready',
    async () => (await cluster.request(0, '/readyz')).status === 503,
  );
  const data = dirname(cluster.file.nodes[0]?.data ?? '');
  const { stdout } = await stockade(['status', '--data', data]);
  assert.match(stdout, /^ALARM +removed: the other members removed this node/m);
});
