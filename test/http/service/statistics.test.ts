// ANALYZE through the API, and the lifetime of cached authorizations.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { openTestApiServer } from '#test/http/test-api-server.ts';

const setUp = async (context: TestContext) => {
  const { send, backend } = await openTestApiServer(context);
  const sent = async (path: string, ...statements: readonly unknown[]): Promise<string> =>
    (await send('POST', path, { user: 'admin', body: JSON.stringify(statements) })).text;
  await sent('/db/execute', 'CREATE TABLE t (id INTEGER PRIMARY KEY, x)', 'CREATE TABLE o (a)');
  return { sent, backend };
};

test('an ANALYZE has one result', async (context) => {
  const { sent } = await setUp(context);
  assert.equal(await sent('/db/execute', 'ANALYZE'), '{"results":[{}]}');
  assert.equal(await sent('/db/request?transaction', 'ANALYZE t'), '{"results":[{}]}');
  assert.match(await sent('/db/execute', 'ANALYZE nope'), /no such table: nope/);
});

test('replacing the database clears the authorization cache', async (context) => {
  const { sent, backend } = await setUp(context);
  const authorized = async (): Promise<number> => {
    const before = backend.calls.authorize;
    await sent('/db/execute', 'INSERT INTO o VALUES (1)');
    return backend.calls.authorize - before;
  };
  assert.deepEqual([await authorized(), await authorized()], [1, 0]);
  backend.assumed = { generation: 1 };
  assert.deepEqual([await authorized(), await authorized()], [1, 0]);
});
