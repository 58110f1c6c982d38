// SIGHUP at a bad moment: an API server that ends while it reads its files again, or a node that
// stops or starts.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster, eventually } from '#test/e2e/support/cluster.ts';
import { childOf } from '#test/e2e/support/process-tree.ts';
import { Running } from '#test/e2e/support/running.ts';

test('a node outlives an API server that ends in the midst of a reload, and a reload while it stops or starts', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  const [node] = cluster.file.nodes;
  assert.ok(node !== undefined);
  await cluster.stop();
  const running = new Running(['run', '--config', node.config]);
  t.after(() => running.kill('SIGKILL'));
  await running.says(/serving/);
  const apiServer = childOf(running.pid, 'stockade-api-server');
  assert.ok(apiServer !== undefined);
  process.kill(apiServer, 'SIGSTOP');
  running.kill('SIGHUP');
  // From here on it waits for the answer of its API server.
  await running.says(/peer certificate/);
  process.kill(apiServer, 'SIGKILL');
  await running.says(/this API server has ended/);
  await eventually('another API server answers', async () => {
    const answer = await cluster.ask(0, '/readyz').catch(() => undefined);
    return answer?.status === 200;
  });
  running.kill('SIGTERM');
  running.kill('SIGHUP');
  assert.equal(await running.ended(), 0, running.stdout);

  // It leads a while before it listens to clients, and reads its files again when it does.
  const starting = new Running(['run', '--config', node.config]);
  t.after(() => starting.kill('SIGKILL'));
  await starting.says(/"role":"leader"/);
  starting.kill('SIGHUP');
  await starting.says(/"why":"SIGHUP"/);
  assert.equal(await starting.stop(), 0, starting.stdout);
});
