// GET /db/backup: completeness, content and memory use.
import assert from 'node:assert/strict';
import { readdirSync, writeFileSync } from 'node:fs';
import { request as httpsRequest, type RequestOptions } from 'node:https';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { connect } from 'node:tls';
import { gunzipSync } from 'node:zlib';
import Database from 'better-sqlite3';
import { CodedError } from '#base/errors.ts';
import type { ByteSource } from '#service/backend.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { eventually } from '#test/harness/wait.ts';
import {
  basic,
  jsonOf,
  openTestApiServer,
  type TestApiServer,
  testPassword,
} from '#test/http/test-api-server.ts';

interface Download {
  readonly status: number;
  readonly type: string | undefined;
  readonly bytes: Buffer;
  /** The connection broke before the end. */
  readonly isTruncated: boolean;
}

const optionsOf = (apiServer: TestApiServer, path: string): RequestOptions => ({
  host: '127.0.0.1',
  servername: 'localhost',
  port: apiServer.port,
  ca: apiServer.certificate.ca,
  path,
  headers: { Authorization: basic('only-backup', testPassword) },
});

const download = (apiServer: TestApiServer, path: string): Promise<Download> =>
  new Promise((resolve, reject) => {
    const outgoing = httpsRequest(optionsOf(apiServer, path), (incoming) => {
      const chunks: Buffer[] = [];
      const { statusCode: status = 0, headers } = incoming;
      incoming.on('data', (chunk: Buffer) => chunks.push(chunk));
      incoming.on('error', () => undefined);
      incoming.on('close', () => {
        const bytes = Buffer.concat(chunks);
        resolve({ status, type: headers['content-type'], bytes, isTruncated: !incoming.complete });
      });
    });
    outgoing.on('error', reject);
    outgoing.end();
  });

const openDatabase = (context: TestContext, bytes: Buffer): Database.Database => {
  const path = join(temporaryDirectory(context), 'backup.sqlite');
  writeFileSync(path, bytes);
  const database = new Database(path, { readonly: true });
  context.after(() => database.close());
  return database;
};

const openWithRows = async (context: TestContext): Promise<TestApiServer> => {
  const apiServer = await openTestApiServer(context);
  const body = JSON.stringify([
    'CREATE TABLE t(id INTEGER PRIMARY KEY, a TEXT)',
    'CREATE TABLE u(b)',
    ['INSERT INTO t(a) VALUES(?), (?)', 'one', "it's"],
    'CREATE TABLE gone AS SELECT zeroblob(300000) AS z',
    'DROP TABLE gone',
  ]);
  const written = await apiServer.send('POST', '/db/execute', { user: 'admin', body });
  assert.equal(written.status, 200);
  return apiServer;
};

test('a backup is a valid SQLite database without internal tables', async (context) => {
  const apiServer = await openWithRows(context);
  for (const path of [
    '/db/backup',
    '/db/backup?fmt=delete',
    '/db/backup?vacuum',
    '/db/backup?fmt=x',
  ]) {
    const { status, type, bytes } = await download(apiServer, path);
    assert.equal(status, 200, path);
    assert.equal(type, 'application/octet-stream');
    const database = openDatabase(context, bytes);
    assert.equal(database.pragma('integrity_check', { simple: true }), 'ok', path);
    const names = database.prepare('SELECT name FROM sqlite_schema ORDER BY 1').pluck().all();
    assert.deepEqual(names, ['t', 'u'], path);
    assert.deepEqual(database.prepare('SELECT a FROM t').pluck().all(), ['one', "it's"], path);
    assert.equal(bytes.includes('_stockade_'), false, path);
  }
  const plain = await download(apiServer, '/db/backup?vacuum=false');
  const compact = await download(apiServer, '/db/backup?vacuum');
  assert.ok(compact.bytes.length < plain.bytes.length / 2);
});

test('a backup has no deleted values unless asked, and keeps every rowid', async (context) => {
  const apiServer = await openWithRows(context);
  const body = JSON.stringify([
    'CREATE TABLE person AS SELECT iif(column1 % 2, hex(zeroblob(2)), upper(column2)) AS name ' +
      "FROM (VALUES (1, ''), (2, 'erased'), (3, ''), (4, 'erased'), (5, ''))",
    'DELETE FROM person WHERE rowid % 2 = 0',
  ]);
  await apiServer.send('POST', '/db/execute', { user: 'admin', body });
  for (const query of ['', '?fmt=delete', '?vacuum', '?vacuum=false']) {
    const { bytes } = await download(apiServer, `/db/backup${query}`);
    assert.equal(bytes.includes('ERASED'), query === '?vacuum=false', query);
    const rowids = openDatabase(context, bytes).prepare('SELECT rowid FROM person').pluck().all();
    assert.deepEqual(rowids, [1, 3, 5], query);
  }
});

test('a backup can be compressed, a SQL dump, or limited to some tables', async (context) => {
  const apiServer = await openWithRows(context);
  const compressed = await download(apiServer, '/db/backup?compress');
  assert.equal(compressed.type, 'application/octet-stream');
  assert.equal(
    openDatabase(context, gunzipSync(compressed.bytes)).pragma('integrity_check', { simple: true }),
    'ok',
  );
  const sql = await download(apiServer, '/db/backup?fmt=SQL&tables=%20T%20,,nope&compress');
  assert.equal(sql.type, 'application/sql');
  assert.equal(
    gunzipSync(sql.bytes).toString(),
    "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCREATE TABLE t(id INTEGER PRIMARY KEY, a TEXT);\nINSERT INTO \"t\" VALUES(1,'one');\nINSERT INTO \"t\" VALUES(2,'it''s');\nCOMMIT;\n",
  );
});

test('a follower redirects on request, or catches up first unless noleader is given', async (context) => {
  const apiServer = await openWithRows(context);
  apiServer.backend.viewOverrides = {
    role: 'follower',
    leader: { name: 'n2', apiUrl: 'https://127.0.0.1:4011', peerAddress: '127.0.0.1:4012' },
  };
  const response = await apiServer.send('GET', '/db/backup?fmt=sql&redirect', {
    user: 'only-backup',
  });
  assert.equal(response.status, 301);
  assert.equal(response.headers.location, 'https://127.0.0.1:4011/db/backup?fmt=sql&redirect');
  const before = apiServer.backend.calls.readIndex;
  assert.equal((await download(apiServer, '/db/backup?fmt=sql')).status, 200);
  assert.equal(apiServer.backend.calls.readIndex, before + 1);
  assert.equal((await download(apiServer, '/db/backup?fmt=sql&noleader')).status, 200);
  assert.equal(apiServer.backend.calls.readIndex, before + 1);

  apiServer.backend.viewOverrides = { role: 'follower', leader: undefined };
  const noLeader = await apiServer.send('GET', '/db/backup?timeout=10ms', { user: 'only-backup' });
  assert.equal(noLeader.status, 503);
  assert.match(noLeader.text, /leader not found/);
  assert.equal((await download(apiServer, '/db/backup?noleader&fmt=sql')).status, 200);
});

test('a backup fails if the node cannot catch up with its leader in time', async (context) => {
  const apiServer = await openWithRows(context);
  apiServer.backend.readIndex = () =>
    Promise.resolve({
      kind: 'refused',
      code: 'unreachable',
      message: 'the leader is unreachable',
      applied: 'no',
    });
  const response = await apiServer.send('GET', '/db/backup', { user: 'only-backup' });
  assert.equal(response.status, 503);
  apiServer.backend.readIndex = () => Promise.resolve({ kind: 'index', index: 1e9 });
  const timedOut = await apiServer.send('GET', '/db/backup', { user: 'only-backup' });
  assert.equal(timedOut.status, 504);
});

test('vacuum requires the file format, and too many backups are 429', async (context) => {
  const apiServer = await openWithRows(context);
  for (const path of ['/db/backup?fmt=sql&vacuum', '/db/backup?fmt=delete&vacuum']) {
    const response = await apiServer.send('GET', path, { user: 'only-backup' });
    assert.equal(response.status, 400);
    assert.equal((jsonOf(response) as { error: string }).error, 'invalid backup format');
  }
  apiServer.backend.backup = () => Promise.reject(new CodedError('queue_full', 'too many backups'));
  const full = await apiServer.send('GET', '/db/backup', { user: 'only-backup' });
  assert.equal(full.status, 429);
  assert.equal(full.headers['retry-after'], '1');
  assert.equal((jsonOf(full) as { code: string }).code, 'queue_full');
});

/** A source of chunks that never ends by itself. */
const createEndlessSource = (): {
  readonly source: ByteSource;
  chunkCount: number;
  released: boolean;
} => {
  const state = { chunkCount: 0, released: false };
  async function* chunks(): AsyncGenerator<Buffer> {
    for (;;) {
      state.chunkCount += 1;
      yield Buffer.alloc(1024 * 1024);
      await new Promise(setImmediate);
    }
  }
  const release = (): void => {
    state.released = true;
  };
  return Object.assign(state, { source: { bytes: undefined, chunks: chunks(), release } });
};

test('DOS-30 a client that does not read holds only a few chunks, released on disconnect', async (context) => {
  const apiServer = await openTestApiServer(context);
  const state = createEndlessSource();
  apiServer.backend.backup = () => Promise.resolve(state.source);
  const outgoing = httpsRequest(optionsOf(apiServer, '/db/backup'));
  outgoing.on('error', () => undefined);
  outgoing.end();
  const incoming = await new Promise<{ readonly destroy: () => void }>((resolve) => {
    outgoing.once('response', (response) => {
      response.on('error', () => undefined);
      response.pause();
      resolve(response);
    });
  });
  let previousCount = -1;
  await eventually('the source is paused', async () => {
    const isPaused = previousCount === state.chunkCount;
    previousCount = state.chunkCount;
    await new Promise((resolve) => setTimeout(resolve, 100));
    return isPaused;
  });
  // Bounded by the socket buffers, not by the size of the database.
  assert.ok(state.chunkCount < 24, `${state.chunkCount} MiB were produced`);
  assert.equal(state.released, false);
  incoming.destroy();
  outgoing.destroy();
  await eventually('the source is released', async () => state.released);
});

test('a failure during a backup breaks the connection instead of truncating the file', async (context) => {
  const apiServer = await openTestApiServer(context);
  for (const bytes of [undefined, 3 * 1024 * 1024]) {
    let released = false;
    async function* chunks(): AsyncGenerator<Buffer> {
      yield Buffer.alloc(1024 * 1024);
      await new Promise(setImmediate);
      throw new CodedError('storage_failed', 'the backup process exited');
    }
    apiServer.backend.backup = async () => ({
      bytes,
      chunks: chunks(),
      release: () => {
        released = true;
      },
    });
    const { status, isTruncated } = await download(apiServer, '/db/backup');
    assert.equal(status, 200);
    assert.equal(isTruncated, true);
    await eventually('the source is released', async () => released);
  }
  assert.equal(apiServer.faults.length, 2);
});

test('a client disconnect leaves no files', async (context) => {
  const apiServer = await openWithRows(context);
  const body = JSON.stringify([
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c WHERE x < 400) INSERT INTO u SELECT zeroblob(50000) FROM c',
  ]);
  await apiServer.send('POST', '/db/execute', { user: 'reader-writer', body });
  const outgoing = httpsRequest(optionsOf(apiServer, '/db/backup?fmt=sql'));
  outgoing.on('error', () => undefined);
  outgoing.end();
  await new Promise((resolve) => {
    outgoing.once('response', (response) => {
      response.on('error', () => undefined);
      response.once('data', resolve);
    });
  });
  outgoing.destroy();
  await eventually('no files remain', async () => {
    return readdirSync(join(apiServer.backend.directory, 'backups')).length === 0;
  });
});

test("a partial dump restores its tables' counters and preserves those of other tables", async (context) => {
  const [from, to] = [await openTestApiServer(context), await openTestApiServer(context)];
  const tableWithCounter = (name: string, id: number): string =>
    JSON.stringify([
      `CREATE TABLE ${name}(id INTEGER PRIMARY KEY AUTOINCREMENT)`,
      `INSERT INTO ${name} VALUES (1), (${id})`,
      `DELETE FROM ${name} WHERE id > 1`,
    ]);
  const user = 'admin';
  await from.send('POST', '/db/execute', { user, body: tableWithCounter('a', 100) });
  await from.send('POST', '/db/execute', { user, body: tableWithCounter('b', 50) });
  await to.send('POST', '/db/execute', { user, body: tableWithCounter('b', 7) });
  const { bytes } = await download(from, '/db/backup?fmt=sql&tables=a');
  assert.doesNotMatch((await to.send('POST', '/db/load', { user, body: bytes })).text, /error/);
  const counters = await to.send('GET', '/db/query?q=SELECT+*+FROM+sqlite_sequence+ORDER+BY+1', {
    user,
  });
  assert.match(counters.text, /"values":\[\["a",100\],\["b",7\]\]/);
  const plainSqlite = new Database(':memory:').exec(bytes.toString());
  context.after(() => plainSqlite.close());
  assert.deepEqual(plainSqlite.prepare('SELECT * FROM sqlite_sequence').raw().all(), [['a', 100]]);
});

test('over HTTP/1.0 only backups of known length are sent', async (context) => {
  const { port, certificate } = await openTestApiServer(context);
  const statusOf = async (query: string): Promise<string> => {
    const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca });
    const authorization = basic('only-backup', testPassword);
    socket.write(
      `GET /db/backup${query} HTTP/1.0\r\nHost: a\r\nAuthorization: ${authorization}\r\n\r\n`,
    );
    return Buffer.concat(await socket.toArray()).toString('latin1', 9, 12);
  };
  assert.deepEqual(
    [await statusOf('?fmt=sql'), await statusOf('?compress'), await statusOf('')],
    ['400', '400', '200'],
  );
});

test('a load with an Idempotency-Key is refused, because it cannot be deduplicated', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const options = {
    user: 'admin',
    body: 'CREATE TABLE t(a);',
    headers: { 'Idempotency-Key': 'k' },
  };
  const { status, text } = await send('POST', '/db/load', options);
  assert.deepEqual([status, backend.calls.propose], [400, 0]);
  assert.match(text, /Idempotency-Key.*"applied":"no"/);
});
