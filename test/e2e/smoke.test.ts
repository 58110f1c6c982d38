// Three real nodes with the default settings: the one cluster of the fast suite.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';

test('three nodes replicate writes, refuse a client without a login, and survive a crash of the leader', async (t) => {
  const cluster = await Cluster.start(3, ['--no-restart']);
  t.after(() => cluster.remove());
  const nodes = [0, 1, 2];
  // A busy machine can cause an election at any time. The key makes it safe to repeat a write.
  const write = (at: number, sql: string) =>
    eventually(`node ${at} has written`, async () => {
      const options = {
        body: JSON.stringify([sql]),
        headers: { 'idempotency-key': sql.replaceAll(/\W/g, '') },
      };
      const { status, text } = await cluster.request(at, '/db/execute', options);
      return status === 200 && !text.includes('"error"');
    });
  const assertRows = async (replicas: readonly number[], rows: string): Promise<void> => {
    for (const at of replicas)
      assert.deepEqual(await cluster.queryReplica(at, 'SELECT group_concat(a) FROM t'), [[rows]]);
  };

  await write(0, 'CREATE TABLE t (a)');
  for (const at of nodes) await write(at, `INSERT INTO t VALUES (${at})`);
  await assertRows(nodes, '0,1,2');
  const anonymous = await cluster.request(0, '/db/query?q=SELECT+a+FROM+t', { user: undefined });
  assert.equal(anonymous.status, 401);

  const leader = await cluster.waitForLeader();
  process.kill(cluster.file.nodes[leader.at]?.pid ?? assert.fail(), 'SIGKILL');
  const survivors = nodes.filter((at) => at !== leader.at);
  await write(survivors[0] ?? assert.fail(), 'INSERT INTO t VALUES (3)');
  await assertRows(survivors, '0,1,2,3');
});
