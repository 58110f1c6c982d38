// Hrana on the wire, through a follower and a leader in turn. test/orms runs the published clients.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import { cryptoRandom } from '#base/io/random.ts';
import { inDoubt, refused } from '#protocol/write-request.ts';
import { idleStreamsMax } from '#replication/transactions/idle-streams.ts';
import { newToken } from '#security/auth/credentials.ts';
import { attackedSchema, refusedTexts } from '#test/db/authorizer/hostile-sql.ts';
import { credentialsOf, openTls } from '../raw-client.ts';
import { openTestApiServer, type TestApiServer, testUsers } from '../test-api-server.ts';
import { batch, codesOf, execute, HranaClient } from './client.ts';

const readToken = newToken(cryptoRandom);
const tokens = [
  { id: readToken.id, sha256: readToken.digest, expires: '2999-01-01T00:00:00Z', perms: ['query'] },
];
const authFile = JSON.stringify(
  testUsers.map((user) => (user.username === 'admin' ? { ...user, tokens } : user)),
);

const schema = `CREATE TABLE parent(id INTEGER PRIMARY KEY, v DateTime UNIQUE);
  CREATE TABLE child(id REFERENCES parent ON DELETE CASCADE);
  INSERT INTO parent VALUES (1, 1); INSERT INTO child VALUES (1)`;
const insert = (id: number): string => `INSERT INTO parent VALUES (${id}, ${id})`;
const ids = 'SELECT group_concat(id ORDER BY id) FROM parent';
const close = { type: 'close' };

const open = async (context: TestContext, sql = schema) => {
  const leader = await openTestApiServer(context, { authFile });
  const follower = await openTestApiServer(context, { authFile });
  follower.backend.viewOverrides = { role: 'follower' };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  const connect = (user = 'admin'): HranaClient => new HranaClient([follower, leader], user);
  const db = connect();
  assert.deepEqual(codesOf(await db.send({ type: 'sequence', sql })), ['ok']);
  return { leader, follower, connect, db };
};

/** The status and code of an HTTP error, whose format is checked. */
const errorOf = async (
  server: TestApiServer,
  user: string | undefined,
  options: unknown,
  path = '/v2/pipeline',
): Promise<string> => {
  const body = typeof options === 'string' ? options : JSON.stringify(options);
  const { status, headers, text } = await server.send('POST', path, { user, body });
  assert.equal(headers['content-type'], 'application/json');
  const error = JSON.parse(text) as { code: string; message: string; error: string };
  assert.deepEqual(Object.keys(error), ['message', 'code', 'error'], body);
  assert.equal(error.error, `${error.code}: ${error.message}`);
  return `${status} ${error.code}`;
};

test('values keep their storage class, and columns their declared type', async (context) => {
  const { db } = await open(context);
  const values = [
    { type: 'integer', value: '-9223372036854775808' },
    { type: 'float', value: 1.5 },
    { type: 'text', value: '\n,"rows":[\0☃' },
    { type: 'blob', base64: 'AP8B/g' },
    { type: 'blob', base64: '' },
    { type: 'null' },
  ];
  for (const value of values) {
    const [written, read] = await db.send(
      execute('REPLACE INTO parent VALUES (7, :_v) RETURNING v', {
        named_args: [{ name: '_v', value }],
      }),
      execute('SELECT v FROM parent WHERE v IS ?', { args: [value] }),
    );
    const cols = [{ name: 'v', decltype: 'DateTime' }];
    const rows = [[value]];
    assert.deepEqual(written?.response?.result, {
      cols,
      rows,
      affected_row_count: 1,
      last_insert_rowid: '7',
    });
    assert.deepEqual(read?.response?.result, {
      cols,
      rows,
      affected_row_count: 0,
      last_insert_rowid: null,
    });
  }
});

test("errors have SQLite's codes, and double quotes always mean an identifier", async (context) => {
  const { db } = await open(context);
  for (const [sql, code] of [
    [insert(1), 'SQLITE_CONSTRAINT'],
    ['INSERT INTO child VALUES (9)', 'SQLITE_CONSTRAINT'],
    ["INSERT INTO parent VALUES ('x', 5)", 'SQLITE_MISMATCH'],
    ['SELECT "missing" FROM parent', 'SQLITE_ERROR'],
    ['UPDATE parent SET v = "missing"', 'SQLITE_ERROR'],
    ['SELEC 1', 'SQLITE_ERROR'],
    ['BEGIN NOW', 'SQLITE_ERROR'],
    ['COMMIT', 'SQLITE_ERROR'],
    ['SAVEPOINT a', 'SQLITE_ERROR'],
    ['SELECT 1; DELETE FROM parent', 'SQL_MANY_STATEMENTS'],
    ['SELECT zeroblob(40000000)', 'RESPONSE_TOO_LARGE'],
    ['-- nothing', 'ok'],
    ['VACUUM', 'ok'],
  ] as const) {
    assert.equal(await db.run(sql, sql), `${code} ${code}`, sql);
  }
});

test('a batch is one atomic entry, and needs no transaction permission', async (context) => {
  const { leader, connect } = await open(context);
  const db = connect('reader-writer');
  const before = leader.backend.view.appliedIndex;
  assert.deepEqual(codesOf(await db.send(batch([insert(2), ids, insert(3)]))), ['ok']);
  assert.equal(leader.backend.view.appliedIndex, before + 1);
  const results = await db.send(
    batch([insert(4), insert(1), insert(5)]),
    batch(['PRAGMA defer_foreign_keys = ON', insert(6), 'INSERT INTO child VALUES (9)']),
    batch([insert(7)], 'BEGIN TRANSACTION READONLY'),
    batch([]),
  );
  assert.deepEqual(codesOf(results), [
    'SQLITE_CONSTRAINT',
    'SQLITE_CONSTRAINT',
    'SQLITE_READONLY',
    'ok',
  ]);
  assert.deepEqual(results[0]?.response?.result?.step_results?.map(Boolean), [
    true,
    true,
    false,
    false,
    false,
    true,
  ]);
  assert.equal(await db.value(ids), '1,2,3');
});

test('a transaction is isolated, nests, survives a failed statement and ends with its stream', async (context) => {
  const { db, connect } = await open(context);
  assert.equal(
    await db.run('BEGIN;', insert(2), 'SAVEPOINT a', insert(3), 'ROLLBACK TO a', insert(1)),
    'ok ok ok ok ok SQLITE_CONSTRAINT',
  );
  assert.equal(await db.value(ids), '1,2');
  assert.equal(await connect().value(ids), '1');
  assert.equal(await db.run('COMMIT', 'BEGIN', insert(4)), 'ok ok ok');
  assert.deepEqual(codesOf(await db.send(close, execute(insert(5)))), ['ok', 'STREAM_CLOSED']);
  assert.equal(
    await db.run('BEGIN TRANSACTION READONLY', insert(6), 'END'),
    'ok SQLITE_READONLY ok',
  );
  assert.equal(await db.value(ids), '1,2');
});

test('after a transaction is lost, none of its later statements commits', async (context) => {
  const { db, connect } = await open(context);
  await db.run('BEGIN', insert(2), 'INSERT OR ROLLBACK INTO parent VALUES (1, 1)');
  for (const sql of [insert(3), 'COMMIT', insert(4), ids])
    assert.equal(await db.run(sql), 'TRANSACTION_CLOSED', sql);
  assert.equal(await db.run('ROLLBACK', insert(6)), 'ok ok');
  const neverBegun = await connect('reader-writer').send(execute('BEGIN'), execute(insert(7)));
  assert.deepEqual(codesOf(neverBegun), ['SQLITE_AUTH', 'SQLITE_AUTH']);
  assert.equal(await db.value(ids), '1,6');
});

test('a statement that rolls its transaction back leaves the stream in autocommit mode', async (context) => {
  const { db } = await open(
    context,
    `${schema}; CREATE TABLE strict(v UNIQUE ON CONFLICT ROLLBACK);
    CREATE TRIGGER refuse BEFORE UPDATE ON parent BEGIN SELECT RAISE(ROLLBACK, 'no'); END`,
  );
  const isAutocommit = async () =>
    (await db.send({ type: 'get_autocommit' }))[0]?.response?.is_autocommit;
  const steps = [{ condition: { type: 'is_autocommit' }, stmt: { sql: insert(3) } }];
  for (const [sql, carryOn] of [
    ['INSERT OR ROLLBACK INTO parent VALUES (1, 1)', [{ type: 'get_autocommit' }, execute(ids)]],
    ['INSERT INTO strict VALUES (1), (1)', [{ type: 'batch', batch: { steps } }]],
    ['UPDATE parent SET v = 5', [execute('BEGIN'), execute(insert(4)), execute('COMMIT')]],
    ['UPDATE parent SET v = 5', [batch([insert(5)])]],
  ] as const) {
    assert.equal(await db.run('BEGIN', insert(2), insert(1)), 'ok ok SQLITE_CONSTRAINT');
    assert.equal(await isAutocommit(), false);
    assert.equal(await db.run(sql), 'SQLITE_CONSTRAINT');
    assert.deepEqual(new Set(codesOf(await db.send(...carryOn))), new Set(['ok']), sql);
    assert.equal(await isAutocommit(), true);
  }
  assert.equal(await db.value(ids), '1,3,4,5');
});

test('version 1 runs each request on a stream of its own, and reports failures by status', async (context) => {
  const { follower, db } = await open(context);
  const post = async (path: string, body: object) => {
    const options = { user: 'admin', body: JSON.stringify(body) };
    const { status, text } = await follower.send('POST', `/v1/${path}`, options);
    assert.equal(status, 200, text);
    return (JSON.parse(text) as { result: Record<string, unknown> }).result;
  };
  const args = [{ type: 'real', value: 0.5 }];
  assert.deepEqual(await post('execute', { stmt: { sql: 'SELECT ? AS x', args } }), {
    cols: [{ name: 'x', decltype: null }],
    rows: [[{ type: 'float', value: 0.5 }]],
    affected_row_count: 0,
    last_insert_rowid: null,
  });
  const batchOf = (...texts: string[]) => ({
    batch: { steps: texts.map((sql) => ({ stmt: { sql } })) },
  });
  const duplicate = {
    code: 'SQLITE_CONSTRAINT',
    extended_code: 'SQLITE_CONSTRAINT_PRIMARYKEY',
    message: 'UNIQUE constraint failed: parent.id',
  };
  const { step_errors: errors } = await post(
    'batch',
    batchOf('BEGIN', insert(2), insert(1), 'COMMIT'),
  );
  assert.deepEqual(errors, [null, null, duplicate, null]);
  await post('batch', batchOf('BEGIN', insert(3)));
  assert.equal(await db.run(insert(4)), 'ok');
  assert.equal(await db.value(ids), '1,2,4');
  for (const [user, sql, expected] of [
    ['admin', insert(1), '400 SQLITE_CONSTRAINT'],
    ['admin', 'PRAGMA foreign_keys=OFF', '400 SQLITE_AUTH'],
    [undefined, ids, '401 UNAUTHORIZED'],
  ] as const) {
    assert.equal(await errorOf(follower, user, { stmt: { sql } }, '/v1/execute'), expected);
  }
  follower.backend.forward = async () => ({
    ...refused('unreachable', 'lost'),
    applied: 'unknown',
  });
  const lost = await errorOf(follower, 'admin', { stmt: { sql: insert(5) } }, '/v1/execute');
  assert.equal(lost, '500 OUTCOME_UNKNOWN');
});

test('a client can probe the versions without a token', async (context) => {
  const server = await openTestApiServer(context);
  for (const path of ['/v2', '/v3']) {
    const { status, text } = await server.send('GET', path, { user: undefined });
    assert.deepEqual([status, text], [200, '']);
  }
  assert.equal((await server.send('GET', '/v3-protobuf', { user: undefined })).status, 404);
});

test('a lost response aborts a step, is looked up for COMMIT, and is reported for a lone write', async (context) => {
  const { follower } = await open(context);
  const db = new HranaClient([follower]);
  const { forward } = follower.backend;
  const toLose = new Set(['transaction-run', 'transaction-commit', 'request']);
  follower.backend.forward = async (request) => {
    const reply = await forward(request);
    return toLose.delete(request.kind)
      ? { ...refused('unreachable', 'lost'), applied: 'unknown' }
      : reply;
  };
  assert.equal(
    await db.run('BEGIN', insert(2), 'COMMIT', 'ROLLBACK'),
    'ok TRANSACTION_CLOSED TRANSACTION_CLOSED ok',
  );
  assert.equal(await db.run('BEGIN', insert(3), 'COMMIT', insert(4)), 'ok ok ok OUTCOME_UNKNOWN');
  assert.deepEqual([db.baton, toLose.size], [null, 0]);
  assert.equal(await db.value(ids), '1,3,4');
});

test('a write that waited too long gets SQLITE_BUSY like BEGIN, unless it may have run', async (context) => {
  const { leader, follower, db } = await open(context);
  const timeout = refused('timeout', 'the writer was busy for too long; try again');
  leader.backend.refuseProposals = timeout;
  const requests = [execute(insert(2)), batch([insert(2)]), { type: 'sequence', sql: insert(2) }];
  assert.deepEqual(new Set(codesOf(await db.send(...requests))), new Set(['SQLITE_BUSY']));
  const options = { user: 'admin', body: JSON.stringify([insert(2)]) };
  assert.match((await follower.send('POST', '/db/execute', options)).text, /"code":"timeout"/);
  leader.backend.refuseProposals = { ...timeout, applied: 'unknown' };
  assert.equal(await db.run(insert(2)), 'OUTCOME_UNKNOWN');
});

test('the error of a lost step does not doubt that nothing was committed', async (context) => {
  const { follower } = await open(context);
  const { forward } = follower.backend;
  const lost = inDoubt('unreachable', 'lost', 'a write was');
  follower.backend.forward = async (request) =>
    request.kind === 'transaction-run' ? lost : forward(request);
  const [, step] = await new HranaClient([follower]).send(execute('BEGIN'), execute(insert(2)));
  assert.match(step?.error?.message ?? '', /^Nothing of this transaction was committed.*\(lost\)$/);
});

test('a transaction whose client exited while BEGIN waited is rolled back at once', async (context) => {
  const { db, leader } = await open(context);
  const accepted = once(leader.apiServer.server, 'secureConnection');
  const { socket, closed } = await openTls(context, leader);
  const [serverSide] = (await accepted) as [Socket];
  await db.run('BEGIN');
  const body = JSON.stringify({ requests: [execute('BEGIN'), execute(insert(2))] });
  const headers = `Host: a\r\n${credentialsOf('admin')}Content-Length: ${body.length}`;
  socket.end(`POST /v2/pipeline HTTP/1.1\r\n${headers}\r\n\r\n${body}`);
  await once(serverSide, 'end');
  await db.run('ROLLBACK');
  assert.match(await closed, /"affected_row_count":1.*"baton":null/);
  assert.equal(await db.run(insert(2)), 'ok');
});

test('a user who is restricted during a pipeline or a stream is restricted for the rest of it', async (context) => {
  const { leader } = await open(context);
  const db = new HranaClient([leader]);
  await db.run('PRAGMA foreign_keys=OFF');
  const restricted = { perms: ['query'], tables: { read: ['child'] } };
  const users = testUsers.map((user) =>
    user.username === 'admin' ? { ...user, ...restricted } : user,
  );
  const { transact } = leader.backend;
  leader.backend.transact = (step) => {
    leader.writeAuthFile(JSON.stringify(users));
    leader.auth.reload();
    return transact(step);
  };
  const texts = ['BEGIN', 'ROLLBACK', 'DELETE FROM child', ids, 'SELECT * FROM child'];
  const results = await new HranaClient([leader]).send(...texts.map((sql) => execute(sql)));
  assert.deepEqual(codesOf(results), ['ok', 'ok', 'SQLITE_AUTH', 'SQLITE_AUTH', 'ok']);
  assert.equal(
    await errorOf(leader, 'admin', { baton: db.baton, requests: [] }),
    '400 STREAM_EXPIRED',
  );
});

test("Python's client leaves a lost transaction after commit(), and an expired stream after rollback()", async (context) => {
  const { db } = await open(context);
  const end = async (sql: string) => {
    const request = { type: 'batch', batch: { steps: [{ stmt: { sql } }] } };
    const results = await db.send(request, { type: 'get_autocommit' }, close);
    return [codesOf(results)[0], results[1]?.response?.is_autocommit, db.baton];
  };
  await db.run('BEGIN', 'INSERT OR ROLLBACK INTO parent VALUES (1, 1)');
  assert.deepEqual(await end('COMMIT;'), ['TRANSACTION_CLOSED', true, null]);
  db.baton = 'x'.repeat(36);
  await assert.rejects(end('COMMIT;'), /STREAM_EXPIRED/);
  assert.deepEqual(await end('ROLLBACK;'), ['ok', true, null]);
});

test('pragmas belong to their stream, and foreign_keys does nothing in a transaction', async (context) => {
  const { db, connect } = await open(context);
  const orphan = 'INSERT INTO child VALUES (9)';
  assert.deepEqual(codesOf(await db.send(execute('PRAGMA foreign_keys=off'), close)), [
    'SQLITE_AUTH',
    'ok',
  ]);
  assert.equal(
    await db.run('BEGIN', 'PRAGMA foreign_keys=off', orphan, 'COMMIT'),
    'ok ok SQLITE_CONSTRAINT ok',
  );
  assert.equal(
    await db.run('PRAGMA defer_foreign_keys=on', 'BEGIN', orphan, 'COMMIT', 'ROLLBACK'),
    'ok ok ok SQLITE_CONSTRAINT ok',
  );
  assert.equal(await db.run('PRAGMA foreign_keys=off', 'DELETE FROM parent', orphan), 'ok ok ok');
  assert.equal(await db.value('PRAGMA foreign_keys'), '0');
  assert.equal(await connect().run(orphan), 'SQLITE_CONSTRAINT');
  assert.equal(await db.value('SELECT count(*) FROM child'), '2');
});

test('a sequence keeps a trigger whole, and stops at its first error', async (context) => {
  const { db } = await open(context);
  const sql = `BEGIN; CREATE TRIGGER t AFTER DELETE ON child BEGIN ${insert(2)}; END; COMMIT;
    DELETE FROM child; -- a comment; with a semicolon
    ${insert(1)}; ${insert(3)}`;
  assert.deepEqual(codesOf(await db.send({ type: 'sequence', sql })), ['SQLITE_CONSTRAINT']);
  assert.equal(await db.value(ids), '1,2');
});

test('a script that ends its stream runs on one connection, without the transaction permission', async (context) => {
  const { connect } = await open(context);
  const db = connect('reader-writer');
  const run = async (sql: string) => (await db.send({ type: 'sequence', sql }, close))[0]?.error;
  const rebuild = `PRAGMA foreign_keys=OFF; CREATE TEMP TABLE copy AS SELECT * FROM parent;
    BEGIN; DELETE FROM parent; INSERT INTO parent SELECT * FROM copy; COMMIT;
    SAVEPOINT a; ${insert(2)}; UPDATE parent SET v = v; RELEASE a;
    INSERT INTO child VALUES (last_insert_rowid()); PRAGMA foreign_keys=ON`;
  assert.equal(await run(rebuild), undefined);
  assert.equal(await db.value('SELECT group_concat(id) FROM child'), '1,2');
  const orphan = 'INSERT INTO child VALUES (9)';
  for (const [sql, message] of [
    [`${insert(3)}; BEGIN; ${insert(4)}; ${insert(1)}; COMMIT; ${insert(5)}`, /UNIQUE/],
    [`BEGIN; ${insert(6)}; SELEC; COMMIT`, /syntax/],
    [`BEGIN; ${insert(6)}; SELECT json('x'); COMMIT`, /JSON/],
    [`BEGIN; ${insert(6)}; INSERT OR ROLLBACK INTO parent VALUES (1, 1); ${insert(5)}`, /UNIQUE/],
    [`BEGIN; ${insert(6)}`, /rolled back/],
    [`BEGIN; PRAGMA defer_foreign_keys=ON; ${orphan}; ${insert(6)}; COMMIT`, /FOREIGN KEY/],
    [`PRAGMA foreign_keys=OFF; ${insert(7)}; PRAGMA foreign_keys=ON; ${orphan}`, /FOREIGN KEY/],
  ] as const) {
    assert.match((await run(sql))?.message ?? '', message, sql);
  }
  assert.equal(await db.value(ids), '1,2,3,7');
});

test('a script keeps its other pragmas where it sets foreign_keys', async (context) => {
  const { db } = await open(context);
  const sql = `CREATE TRIGGER next AFTER INSERT ON parent WHEN new.id < 4
      BEGIN INSERT INTO parent VALUES (new.id + 1, new.id + 1); END;
    PRAGMA recursive_triggers=ON; DELETE FROM parent WHERE 0; PRAGMA foreign_keys=OFF; ${insert(2)};
    PRAGMA defer_foreign_keys=ON; PRAGMA foreign_keys=ON;
    BEGIN; INSERT INTO child VALUES (9); ${insert(9)}; COMMIT`;
  assert.deepEqual(codesOf(await db.send({ type: 'sequence', sql }, close)), ['ok', 'ok']);
  assert.equal(await db.value(ids), '1,2,3,4,9');
});

test('a batch reports one error, which tells whether it has committed', async (context) => {
  const { db } = await open(context);
  const large = 'UPDATE parent SET v = v RETURNING zeroblob(20000000)';
  const orphan = ['PRAGMA defer_foreign_keys=ON', 'INSERT INTO child VALUES (9)'];
  for (const [texts, errors, idsAfter] of [
    [[large, insert(2), insert(1)], '0 RESPONSE_TOO_LARGE', '1'],
    [[insert(2), insert(1), large], '2 SQLITE_CONSTRAINT', '1'],
    [['SAVEPOINT s', insert(2), ...orphan], '5 SQLITE_CONSTRAINT', '1'],
    [['SAVEPOINT s', insert(2), 'RELEASE other'], '3 SQLITE_ERROR', '1'],
    [[large, large, insert(2)], '0 RESPONSE_TOO_LARGE', '1'],
    [['SAVEPOINT s', ...orphan, 'RELEASE s', insert(9)], '', '1,9'],
  ] as const) {
    const [result] = await db.send(batch(texts));
    const stepErrors = result?.response?.result?.step_errors ?? assert.fail();
    const found = stepErrors.flatMap((error, step) => (error ? `${step} ${error.code}` : []));
    assert.equal(found.join(), errors, texts.join());
    assert.equal(await db.value(ids), idsAfter);
  }
});

test('last_insert_rowid(), changes() and total_changes() follow a stream as they follow a SQLite connection', async (context) => {
  const { connect } = await open(context, '');
  const db = connect();
  await db.run(...schema.split(';'));
  const local = new Database(':memory:').exec(schema);
  context.after(() => local.close());
  const counters =
    "SELECT Last_Insert_Rowid ( ) || ' changes() ' || changes() || ' ' || total_changes()";
  for (const texts of [
    [insert(-5)],
    ['CREATE TABLE log(id INTEGER PRIMARY KEY, seen DEFAULT (last_insert_rowid()))'],
    ['INSERT INTO log(seen) VALUES (last_insert_rowid()), (changes())'],
    ['UPDATE parent SET v = v WHERE 0', 'BEGIN'],
    ['COMMIT'],
    ['UPDATE parent SET v = v'],
    ['BEGIN', 'INSERT INTO log VALUES (20, last_insert_rowid())', 'COMMIT'],
    ['BEGIN', 'UPDATE log SET seen = 1'],
    ['DELETE FROM log WHERE id = 1', 'ROLLBACK'],
    ['PRAGMA foreign_keys=OFF', 'DELETE FROM parent WHERE 0'],
  ]) {
    await db.run(...texts);
    local.exec(texts.join(';'));
    const [result] = await db.send(execute(counters));
    assert.partialDeepStrictEqual(result?.response?.result, {
      cols: [{ name: counters.slice('SELECT '.length) }],
      rows: [[{ value: local.prepare(counters).pluck().get() }]],
    });
  }
  const record = 'INSERT INTO log(seen) VALUES (last_insert_rowid())';
  await db.send(batch([record, record]), { type: 'sequence', sql: `${record}; ${record}` });
  local.exec(`${record};`.repeat(4));
  const log = "SELECT group_concat(seen) || sql FROM log, sqlite_schema WHERE name = 'log'";
  assert.equal(await db.value(log), local.prepare(log).pluck().get());
  assert.equal(await connect().run(counters), 'SQLITE_AUTH');
});

test('changes() is that of the last write, however statements are grouped into calls', async (context) => {
  const db = (await open(context, '')).connect();
  await db.run('CREATE TABLE two AS VALUES (1), (2)', 'CREATE TABLE seen(n)');
  const record = 'INSERT INTO seen VALUES (changes())';
  const script = (...texts: string[]) => ({ type: 'sequence', sql: texts.join(';') });
  const steps = ['BEGIN', record, record, 'COMMIT'].map((sql) => ({ stmt: { sql } }));
  for (const count of [0, 2]) {
    const update = `UPDATE two SET column1 = 1 WHERE ${count}`;
    for (const requests of [
      [execute(update), batch(['SELECT 1', record, record])],
      [execute(update), script(record, record)],
      [execute(update), { type: 'batch', batch: { steps } }],
      [script('BEGIN', update, 'SELECT 1'), script(record, record, 'COMMIT')],
    ]) {
      await db.run('DELETE FROM seen');
      for (const request of requests) await db.send(request);
      const seen = await db.value('SELECT group_concat(n) FROM seen');
      assert.equal(seen, `${count},1`, JSON.stringify(requests));
    }
  }
});

test('no form of request lets a DROP TABLE delete child rows, unless keys are off', async (context) => {
  const { connect } = await open(context, '');
  const script = (texts: readonly string[]) => ({ type: 'sequence', sql: texts.join(';') });
  const steps = (...all: object[]) => ({ type: 'batch', batch: { steps: all } });
  const probe = { stmt: { sql: 'SELECT 1' }, condition: { type: 'is_autocommit' } };
  const forms = {
    'closing script': (texts: readonly string[]) => [script(texts), close],
    script: (texts: readonly string[]) => [script(texts)],
    batch: (texts: readonly string[]) => [steps(...texts.map((sql) => ({ stmt: { sql } })))],
    singly: (texts: readonly string[]) => texts.map((sql) => execute(sql)),
    'with probes': (texts: readonly string[]) =>
      texts.map((sql) => steps({ stmt: { sql } }, probe)),
  };
  const setUp = script([
    'PRAGMA foreign_keys=OFF; DROP TABLE IF EXISTS p; DROP TABLE IF EXISTS c',
    'CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE)',
    'INSERT INTO p VALUES (1); INSERT INTO c VALUES (1)',
  ]);
  const drop = 'DROP TABLE IF EXISTS main."P"';
  for (const [expected, ...texts] of [
    ['refused 1', drop],
    ['refused 1', 'PRAGMA foreign_keys=ON', drop],
    ['refused 1', 'PRAGMA defer_foreign_keys=ON', drop],
    ['refused 1', 'BEGIN', drop, 'COMMIT'],
    ['dropped 1', 'PRAGMA foreign_keys=OFF', drop],
    ['dropped 0', 'DELETE FROM p', drop],
  ] as const) {
    for (const [form, requestsOf] of Object.entries(forms)) {
      assert.deepEqual(codesOf(await connect().send(setUp)), ['ok']);
      const db = connect();
      const response = JSON.stringify(await db.send(...requestsOf(texts)));
      if (db.baton !== null) await db.send(close);
      const outcome = /cannot drop the table p: .* rows of c/.test(response)
        ? 'refused'
        : 'dropped';
      const children = await connect().value('SELECT count(*) FROM c');
      assert.equal(`${outcome} ${String(children)}`, expected, `${form}: ${texts.join('; ')}`);
    }
  }
});

test("describe sees a transaction's tables and runs nothing", async (context) => {
  const { db } = await open(context);
  await db.run('BEGIN', 'CREATE TABLE fresh(a BigInt, b)');
  const [described, state] = await db.send(
    { type: 'describe', sql: 'INSERT INTO fresh VALUES (?, @b) RETURNING a' },
    { type: 'get_autocommit' },
  );
  assert.deepEqual(described?.response?.result, {
    params: [{ name: null }, { name: '@b' }],
    cols: [{ name: 'a', decltype: 'BigInt' }],
    is_explain: false,
    is_readonly: false,
  });
  assert.equal(state?.response?.is_autocommit, false);
  assert.equal(await db.value('SELECT count(*) FROM fresh'), '0');
});

test('a cursor renders a batch as lines', async (context) => {
  const { follower } = await open(context);
  const value = '],[{"type":\n';
  const steps = [
    { stmt: { sql: `SELECT '${value}' AS a FROM (VALUES (1), (2))` } },
    { condition: { type: 'error', step: 0 }, stmt: { sql: insert(2) } },
    { stmt: { sql: 'SELECT nope' } },
  ];
  const { text } = await follower.send('POST', '/v3/cursor', {
    user: 'admin',
    body: JSON.stringify({ batch: { steps } }),
  });
  const row = { type: 'row', row: [{ type: 'text', value }] };
  assert.deepEqual(
    text
      .trimEnd()
      .split('\n')
      .map((line): unknown => JSON.parse(line)),
    [
      { baton: 'initial', base_url: null },
      { type: 'step_begin', step: 0, cols: [{ name: 'a', decltype: null }] },
      row,
      row,
      { type: 'step_end', affected_row_count: 0, last_insert_rowid: null },
      {
        type: 'step_error',
        step: 2,
        error: { message: 'no such column: nope', code: 'SQLITE_ERROR' },
      },
    ],
  );
});

test('outside a transaction a stream survives the loss of what the leader keeps', async (context) => {
  const { follower } = await open(context);
  // This leader has never seen a baton, as after a restart.
  const { leader: restarted } = await open(context);
  restarted.backend.leaderApiServer = restarted.apiServer.serveForwarded;
  const large = 'SELECT zeroblob(500000) FROM (VALUES (1), (2), (3), (4))';
  const batonAfter = async (...texts: string[]): Promise<string> => {
    const body = JSON.stringify({ batch: { steps: texts.map((sql) => ({ stmt: { sql } })) } });
    const { text } = await follower.send('POST', '/v3/cursor', { user: 'admin', body });
    assert.doesNotMatch(text, /step_error/);
    return JSON.parse(text.slice(0, text.indexOf('\n'))).baton;
  };
  const stateAt = async (server: TestApiServer, baton: string): Promise<string> => {
    const db = new HranaClient([server]);
    db.baton = baton;
    const [result] = await db.send(execute('SELECT last_insert_rowid()'));
    const rowid = result?.error?.code ?? result?.response?.result?.rows?.[0]?.[0]?.value;
    return `${String(rowid)} ${String(await db.value('PRAGMA foreign_keys'))}`;
  };
  for (const [texts, kept, afterLoss] of [
    [[large], 'SQLITE_AUTH 1', 'SQLITE_AUTH 1'],
    [[insert(2), large, ids], '2 1', '2 1'],
    [[`${insert(3)} RETURNING zeroblob(2000000)`], '3 1', '3 1'],
    [['PRAGMA foreign_keys=off', insert(4)], '4 0', '4 0'],
    [['PRAGMA foreign_keys=off', large], 'SQLITE_AUTH 0', 'SQLITE_AUTH 0'],
    // The baton is sent before the last step, and an earlier rowid would name the wrong row.
    [[insert(5), large, insert(6)], '6 1', 'SQLITE_AUTH 1'],
    [['BEGIN READONLY', large, 'COMMIT'], 'SQLITE_AUTH 1', 'SQLITE_AUTH 1'],
  ] as const) {
    const baton = await batonAfter(...texts);
    assert.equal(await stateAt(restarted, baton), afterLoss, texts.join());
    assert.equal(await stateAt(follower, baton), kept, texts.join());
  }
  for (const texts of [
    [large, 'BEGIN READONLY'],
    ['BEGIN READONLY', large],
    [large, 'PRAGMA foreign_keys=off'],
  ]) {
    const baton = await batonAfter(...texts);
    await stateAt(follower, baton);
    assert.equal(await errorOf(follower, 'admin', { baton, requests: [] }), '400 STREAM_EXPIRED');
  }
});

test("a baton that is replayed, invented or another user's runs nothing", async (context) => {
  const { db, follower } = await open(context);
  await db.run('BEGIN');
  const used = db.baton;
  await db.run(insert(2));
  for (const [user, baton] of [
    ['admin', used],
    ['admin', ''],
    ['admin', 'initial:1:(SELECT 1)'],
    ['admin', 'initial:0:0:0:writable_schema'],
    ['admin', 'x'.repeat(36)],
    ['reader-writer', db.baton],
  ] as const) {
    assert.equal(
      await errorOf(follower, user, { baton, requests: [execute(insert(3))] }),
      '400 STREAM_EXPIRED',
    );
  }
  assert.equal(await db.run('COMMIT'), 'ok');
  assert.equal(await db.value(ids), '1,2');
});

test('abandoned streams, stored texts and collected results are bounded', async (context) => {
  const { db, leader } = await open(context);
  const store = (id: number): object => ({ type: 'store_sql', sql_id: id, sql: ids });
  const stored = await db.send(...Array.from({ length: 151 }, (_, id) => store(id)));
  assert.deepEqual(codesOf(stored.slice(-2)), ['ok', 'SQL_STORE_TOO_MANY']);
  let baton: string | null = null;
  for (let count = 0; count <= idleStreamsMax; count++) {
    const abandoned = new HranaClient([leader], 'only-query');
    await abandoned.send(store(0));
    baton ??= abandoned.baton;
  }
  assert.equal(await errorOf(leader, 'only-query', { baton, requests: [] }), '400 STREAM_EXPIRED');
  assert.deepEqual(codesOf(await db.send({ type: 'execute', stmt: { sql_id: 0 } })), ['ok']);
  const large = execute('SELECT zeroblob(9000000)');
  // Each result is sent before the next one is collected.
  assert.deepEqual(codesOf(await db.send(large, large, large)), ['ok', 'ok', 'ok']);
});

test('infinity is a string as a parameter, and a number in a result', async (context) => {
  const { db } = await open(context);
  for (const value of [Infinity, -Infinity]) {
    const args = [{ type: 'float', value: String(value) }];
    const [, read] = await db.send(
      execute('REPLACE INTO parent VALUES (7, ?)', { args }),
      execute('SELECT v FROM parent WHERE v = ?', { args }),
    );
    assert.deepEqual(read?.response?.result?.rows, [[{ type: 'float', value }]]);
  }
});

test('nothing of a malformed pipeline runs', async (context) => {
  const { db, leader } = await open(context);
  const values = [
    1,
    { type: 'integer', value: '9223372036854775808' },
    { type: 'integer', value: 1 },
    { type: 'float', value: null },
    { type: 'float', value: 'NaN' },
    { type: 'text', value: 1 },
    ...[
      '!!',
      'AAA!',
      'AA AA',
      'AA=A',
      'AAAAA',
      'AA-A',
      'AA_A',
      'AAA\u0141',
      'AA\xe9A',
      'AA===',
    ].map((base64) => ({ type: 'blob', base64 })),
  ];
  const requests = [
    null,
    { type: 'unknown' },
    { type: 'execute' },
    execute(ids, { sql_id: 1 }),
    {
      type: 'batch',
      batch: { steps: [{ condition: { type: 'ok', step: 0 }, stmt: { sql: ids } }] },
    },
    ...values.map((value) => execute('SELECT ?', { args: [value] })),
  ];
  const bodies = requests.map((request) => ({ requests: [execute(insert(2)), request] }));
  for (const body of ['', '{', '['.repeat(100_000), {}, { baton: 1, requests: [] }, ...bodies]) {
    assert.equal(await errorOf(leader, 'admin', body), '400 BAD_REQUEST');
  }
  assert.equal(await db.value(ids), '1');
  const secret = { type: 'integer', value: 'secret' };
  const body = JSON.stringify({ requests: [execute('SELECT ?', { args: [secret] })] });
  const { text } = await leader.send('POST', '/v3/pipeline', { user: 'admin', body });
  assert.equal(
    (JSON.parse(text) as { message: string }).message,
    'invalid JSON: "requests[0].stmt.args[0].value" must be a decimal string within 64 bits',
  );
});

test('AZ-01 Hrana needs the permissions of the user and of its token', async (context) => {
  const { db, follower, connect } = await open(context);
  for (const path of ['/v2/pipeline', '/v3/pipeline', '/v3/cursor']) {
    assert.equal(await errorOf(follower, undefined, {}, path), '401 UNAUTHORIZED');
    for (const { username, perms } of testUsers) {
      if (perms.some((name) => name === 'all' || name === 'query')) continue;
      assert.equal(await errorOf(follower, username, {}, path), '403 PERMISSION_DENIED');
    }
  }
  const writes = [
    insert(2),
    `WITH x AS (SELECT 1) ${insert(2)}`,
    'PRAGMA user_version = 1',
    'VACUUM',
    'ANALYZE',
    'BEGIN',
  ];
  const reader = connect('only-query');
  for (const sql of writes) assert.equal(await reader.run(sql), 'SQLITE_AUTH', sql);
  assert.deepEqual(codesOf(await reader.send(batch([ids]), batch([insert(2)]))), [
    'ok',
    'SQLITE_AUTH',
  ]);
  assert.ok(
    follower.audited.some(({ event, user }) => event === 'denied' && user === 'only-query'),
  );
  await db.run('BEGIN', insert(3));
  const requests = [insert(4), 'COMMIT', 'ROLLBACK', insert(5)].map((sql) => execute(sql));
  const { text } = await follower.send('POST', '/v2/pipeline', {
    headers: { Authorization: `Bearer ${readToken.token}` },
    body: JSON.stringify({ baton: db.baton, requests }),
  });
  assert.equal(text.match(/SQLITE_AUTH/g)?.length, 3, text);
  assert.equal(await reader.value(ids), '1');
});

test('hostile SQL is refused in every kind of Hrana request', async (context) => {
  const { db, leader } = await open(context, attackedSchema.join(';'));
  const before = leader.backend.view.appliedIndex;
  for (const [, text] of refusedTexts) {
    if (text.isWellFormed()) await db.assertRefused(text);
    else
      assert.equal(
        await errorOf(leader, 'admin', { requests: [execute(text)] }),
        '400 BAD_REQUEST',
      );
  }
  assert.equal(leader.backend.view.appliedIndex, before);
});

test('turning foreign keys off just before the stream closes is refused in every form', async (context) => {
  const { db } = await open(context);
  const sql = 'PRAGMA foreign_keys = OFF;';
  const asPythonSendsIt = { type: 'batch', batch: { steps: [{ stmt: { sql } }] } };
  for (const request of [execute(sql), { type: 'sequence', sql }, asPythonSendsIt]) {
    const results = await db.send(request, { type: 'get_autocommit' }, close);
    assert.deepEqual(codesOf(results), ['SQLITE_AUTH', 'ok', 'ok']);
  }
});
