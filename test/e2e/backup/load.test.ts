// Loads and backups with concurrent writes, leader changes and absent nodes.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import Database from 'better-sqlite3';
import { hashContent } from '#db/reader/content-hash.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { Cluster, eventually, retryDuringElection } from '#test/e2e/support/cluster.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';

const script = fileURLToPath(new URL('../../data/chinook/Chinook_Sqlite.sql', import.meta.url));

/** The Chinook database file, with an extra table of this many 1 KiB rows. */
const chinookFile = (t: TestContext, rows: number): Buffer => {
  const path = join(temporaryDirectory(t), 'chinook.sqlite');
  const database = new Database(path);
  database.exec(readFileSync(script, 'utf8'));
  database.exec(`CREATE TABLE ballast(id INTEGER PRIMARY KEY, b BLOB);
    WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c WHERE x < ${rows})
    INSERT INTO ballast SELECT x, randomblob(1024) FROM c`);
  database.close();
  return readFileSync(path);
};

interface BinaryResponse {
  readonly status: number;
  readonly bytes: Buffer;
  readonly text: string;
}

/** Sends a request with a binary body or response, on its own connection. */
const send = (
  cluster: Cluster,
  at: number,
  method: string,
  path: string,
  body?: Buffer,
): Promise<BinaryResponse> =>
  new Promise((resolve, reject) => {
    const agent = new Agent({ ca: readFileSync(cluster.file.ca, 'utf8') });
    const outgoing = request(
      {
        host: '127.0.0.1',
        port: cluster.portBase + 10 * at,
        method,
        path,
        agent,
        auth: `admin:${cluster.password}`,
        ...(body === undefined ? {} : { headers: { 'content-length': String(body.length) } }),
      },
      (response) => {
        const chunks: Buffer[] = [];
        response.on('data', (chunk: Buffer) => chunks.push(chunk));
        response.on('error', reject);
        response.on('end', () => {
          agent.destroy();
          const bytes = Buffer.concat(chunks);
          const text = bytes.toString('latin1', 0, 1000);
          resolve({ status: response.statusCode ?? 0, bytes, text });
        });
      },
    );
    outgoing.on('error', reject);
    outgoing.end(body);
  });

/** Downloads a backup, waiting for a leader if necessary. */
const downloadBackup = async (cluster: Cluster, at: number, query = ''): Promise<Buffer> => {
  const sent = await retryDuringElection(() =>
    send(cluster, at, 'GET', `/db/backup?timeout=60s${query}`),
  );
  assert.equal(sent.status, 200, sent.text);
  return sent.bytes;
};

/** A digest of the whole content of a database file. */
const digestOf = (t: TestContext, bytes: Buffer): string => {
  const path = join(temporaryDirectory(t), 'backup.sqlite');
  writeFileSync(path, bytes);
  const engine = openEngine(path, { readonly: true, busyTimeoutMs: 0 });
  try {
    assert.equal(engine.value('PRAGMA integrity_check'), 'ok');
    return hashContent(engine).digest;
  } finally {
    engine.close();
  }
};

const setUpCluster = async (
  t: TestContext,
  starting: Promise<Cluster>,
): Promise<{ cluster: Cluster; leader: number }> => {
  const cluster = await starting;
  t.after(() => cluster.remove());
  return { cluster, leader: (await cluster.waitForLeader()).at };
};

const countRows = async (cluster: Cluster, at: number, table: string): Promise<unknown> =>
  (
    await cluster.query(at, `SELECT count(*) FROM ${table}`, 'none').catch(() => undefined)
  )?.[0]?.[0];

test('Chinook loads through a follower during writes, and all nodes then back up the same content', async (t) => {
  // An election would leave the outcome of in-flight writes unknown.
  const { cluster, leader } = await setUpCluster(t, Cluster.startSteady());
  const [follower, other] = [(leader + 1) % 3, (leader + 2) % 3];
  await cluster.execute(leader, ['CREATE TABLE old(x)', 'INSERT INTO old VALUES (1)']);
  const bytes = chinookFile(t, 3000);
  const expected = digestOf(t, bytes);

  let writing = true;
  const failures: string[] = [];
  const written = { old: 0, refused: 0 };
  const writer = (async (): Promise<void> => {
    while (writing) {
      const body = '["INSERT INTO old VALUES (2)"]';
      const reply = await retryDuringElection(() =>
        cluster.request(other, '/db/execute', { body }),
      );
      if (reply.text.includes('no such table: old')) written.refused += 1;
      else if (reply.status === 200 && !reply.text.includes('"error"')) written.old += 1;
      else failures.push(reply.text);
    }
  })();
  await eventually('writes succeed', async () => written.old > 0);
  const loaded = await send(cluster, follower, 'POST', '/db/load', bytes);
  assert.equal(loaded.status, 200, loaded.bytes.toString());
  assert.equal(loaded.bytes.toString(), '{"results":[]}');
  await eventually('writes reach the new database', async () => written.refused > 0);
  writing = false;
  await writer;
  assert.deepEqual(failures, []);

  for (const at of [0, 1, 2]) {
    assert.equal(digestOf(t, await downloadBackup(cluster, at)), expected, `node ${at}`);
    const { data } = cluster.file.nodes[at] ?? { data: '' };
    await eventually(
      'the old database is gone',
      async () => readdirSync(join(data, 'db')).length === 2,
    );
  }
  await cluster.execute(follower, ["INSERT INTO Artist VALUES (9999, 'new')"]);
  for (const at of [0, 1, 2]) {
    await eventually(
      'the data is replicated',
      async () => (await countRows(cluster, at, 'Artist')) === 276,
    );
  }
  // Load a dump through another follower, adding to the existing data.
  const dump = await downloadBackup(cluster, other, '&fmt=sql&tables=Genre,Artist');
  await cluster.execute(leader, [
    'DROP TABLE ballast',
    'ALTER TABLE Genre RENAME TO g',
    'ALTER TABLE Artist RENAME TO a',
  ]);
  const dumpLoad = await send(cluster, other, 'POST', '/db/load', dump);
  assert.equal(dumpLoad.bytes.toString(), '{"results":[{"last_insert_id":25,"rows_affected":1}]}');
  const [[artists] = []] = await cluster.query(leader, 'SELECT count(*) FROM Artist');
  assert.equal(artists, 276);
});

test('a load survives the death of the leader and reaches a node that was down', async (t) => {
  const { cluster, leader } = await setUpCluster(t, Cluster.start(3, ['--no-restart']));
  const [follower, other] = [(leader + 1) % 3, (leader + 2) % 3];
  const { nodes } = cluster.file;
  const dead = nodes[leader];
  assert.ok(dead !== undefined);
  await cluster.execute(leader, ['CREATE TABLE old(x)']);
  const bytes = chinookFile(t, 8000);
  const expected = digestOf(t, bytes);
  const isLoadInProgress = (): boolean => {
    const { data } = nodes[other] ?? { data: '' };
    let database: Database.Database | undefined;
    try {
      const path = join(data, 'db', readFileSync(join(data, 'db', 'CURRENT'), 'utf8').trim());
      database = new Database(join(path, 'state.sqlite'), { readonly: true });
      return Number(database.prepare('SELECT count(*) FROM _stockade_load').pluck().get()) > 2;
    } catch {
      // A finished load removes this database.
      return false;
    } finally {
      database?.close();
    }
  };
  const startLoad = () => {
    const load = { isFinished: false, sent: send(cluster, follower, 'POST', '/db/load', bytes) };
    const markFinished = (): void => {
      load.isFinished = true;
    };
    load.sent.then(markFinished, markFinished);
    return load;
  };
  let loading = startLoad();
  await eventually('a load is in progress', async () => {
    if (isLoadInProgress()) return true;
    // The load finished before it was observed.
    if (loading.isFinished) loading = startLoad();
    return false;
  });
  await killPid(dead.pid, 'SIGKILL');
  const loaded = await loading.sent;
  assert.equal(loaded.status, 200, loaded.bytes.toString());
  for (const at of [follower, other]) {
    assert.equal(digestOf(t, await downloadBackup(cluster, at)), expected, `node ${at}`);
  }

  startNode(t, dead.config);
  await eventually(
    'the restarted node has the loaded data',
    async () => (await countRows(cluster, leader, 'ballast')) === 8000,
  );
  assert.equal(digestOf(t, await downloadBackup(cluster, leader)), expected);
});

test('/boot works on a single node, is made durable by a snapshot, and is refused in a cluster', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  const bytes = chinookFile(t, 10);
  assert.equal((await send(cluster, 0, 'POST', '/boot', Buffer.from('x'.repeat(100)))).status, 400);
  // The next file may be sent immediately after the response.
  const noDatabase = Buffer.from('SQLite format 2, which nobody reads');
  assert.equal((await send(cluster, 0, 'POST', '/db/load', noDatabase)).status, 400);
  const booted = await send(cluster, 0, 'POST', '/boot', bytes);
  assert.equal(booted.status, 200, booted.bytes.toString());
  assert.equal(booted.bytes.length, 0);
  assert.equal(await countRows(cluster, 0, 'Track'), 3503);
  assert.equal((await send(cluster, 0, 'POST', '/snapshot')).status, 200);
  assert.equal((await send(cluster, 0, 'POST', '/snapshot')).status, 204);
});

test('a dump loads with foreign keys enabled, and they are still enforced afterwards', async (t) => {
  const cluster = await Cluster.startWith('db:\n  foreignKeys: true\n');
  t.after(() => cluster.remove());
  await cluster.execute(0, [
    'CREATE TABLE parent(a PRIMARY KEY); CREATE TABLE child(a REFERENCES parent)',
    'INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1)',
  ]);
  const dump = await cluster.request(0, '/db/backup?fmt=sql');
  await cluster.execute(0, ['DROP TABLE child', 'DROP TABLE parent']);
  const headers = { 'content-type': 'text/plain' };
  const loaded = await cluster.request(1, '/db/load', { body: dump.text, headers });
  assert.doesNotMatch(loaded.text, /error/);
  assert.deepEqual(await cluster.query(2, 'SELECT a FROM child'), [[1]]);
  const orphan = await cluster.request(0, '/db/execute', {
    body: '["INSERT INTO child VALUES (2)"]',
  });
  assert.match(orphan.text, /FOREIGN KEY constraint failed/);
  // A migration rebuilds a table without BEGIN. Its DROP must not cascade.
  await cluster.execute(0, [
    'DROP TABLE child; CREATE TABLE child(a REFERENCES parent ON DELETE CASCADE)',
    'INSERT INTO child VALUES (1)',
  ]);
  const body = `PRAGMA foreign_keys=OFF; CREATE TABLE p(a PRIMARY KEY, b);
    INSERT INTO p(a) SELECT a FROM parent; DROP TABLE parent; ALTER TABLE p RENAME TO parent;
    PRAGMA foreign_keys=ON; INSERT INTO child VALUES (2)`;
  const migrated = await cluster.request(1, '/db/load', { body, headers });
  assert.match(migrated.text, /FOREIGN KEY constraint failed/);
  assert.deepEqual(await cluster.query(2, 'SELECT a, b FROM child JOIN parent USING (a)'), [
    [1, null],
  ]);
});

test('a dump of very many rows loads', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  const body = `BEGIN; CREATE TABLE s(a); ${'INSERT INTO s VALUES(1);'.repeat(70_000)} COMMIT`;
  const loaded = await cluster.request(0, '/db/load', {
    body,
    headers: { 'content-type': 'text/plain' },
  });
  assert.doesNotMatch(loaded.text, /error/);
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM s'), [[70_000]]);
});
