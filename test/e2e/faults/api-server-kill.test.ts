// When the leader's API server is killed, forwarded requests fail promptly instead of timing out.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster, eventually } from '#test/e2e/support/cluster.ts';
import { hasTitle, processTreeOf } from '#test/e2e/support/process-tree.ts';

test('a forwarded write reports either a lost result or that it was not applied', async (t) => {
  const cluster = await Cluster.startSteady();
  t.after(() => cluster.remove());
  const { at } = await cluster.waitForLeader();
  const follower = (at + 1) % 3;
  await cluster.execute(follower, ['CREATE TABLE t (a)']);
  const insert = () =>
    cluster.request(follower, '/db/execute?timeout=150s', { body: '["INSERT INTO t VALUES (1)"]' });
  const processTree = processTreeOf(cluster.file.nodes[at]?.pid ?? -1);
  const apiServers = processTree.filter((pid) => hasTitle(pid, 'stockade-api-server'));
  for (const pid of apiServers) process.kill(pid, 'SIGSTOP');
  const inFlight = insert();
  await eventually('the write is forwarded', async () =>
    (await cluster.request(follower, '/queries')).text.includes('forwarded'),
  );
  // Calls are ordered, so this response proves that the leader has dispatched the write.
  await cluster.request(follower, '/nodes?timeout=60s');
  for (const pid of apiServers) process.kill(pid, 'SIGKILL');
  assert.match((await inFlight).text, /reply was lost.*"applied":"unknown"/);
  await eventually('a new API server accepts a write', async () => {
    const { status, text } = await insert();
    assert.doesNotMatch(text, /in time|timed out waiting for the reply/);
    return status === 200;
  });
  assert.deepEqual(await cluster.query(follower, 'SELECT count(*) FROM t'), [[1]]);
});
