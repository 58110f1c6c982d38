// A write with an Idempotency-Key is applied once, directly or through a follower.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import {
  openTestApiServer,
  type SendOptions,
  type TestApiServer,
} from '#test/http/test-api-server.ts';

const user = 'admin';
const json = { 'Content-Type': 'application/json' };

const keyed = (body: string, key = 'k-1', extra: SendOptions = {}): SendOptions => ({
  user,
  body,
  ...extra,
  headers: { ...json, 'Idempotency-Key': key },
});

const insert = '[["INSERT INTO t(v) VALUES(?) RETURNING id", "a"]]';

const openWithTable = async (context: TestContext): Promise<TestApiServer> => {
  const apiServer = await openTestApiServer(context);
  await apiServer.send('POST', '/db/execute', {
    user,
    body: '["CREATE TABLE t(id INTEGER PRIMARY KEY, v)"]',
  });
  return apiServer;
};

const count = async ({ send }: TestApiServer): Promise<string> =>
  (await send('GET', '/db/query?q=SELECT+count(*)+FROM+t', { user })).text;

const oneRow = /"values":\[\[1\]\]/;

test('a repeated write gets the original response and is applied once', async (context) => {
  const apiServer = await openWithTable(context);
  const path = '/db/execute?raft_index';
  const first = await apiServer.send('POST', path, keyed(insert));
  assert.match(first.text, /"values":\[\[1\]\]\}\],"raft_index":2\}$/);
  const second = await apiServer.send('POST', path, keyed(insert));
  assert.deepEqual([second.status, second.text], [200, first.text]);
  // Timeouts and formatting are not part of the digest.
  const pretty = await apiServer.send('POST', '/db/execute?timeout=1s&pretty', keyed(insert));
  assert.match(pretty.text, /"values": \[\n/);
  assert.match(await count(apiServer), oneRow);
});

test('concurrent requests with one key are applied once', async (context) => {
  const apiServer = await openWithTable(context);
  const requests = Array.from({ length: 20 }, () =>
    apiServer.send('POST', '/db/execute', keyed(insert)),
  );
  const responses = new Set((await Promise.all(requests)).map(({ text }) => text));
  assert.equal(responses.size, 1);
  assert.match(await count(apiServer), oneRow);
});

test('reusing a key with another body, route or result format is 422 and applies nothing', async (context) => {
  const apiServer = await openWithTable(context);
  await apiServer.send('POST', '/db/execute', keyed(insert));
  for (const [path, body] of [
    ['/db/execute', insert.replace('"a"', '"b"')],
    ['/db/execute?transaction', insert],
    ['/db/execute?associative', insert],
    ['/db/request', insert],
  ] as const) {
    const response = await apiServer.send('POST', path, keyed(body));
    assert.equal(response.status, 422, path);
    assert.match(response.text, /"code":"key_reused".*"applied":"no"\}$/, path);
  }
  assert.match(await count(apiServer), oneRow);
});

test('keys are scoped to their user', async (context) => {
  const apiServer = await openWithTable(context);
  await apiServer.send('POST', '/db/execute', keyed(insert));
  const other = await apiServer.send(
    'POST',
    '/db/execute',
    keyed(insert, 'k-1', { user: 'reader-writer' }),
  );
  assert.match(other.text, /"values":\[\[2\]\]/);
});

test('an invalid key, or a key on a queued write, is 400', async (context) => {
  const apiServer = await openWithTable(context);
  for (const key of ['', 'a b', 'x'.repeat(129), '\u00e9']) {
    const response = await apiServer.send('POST', '/db/execute', keyed(insert, key));
    assert.equal(response.status, 400, key);
    assert.match(response.text, /"code":"bad_request".*"applied":"no"\}$/, key);
  }
  for (const query of ['queue', 'queue&wait', 'queue&noleader']) {
    const queued = await apiServer.send('POST', `/db/execute?${query}`, keyed(insert));
    assert.equal(queued.status, 400);
    assert.match(queued.text, /cannot be deduplicated/);
  }
  assert.match(await count(apiServer), /"values":\[\[0\]\]/);
});

test('reads ignore the key', async (context) => {
  const apiServer = await openWithTable(context);
  const read = '["SELECT count(*) FROM t"]';
  for (const path of ['/db/query', '/db/request']) {
    const before = await apiServer.send('POST', path, keyed(read));
    await apiServer.send('POST', '/db/execute', { user, body: insert });
    assert.notEqual((await apiServer.send('POST', path, keyed(read))).text, before.text, path);
  }
});

test('a repeated write gets the original response even after its table was dropped', async (context) => {
  const apiServer = await openWithTable(context);
  const first = await apiServer.send('POST', '/db/execute', keyed(insert));
  await apiServer.send('POST', '/db/execute', { user, body: '["DROP TABLE t"]' });
  assert.equal((await apiServer.send('POST', '/db/execute', keyed(insert))).text, first.text);
});

test('a repeat whose results were not stored is reported as applied', async (context) => {
  const apiServer = await openWithTable(context);
  const long = `[["INSERT INTO t(v) VALUES(?) RETURNING v", "${'x'.repeat(300)}"]]`;
  await apiServer.send('POST', '/db/execute', keyed(long));
  const again = await apiServer.send('POST', '/db/execute', keyed(long));
  assert.equal(again.status, 200);
  assert.match(
    again.text,
    /^\{"results":\[\],"error":"The write was already applied as entry 2; .*"code":"result_lost".*"applied":"yes"\}$/,
  );
});

test('an unknown outcome suggests a retry only if the write has a key', async (context) => {
  const apiServer = await openWithTable(context);
  apiServer.backend.refuseProposals = {
    kind: 'refused',
    code: 'leadership_lost',
    message: 'the leader lost its leadership',
    applied: 'unknown',
  };
  const response = await apiServer.send('POST', '/db/execute', keyed(insert));
  assert.match(
    response.text,
    /"error":"the leader lost its leadership; send it again with the same Idempotency-Key.*"applied":"unknown"/,
  );
  const without = await apiServer.send('POST', '/db/execute', { user, body: insert });
  assert.doesNotMatch(without.text, /Idempotency-Key/);
});

test('a follower forwards the key', async (context) => {
  const leader = await openWithTable(context);
  const follower = await openTestApiServer(context);
  follower.backend.viewOverrides = { role: 'follower' };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  const first = await leader.send('POST', '/db/execute', keyed(insert));
  const second = await follower.send('POST', '/db/execute', keyed(insert));
  assert.equal(second.text, first.text);
  const other = await follower.send('POST', '/db/execute', keyed('["DELETE FROM t"]'));
  assert.deepEqual([other.status, other.text.includes('"code":"key_reused"')], [422, true]);
  assert.match(await count(leader), oneRow);
});
