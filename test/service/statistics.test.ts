// ANALYZE through the API, and the lifetime of cached authorizations.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { openTestApiServer } from '#test/http/test-api-server.ts';

const setUp = async (context: TestContext) => {
  const { send, backend } = await openTestApiServer(context);
  const post = async (path: string, ...statements: readonly unknown[]): Promise<string> =>
    (await send('POST', path, { user: 'admin', body: JSON.stringify(statements) })).text;
  await post('/db/execute', 'CREATE TABLE t (id INTEGER PRIMARY KEY, x)', 'CREATE TABLE o (a)');
  return { post, backend };
};

test('an ANALYZE has one result', async (context) => {
  const { post } = await setUp(context);
  assert.equal(await post('/db/execute', 'ANALYZE'), '{"results":[{}]}');
  assert.equal(await post('/db/request?transaction', 'ANALYZE t'), '{"results":[{}]}');
  assert.match(await post('/db/execute', 'ANALYZE nope'), /no such table: nope/);
});

test('replacing the database clears the authorization cache', async (context) => {
  const { post, backend } = await setUp(context);
  const countAuthorizations = async (): Promise<number> => {
    const before = backend.calls.authorize;
    await post('/db/execute', 'INSERT INTO o VALUES (1)');
    return backend.calls.authorize - before;
  };
  assert.deepEqual([await countAuthorizations(), await countAuthorizations()], [1, 0]);
  backend.viewOverrides = { generation: 1 };
  assert.deepEqual([await countAuthorizations(), await countAuthorizations()], [1, 0]);
});
