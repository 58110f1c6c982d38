// Results that are too large for an IPC frame, or cannot be encoded, must not crash a process.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster } from '#test/e2e/support/cluster.ts';

test('maximum-size results, thousands of long errors and a partial character all get a response', async (t) => {
  const cluster = await Cluster.startSteady();
  t.after(() => cluster.remove());
  const { at: leader } = await cluster.waitForLeader();
  const follower = (leader + 1) % 3;
  const send = async (at: number, path: string, statements: readonly unknown[]) =>
    (await cluster.request(at, `/db/${path}`, { body: JSON.stringify(statements) })).text.slice(
      0,
      400,
    );
  await cluster.execute(leader, [
    'CREATE TABLE t (a); CREATE TABLE never (a)',
    `CREATE TRIGGER g BEFORE INSERT ON never BEGIN SELECT RAISE(ABORT, '${'<'.repeat(1000)}'); END`,
  ]);
  const loneSurrogate = [['INSERT INTO t VALUES (?)', '\ud83d']];
  assert.match(await send(follower, 'execute?queue&wait', loneSurrogate), /bad_request/);
  assert.match(await send(follower, 'execute', loneSurrogate), /bad_request/);
  assert.doesNotMatch((await cluster.request(follower, '/queries')).text, /forwarded/);
  const longest = ['SELECT hex(zeroblob(8388570)) a'];
  assert.match(await send(follower, 'query', longest), /result_too_large/);
  const failing = Array.from({ length: 3000 }, () => 'INSERT INTO never VALUES (1)');
  assert.match(await send(leader, 'execute', failing), /^{"results":\[{"error":"\\u003c/);
});
