// Loads and backups with concurrent writes, leader changes and absent nodes. The tests share one
// cluster, and the last one kills its leader.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { after, before, type TestContext, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import Database from 'better-sqlite3';
import { hashContent } from '#db/reader/content-hash.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { childOf } from '#test/e2e/support/process-tree.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { retryDuringElection } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';
import { joins, tables, totalRows } from './chinook-queries.ts';

const script = join(import.meta.dirname, '../../data/chinook/Chinook_Sqlite.sql');

let cluster: Cluster;

before(async () => {
  // An election would leave the outcome of in-flight writes unknown.
  cluster = await Cluster.startSteady(['--no-restart']);
});
after(() => cluster.remove());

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

const countRows = async (cluster: Cluster, at: number, table: string): Promise<unknown> =>
  (
    await cluster.query(at, `SELECT count(*) FROM ${table}`, 'none').catch(() => undefined)
  )?.[0]?.[0];

test('15,607 rows in 11 tables: counts and ten joins are equal on all nodes and in SQLite', async () => {
  const args = ['restore', script, '--force', '--in-steps', '--data', cluster.directory];
  const { code, stderr } = await stockade(args);
  assert.equal(code, 0, stderr);
  using database = new DatabaseSync(':memory:');
  database.exec(readFileSync(script, 'utf8'));
  const [[applied] = []] = await cluster.query(0, 'SELECT count(*) FROM Track', 'strong');
  assert.ok(Number(applied) > 0);
  const totalSql = tables.map((name) => `(SELECT count(*) FROM ${name})`).join(' + ');
  for (let at = 0; at < 3; at++) {
    assert.deepEqual(await cluster.queryReplica(at, `SELECT ${totalSql}`), [[totalRows]]);
    for (const name of tables) {
      const sql = `SELECT count(*) FROM ${name}`;
      const expected = database.prepare(sql).all().map(Object.values);
      assert.deepEqual(await cluster.query(at, sql, 'none'), expected, name);
    }
    for (const sql of joins) {
      const path = `/db/query?level=none&q=${encodeURIComponent(sql)}`;
      const outcome = await retryDuringElection(() => cluster.request(at, path));
      const { results } = outcome.json as { results: { values: unknown[][] }[] };
      const [result] = results;
      const expected = database.prepare(sql).all().map(Object.values);
      assert.deepEqual(result?.values, expected, sql);
      assert.ok(expected.length > 0, sql);
    }
  }
});

test('Chinook loads through a follower during writes, and all nodes then back up the same content', async (t) => {
  const { at: leader } = await cluster.waitForLeader();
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
      await setTimeout(25);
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

test('a single node', async (t) => {
  const single = await Cluster.start(1);
  t.after(() => single.remove());

  await t.test(
    '/boot works on a single node, is made durable by a snapshot, and is refused in a cluster',
    async () => {
      const bytes = chinookFile(t, 10);
      assert.equal(
        (await send(single, 0, 'POST', '/boot', Buffer.from('x'.repeat(100)))).status,
        400,
      );
      // The next file may be sent immediately after the response.
      const noDatabase = Buffer.from('SQLite format 2, which nobody reads');
      assert.equal((await send(single, 0, 'POST', '/db/load', noDatabase)).status, 400);
      const booted = await send(single, 0, 'POST', '/boot', bytes);
      assert.equal(booted.status, 200, booted.bytes.toString());
      assert.equal(booted.bytes.length, 0);
      assert.equal(await countRows(single, 0, 'Track'), 3503);
      assert.equal((await send(single, 0, 'POST', '/snapshot')).status, 200);
      assert.equal((await send(single, 0, 'POST', '/snapshot')).status, 204);
      const { at: leader } = await cluster.waitForLeader();
      assert.match(
        (await send(cluster, leader, 'POST', '/boot', noDatabase)).text,
        /not single-node/,
      );
    },
  );

  await t.test('a dump of very many rows loads', async () => {
    const body = `BEGIN; CREATE TABLE s(a); ${'INSERT INTO s VALUES(1);'.repeat(70_000)} COMMIT`;
    const loaded = await single.request(0, '/db/load', {
      body,
      headers: { 'content-type': 'text/plain' },
    });
    assert.doesNotMatch(loaded.text, /error/);
    assert.deepEqual(await single.query(0, 'SELECT count(*) FROM s'), [[70_000]]);
  });
});

/** Whether the node with this data directory has stored some chunks of a load. */
const isLoadInProgress = (data: string): boolean => {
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

test('a load survives kills of the leader, a follower and the writer, and reaches every node', async (t) => {
  const { at: leader } = await cluster.waitForLeader();
  const [follower, other] = [(leader + 1) % 3, (leader + 2) % 3];
  const nodeAt = (at: number) => cluster.file.nodes[at] ?? assert.fail();
  await cluster.execute(leader, ['CREATE TABLE old(x)']);
  const startLoad = (bytes: Buffer) => {
    const load = { isFinished: false, sent: send(cluster, follower, 'POST', '/db/load', bytes) };
    const markFinished = (): void => {
      load.isFinished = true;
    };
    load.sent.then(markFinished, markFinished);
    return load;
  };
  /** Loads a file with this many extra rows. `restart` runs after the survivors are checked. */
  const loadWhileKilling = async (pid: number, rows: number, restart?: () => void) => {
    const bytes = chinookFile(t, rows);
    const expected = digestOf(t, bytes);
    await cluster.queryReplica(other, 'SELECT 1');
    assert.equal(isLoadInProgress(nodeAt(other).data), false);
    let loading = startLoad(bytes);
    await eventually('a load is in progress', async () => {
      if (isLoadInProgress(nodeAt(other).data)) return true;
      // The load finished before it was observed.
      if (loading.isFinished) loading = startLoad(bytes);
      return false;
    });
    await killPid(pid, 'SIGKILL');
    const loaded = await loading.sent;
    assert.equal(loaded.status, 200, loaded.bytes.toString());
    for (const at of [follower, other]) {
      assert.equal(digestOf(t, await downloadBackup(cluster, at)), expected, `node ${at}`);
    }
    restart?.();
    await eventually(
      'the first leader has the loaded data',
      async () => (await countRows(cluster, leader, 'ballast')) === rows,
    );
    assert.equal(digestOf(t, await downloadBackup(cluster, leader)), expected);
  };

  let { pid } = nodeAt(leader);
  const restart = (): void => {
    pid = startNode(t, nodeAt(leader).config).pid ?? assert.fail();
  };
  await loadWhileKilling(pid, 8000, restart);
  // That node has come back as a follower.
  await loadWhileKilling(pid, 8001, restart);
  const { at } = await cluster.waitForLeader();
  const writer = childOf(at === leader ? pid : nodeAt(at).pid, 'stockade-writer');
  await loadWhileKilling(writer ?? assert.fail(), 8002);
});
