// POST /db/load and /boot with valid and invalid files and SQL text.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { request as httpsRequest } from 'node:https';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { CodedError } from '#base/errors.ts';
import { fileOf } from '#test/db/load/support.ts';
import { eventually } from '#test/harness/wait.ts';
import {
  basic,
  jsonOf,
  openTestApiServer,
  type TestApiServer,
  type TestResponse,
  testPassword,
  testUsers,
} from '#test/http/test-api-server.ts';

const load = (
  apiServer: TestApiServer,
  body: string | Buffer,
  user = 'only-load',
): Promise<TestResponse> => apiServer.send('POST', '/db/load', { user, body });

const runQuery = async (apiServer: TestApiServer, q: string): Promise<string> => {
  const path = `/db/query?level=none&q=${encodeURIComponent(q)}`;
  return JSON.stringify(
    (
      jsonOf(await apiServer.send('GET', path, { user: 'admin' })) as {
        results: { values?: unknown }[];
      }
    ).results[0]?.values,
  );
};

const file = (t: TestContext, sql: string): Buffer => readFileSync(fileOf(t, sql));

const uploads = (apiServer: TestApiServer): readonly string[] =>
  readdirSync(join(apiServer.backend.directory, 'uploads'));

test('a file replaces the database for all users', async (t) => {
  const apiServer = await openTestApiServer(t);
  await apiServer.send('POST', '/db/execute', { user: 'admin', body: '["CREATE TABLE old(x)"]' });
  const response = await load(
    apiServer,
    file(t, 'CREATE TABLE new(x); INSERT INTO new VALUES (1), (2)'),
  );
  assert.equal(response.status, 200, response.text);
  assert.equal(response.text, '{"results":[]}');
  assert.equal(response.headers['x-rqlite-served-by'], '127.0.0.1:4001');
  assert.equal(
    await runQuery(apiServer, 'SELECT group_concat(name) FROM sqlite_schema'),
    '[["new"]]',
  );
  assert.equal(await runQuery(apiServer, 'SELECT count(*) FROM new'), '[[2]]');
  assert.deepEqual(uploads(apiServer), []);
});

test('a file is recognized in chunks of any size, with or without Content-Length', async (t) => {
  const apiServer = await openTestApiServer(t);
  const bytes = file(t, 'CREATE TABLE n(x); INSERT INTO n VALUES (zeroblob(5000))');
  const outgoing = httpsRequest({
    host: '127.0.0.1',
    servername: 'localhost',
    port: apiServer.port,
    ca: apiServer.certificate.ca,
    method: 'POST',
    path: '/db/load',
    headers: { Authorization: basic('only-load', testPassword) },
  });
  const status = new Promise<number>((resolve, reject) => {
    outgoing.on('response', (response) => {
      response.resume();
      resolve(response.statusCode ?? 0);
    });
    outgoing.on('error', reject);
  });
  for (const end of [3, 13, 14, 100, bytes.length]) {
    outgoing.write(
      bytes.subarray([0, 3, 13, 14, 100][[3, 13, 14, 100, bytes.length].indexOf(end)], end),
    );
    await new Promise((resolve) => setImmediate(resolve));
  }
  outgoing.end();
  assert.equal(await status, 200);
  assert.equal(await runQuery(apiServer, 'SELECT length(x) FROM n'), '[[5000]]');
});

test('LOAD-05 a refused load gives a reason, changes nothing and leaves no files', async (t) => {
  const apiServer = await openTestApiServer(t);
  await load(apiServer, 'CREATE TABLE old(x)');
  const { appliedIndex } = apiServer.backend.view;
  const intact = file(t, 'CREATE TABLE t(a); INSERT INTO t VALUES (zeroblob(20000))');
  for (const [body, reason] of [
    [
      file(
        t,
        "CREATE TABLE t(a); CREATE TRIGGER x AFTER INSERT ON t BEGIN SELECT load_extension('x'); END",
      ),
      /load_extension/,
    ],
    [intact.subarray(0, 5000), /truncated/],
    [Buffer.from('SQLite format 2, which nobody reads'), /not a database/],
    [Buffer.concat([Buffer.from([0xff, 0xfe, 0x13]), intact.subarray(3)]), /encrypted or damaged/],
    [gzipSync(intact).subarray(0, -4), /gzip data is truncated/],
    ['BEGIN; CREATE TABLE t(a);\nROLLBACK; -- due to errors\n', /sqlite3 encountered an error/],
  ] as const) {
    const response = await load(apiServer, body);
    assert.equal(response.status, 400, response.text);
    const output = jsonOf(response) as { error: string; code: string; applied: string };
    assert.equal(output.code, 'bad_request');
    assert.equal(output.applied, 'no');
    assert.match(output.error, reason);
    assert.deepEqual(uploads(apiServer), []);
  }
  assert.equal(apiServer.backend.view.appliedIndex, appliedIndex);
});

test('a dump runs as one transaction', async (t) => {
  const apiServer = await openTestApiServer(t);
  const rows = Array.from(
    { length: 2000 },
    (_, at) => `INSERT INTO big VALUES(${at},'${'x'.repeat(400)}');`,
  ).join('\n');
  const dump = (last: string): string =>
    `PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCREATE TABLE big(id INTEGER PRIMARY KEY AUTOINCREMENT, v);\n${rows}\n${last}\nINSERT INTO sqlite_sequence VALUES('big',70000);\nCOMMIT;\n`;
  const failed = await load(apiServer, dump('INSERT INTO big VALUES(1, 2);'));
  assert.equal(failed.text, '{"results":[{"error":"UNIQUE constraint failed: big.id"}]}');
  assert.equal(await runQuery(apiServer, 'SELECT count(*) FROM sqlite_schema'), '[[0]]');
  const done = await load(apiServer, dump(''));
  assert.equal(done.text, '{"results":[{"last_insert_id":1,"rows_affected":1}]}');
  assert.equal(await runQuery(apiServer, 'SELECT count(*), max(id) FROM big'), '[[2000,1999]]');
  await load(apiServer, 'INSERT INTO big(v) VALUES(1)');
  assert.equal(await runQuery(apiServer, 'SELECT max(id) FROM big'), '[[70001]]');
});

test('SQL text without a transaction is applied up to the first failing statement', async (t) => {
  const apiServer = await openTestApiServer(t);
  const rows = 'INSERT INTO t VALUES(1);'.repeat(3000);
  const response = await load(
    apiServer,
    `CREATE TABLE t(a); ${rows} INSERT INTO nope VALUES(1); INSERT INTO t VALUES(2);`,
  );
  assert.equal(response.text, '{"results":[{"error":"no such table: nope"}]}');
  assert.equal(await runQuery(apiServer, 'SELECT count(*), max(a) FROM t'), '[[3000,1]]');
});

test('SQL-01 each statement is authorized, also in a text too long for one entry', async (t) => {
  const apiServer = await openTestApiServer(t);
  const padding = `INSERT INTO t VALUES('${'x'.repeat(1000)}');`.repeat(4400);
  for (const bad of [
    "ATTACH '/tmp/x' AS y;",
    "PRAGMA writable_schema=ON; INSERT INTO sqlite_schema(name) VALUES('x');",
    'SELECT * FROM _stockade_meta;',
    "SELECT load_extension('x');",
  ]) {
    for (const text of [bad, `BEGIN; CREATE TABLE t(a); ${padding} ${bad} COMMIT;`]) {
      const response = await load(apiServer, text);
      assert.ok(
        [400, 422].includes(response.status),
        `${bad} ${response.status} ${response.text.slice(0, 200)}`,
      );
      assert.equal((jsonOf(response) as { applied: string }).applied, 'no');
    }
  }
  assert.equal(await runQuery(apiServer, 'SELECT count(*) FROM sqlite_schema'), '[[0]]');
});

test('a disconnect during an upload leaves nothing behind', async (t) => {
  const apiServer = await openTestApiServer(t);
  const outgoing = httpsRequest({
    host: '127.0.0.1',
    servername: 'localhost',
    port: apiServer.port,
    ca: apiServer.certificate.ca,
    method: 'POST',
    path: '/db/load',
    headers: { Authorization: basic('only-load', testPassword), 'Content-Length': '1000000' },
  });
  outgoing.on('error', () => undefined);
  outgoing.write(file(t, 'CREATE TABLE t(a)'));
  await eventually('the upload has started', async () => {
    try {
      return uploads(apiServer).length > 0;
    } catch {
      return false;
    }
  });
  outgoing.destroy();
  await eventually('no files remain', async () => uploads(apiServer).length === 0);
  assert.equal(apiServer.faults.length, 0);
});

test('a second concurrent file load is 429', async (t) => {
  const apiServer = await openTestApiServer(t);
  apiServer.backend.openLoad = () =>
    Promise.reject(new CodedError('queue_full', 'another one', { applied: 'no' }));
  const response = await apiServer.send('POST', '/db/load?timeout=200ms', {
    user: 'admin',
    body: file(t, 'CREATE TABLE t(a)'),
  });
  assert.equal(response.status, 429);
});

test('a follower forwards loads to the leader, which checks its own auth file', async (t) => {
  const leader = await openTestApiServer(t);
  const follower = await openTestApiServer(t);
  follower.backend.viewOverrides = {
    role: 'follower',
    leader: { name: 'n2', apiUrl: 'https://127.0.0.1:4011', peerAddress: '127.0.0.1:4012' },
  };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  const bytes = file(t, 'CREATE TABLE new(x); INSERT INTO new VALUES (zeroblob(700000))');
  const redirected = await follower.send('POST', '/db/load?redirect', {
    user: 'only-load',
    body: bytes,
  });
  assert.equal(redirected.status, 301);
  assert.equal(redirected.headers.location, 'https://127.0.0.1:4011/db/load?redirect');
  const response = await load(follower, bytes);
  assert.equal(response.status, 200, response.text);
  assert.equal(response.headers['x-rqlite-served-by'], '127.0.0.1:4002');
  assert.equal(await runQuery(leader, 'SELECT length(x) FROM new'), '[[700000]]');
  const text = `CREATE TABLE u(a);${"INSERT INTO u VALUES('🦀🦀🦀🦀🦀🦀🦀🦀🦀🦀');".repeat(4000)}`;
  assert.equal(
    (await load(follower, text)).text,
    '{"results":[{"last_insert_id":4000,"rows_affected":1}]}',
  );
  assert.equal(
    await runQuery(leader, "SELECT count(*) FROM u WHERE a = '🦀🦀🦀🦀🦀🦀🦀🦀🦀🦀'"),
    '[[4000]]',
  );

  const withoutLoad = testUsers.map((user) => ({
    ...user,
    perms: user.username === 'only-load' ? ['query', 'execute'] : user.perms,
  }));
  leader.writeAuthFile(JSON.stringify(withoutLoad));
  leader.auth.reload();
  for (const body of [bytes, 'SELECT 1']) {
    const refused = await load(follower, body);
    assert.equal(refused.status, 403, refused.text);
    assert.match(refused.text, /permission load/);
  }
});

test('/db/load and /boot refuse any Content-Encoding other than gzip', async (t) => {
  const apiServer = await openTestApiServer(t);
  const text = 'CREATE TABLE t(a)';
  const send = (path: string, body: string | Buffer, encoding: string): Promise<TestResponse> =>
    apiServer.send('POST', path, {
      user: 'admin',
      body,
      headers: { 'Content-Encoding': encoding },
    });
  for (const path of ['/db/load', '/boot']) {
    for (const body of [text, gzipSync(text), file(t, text)]) {
      const response = await send(path, body, 'br');
      assert.equal(response.status, 415, `${path}: ${response.text}`);
      assert.match(response.text, /uncompressed.*"code":"unsupported_media_type".*"applied":"no"/);
    }
  }
  assert.equal(await runQuery(apiServer, 'SELECT count(*) FROM sqlite_schema'), '[[0]]');
  assert.equal((await send('/db/load', text, 'identity')).status, 200);
  assert.equal((await send('/db/load', gzipSync('INSERT INTO t VALUES(1)'), 'gzip')).status, 200);
  assert.equal(await runQuery(apiServer, 'SELECT a FROM t'), '[[1]]');
});
