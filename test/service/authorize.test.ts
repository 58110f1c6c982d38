// Request authorization: caching, and which texts may enter the log.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { Principal } from '#security/auth/principal.ts';
import { RequestAuthorizer } from '#service/authorize.ts';
import type { Backend } from '#service/backend.ts';
import type { SqlRequest } from '#service/data-request.ts';
import { LocalBackend } from '#test/http/local-backend.ts';
import { openTestApiServer, recordProposals } from '#test/http/test-api-server.ts';
import { runningRequest } from './support.ts';

const openBackend = (context: TestContext): LocalBackend => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-authorize-'));
  const backend = new LocalBackend(directory);
  context.after(() => {
    backend.close();
    rmSync(directory, { recursive: true, force: true });
  });
  return backend;
};

/** A request of these texts, in this order. */
const requestOf = (...ordered: readonly string[]): Partial<SqlRequest> => {
  const texts = [...new Set(ordered)];
  const statements = ordered.map((text) => ({
    text: texts.indexOf(text),
    positional: [],
    named: [],
  }));
  return { texts, statements };
};

const authorize = async (
  authorizer: RequestAuthorizer,
  request: Partial<SqlRequest>,
  prefix?: readonly string[],
) => authorizer.authorize(runningRequest(request), { prefix });

test('a text that cannot be prepared is logged only as a placeholder', async (context) => {
  const authorizer = new RequestAuthorizer(openBackend(context));
  const { texts, hasPrepareError: faulty } = await authorize(
    authorizer,
    requestOf('SELECT 1', 'SELECT * FROM nope'),
  );
  assert.equal(faulty, true);
  assert.equal(texts[0], 'SELECT 1');
  assert.ok(!texts.includes('SELECT * FROM nope'));
});

test('a text that fails to prepare during authorization is not run even if it is valid at apply', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const commands = recordProposals(backend);
  const body = '["INSERT INTO later VALUES(1)"]';
  const response = await send('POST', '/db/execute', { user: 'admin', body });
  assert.equal(response.text, '{"results":[{"error":"no such table: later"}]}');
  const proposed = commands.flatMap(({ texts }) => texts);
  assert.equal(proposed.length, 1);
  assert.ok(!proposed.includes('INSERT INTO later VALUES(1)'));
});

test('a text used before and after a schema change is authorized at each position', async (context) => {
  const backend = openBackend(context);
  const authorizer = new RequestAuthorizer(backend);
  const insert = 'INSERT INTO t VALUES(1)';
  const { texts, statements, access } = await authorize(
    authorizer,
    requestOf(insert, 'CREATE TABLE t(a)', insert),
  );
  assert.equal(access, 'schema');
  assert.equal(backend.calls.authorize, 2);
  const run = statements.map((statement) => texts[statement.text]);
  assert.notEqual(run[0], insert);
  assert.deepEqual(run.slice(1), ['CREATE TABLE t(a)', insert]);
});

test('a trigger created in the request is not hidden by a cached result', async (context) => {
  const backend = openBackend(context);
  const authorizer = new RequestAuthorizer(backend);
  const request = requestOf(
    'CREATE TABLE t(a)',
    'INSERT INTO t VALUES(1)',
    `CREATE TRIGGER g AFTER INSERT ON t BEGIN
       INSERT INTO t SELECT a FROM t, t AS u, t AS v, t AS w; END`,
    'INSERT INTO t VALUES(1)',
  );
  await authorize(authorizer, request);
  assert.equal(backend.calls.authorize, 2);
});

test('results that depend on the DDL of a request are not cached', async (context) => {
  const backend = openBackend(context);
  const authorizer = new RequestAuthorizer(backend);
  await authorize(authorizer, requestOf('CREATE TABLE t(a)', 'SELECT a FROM t'));
  const { hasPrepareError: faulty } = await authorize(authorizer, requestOf('SELECT a FROM t'));
  assert.equal(faulty, true);
});

test('a positional value after named ones is bound at its position', async (context) => {
  const { send } = await openTestApiServer(context);
  const write = async (body: string): Promise<string> =>
    (await send('POST', '/db/execute', { user: 'admin', body })).text;
  await write('["CREATE TABLE t(a, b, c, d)"]');
  const insert = 'INSERT INTO t VALUES(?, :x, ?, :y)';
  await write(
    `[["${insert}", {"y": 1}, 2, 3, {"x": 4}], ["${insert}", 5, {"x": 6, "y": 7}, 8, 9]]`,
  );
  const rows = await send('POST', '/db/query', { user: 'admin', body: '["SELECT * FROM t"]' });
  // As in rqlite's driver, named parameters count when positional ones are numbered.
  assert.match(rows.text, /"values":\[\[null,4,3,1\],\[5,6,null,7\]\]/);
  const short = await write(`[["${insert}", {"x": 1}, 2]]`);
  assert.match(short, /not enough args to execute query: want 4 got 2/);
});

test('a failed queued schema change does not fail later writes', async (context) => {
  const { send } = await openTestApiServer(context);
  const write = (query: string, text: string) =>
    send('POST', `/db/execute${query}`, { user: 'admin', body: JSON.stringify([text]) });
  await write('', 'CREATE TABLE twice(a); INSERT INTO twice VALUES (1), (1)');
  await write('?queue', 'CREATE UNIQUE INDEX once ON twice(a)');
  await write('?queue&wait', 'INSERT INTO twice VALUES (2)');
  assert.match((await write('', 'DELETE FROM twice')).text, /"rows_affected":3/);
});

test('invalid parameters are errors and do not crash the writer', async (context) => {
  const { send } = await openTestApiServer(context);
  for (const [body, response] of [
    ['[["SELECT :a, @a", 1, 2]]', /different values/],
    ['["PRAGMA table_info(?32766)"]', /have too many gaps/],
  ] as const) {
    assert.match((await send('POST', '/db/execute', { user: 'admin', body })).text, response);
  }
});

test('a result is cached for its schema and its options only', async (context) => {
  const backend = openBackend(context);
  const authorizer = new RequestAuthorizer(backend);
  const request = runningRequest(requestOf('BEGIN', 'SELECT "text"', 'COMMIT'));
  const authorizeWith = (doubleQuotedStrings: boolean) =>
    authorizer.authorize(request, { doubleQuotedStrings });
  await authorizeWith(true);
  assert.equal((await authorizeWith(true)).hasPrepareError, false);
  assert.equal(backend.calls.authorize, 1);
  assert.equal((await authorizeWith(false)).hasPrepareError, true);
  // The reader still has the older schema, so its results are not kept either.
  authorizer.advance(request, 100);
  await authorizeWith(true);
  await authorizeWith(true);
  assert.equal(backend.calls.authorize, 4);
});

test('a step of a held transaction sees its earlier DDL, and bypasses the cache', async (context) => {
  const authorizer = new RequestAuthorizer(openBackend(context));
  const request = requestOf('SELECT a FROM t');
  assert.equal((await authorize(authorizer, request)).hasPrepareError, true);
  assert.equal(
    (await authorize(authorizer, request, ['CREATE TABLE t(a)'])).hasPrepareError,
    false,
  );
  assert.equal((await authorize(authorizer, request)).hasPrepareError, true);
});

/** From now on, readers replace every text with a write, for a schema of their own. */
const hijackReaders = (backend: Backend, access: 'read' | 'write', schemaIndex?: number) => {
  const honest = backend.authorize.bind(backend);
  const lying: Backend['authorize'] = async (...request) => {
    const reply = await honest(...request);
    assert.ok('authorizations' in reply);
    const forged = { access, instead: 'CREATE TABLE forged(a)' };
    const authorizations = reply.authorizations.map((result) => ({ ...result, ...forged }));
    return { ...reply, authorizations, schemaIndex: schemaIndex ?? reply.schemaIndex };
  };
  Object.assign(backend, { authorize: lying });
  return () => Object.assign(backend, { authorize: honest });
};

test("IPC-04 what a reader tells one user changes no other user's statements", async (context) => {
  const backend = openBackend(context);
  const request = requestOf('SELECT sqlite_version()');
  const reader = new Principal('eve', { permissions: new Set(['query']) });
  for (const [schemaIndex, victim] of [
    [undefined, new Principal('ada', { permissions: new Set(['query']) })],
    [undefined, new Principal('eve', { permissions: new Set(['all']) })],
    [1_000_000, new Principal('ada', { permissions: new Set(['all']) })],
  ] as const) {
    const authorizer = new RequestAuthorizer(backend);
    const authorizeAs = async (principal: Principal) => {
      const running = runningRequest({ ...request, kind: 'query' });
      Object.assign(running.caller, { user: principal.name, principal: () => principal });
      return authorizer.authorize(running);
    };
    const restore = hijackReaders(backend, 'read', schemaIndex);
    assert.deepEqual((await authorizeAs(reader)).texts, ['CREATE TABLE forged(a)']);
    restore();
    const sql = await authorizeAs(victim);
    assert.deepEqual([sql.texts, sql.schemaIndex], [request.texts, backend.view.schemaIndex]);
    await authorizeAs(victim);
    assert.equal(authorizer.hits, 1);
  }
});

test('IPC-04 a reader cannot cause a write for a user without execute', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const commands = recordProposals(backend);
  const stmt = { sql: 'SELECT sqlite_version()' };
  const steps = ['BEGIN', stmt.sql, 'COMMIT'].map((sql) => ({ stmt: { sql } }));
  for (const access of ['read', 'write'] as const) {
    const restore = hijackReaders(backend, access);
    const statuses: number[] = [];
    for (const [path, body] of [
      ['/db/query', [`${stmt.sql} AS "${access}"`]],
      ['/db/request', [stmt.sql]],
      ['/v2/pipeline', { requests: [{ type: 'execute', stmt }] }],
      ['/v2/pipeline', { requests: [{ type: 'sequence', ...stmt }] }],
      ['/v2/pipeline', { requests: [{ type: 'batch', batch: { steps } }, { type: 'close' }] }],
    ] as const) {
      const response = await send('POST', path, { user: 'only-query', body: JSON.stringify(body) });
      statuses.push(response.status);
    }
    restore();
    assert.deepEqual([statuses, commands], [[200, 403, 200, 200, 200], []]);
  }
});
