// SQL that applications and migration tools send, on three nodes that enforce foreign keys, as a
// user with only `query`, `execute` and `vacuum`. The last test compares the resulting replicas.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { after, before, test } from 'node:test';
import { addUsers, contentHashes, login } from '#test/e2e/support/writes.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { RunningCommand } from '#test/harness/command.ts';
import { retryUntilReady } from '#test/harness/retry.ts';

let cluster: Cluster;

const post = (path: string, statements: readonly unknown[]) =>
  retryUntilReady(() =>
    cluster.request(1, path, { body: JSON.stringify(statements), user: login('app') }),
  );

const execute = async (statements: readonly unknown[], parameters = ''): Promise<void> => {
  const { status, text } = await post(`/db/execute${parameters}`, statements);
  assert.equal(status, 200, text);
  assert.doesNotMatch(text, /"error"/);
};

/** The first column of a query's rows. */
const column = async (sql: string): Promise<readonly unknown[]> => {
  const { text } = await post('/db/query?level=strong', [sql]);
  assert.doesNotMatch(text, /"error"/);
  const { results } = JSON.parse(text) as { results: { values?: unknown[][] }[] };
  return (results[0]?.values ?? []).map(([value]) => value);
};

before(async () => {
  cluster = await Cluster.startWith('db: { foreignKeys: true }\n');
  await addUsers(cluster, [{ username: 'app', perms: ['query', 'execute', 'vacuum'] }]);
});
after(() => cluster.remove());

test('a file with FTS4 and with double-quoted strings in its schema loads and works', async () => {
  const path = join(cluster.directory, '..', 'old.sqlite');
  const file = new DatabaseSync(path, { enableDoubleQuotedStringLiterals: true });
  file.exec(`CREATE VIRTUAL TABLE note_search USING fts4(body);
    INSERT INTO note_search VALUES('red kite');
    CREATE TABLE job(id INTEGER PRIMARY KEY, state TEXT CHECK (state <> "lost"));
    CREATE TABLE trail(what TEXT);
    INSERT INTO job VALUES(1, 'open');
    CREATE TRIGGER job_added AFTER INSERT ON job BEGIN INSERT INTO trail VALUES("added"); END;
    CREATE VIEW open_job AS SELECT id FROM job WHERE state = "open"`);
  file.close();
  const upload = {
    headers: { 'content-type': 'application/octet-stream' },
    body: readFileSync(path),
  };
  const loaded = await retryUntilReady(() => cluster.request(0, '/db/load', upload));
  assert.equal(loaded.status, 200, loaded.text);
  await execute([
    "INSERT INTO job VALUES(2, 'open')",
    'INSERT INTO note_search VALUES("box kite")',
  ]);
  assert.deepEqual(await column("SELECT body FROM note_search WHERE note_search MATCH 'kite'"), [
    'red kite',
    'box kite',
  ]);
  assert.deepEqual(await column('SELECT id FROM open_job'), [1, 2]);
  assert.deepEqual(await column('SELECT what FROM trail'), ['added']);
});

test('user_version is set in the transaction of a migration', async () => {
  await execute(['CREATE TABLE versioned(a)', 'PRAGMA user_version = 7'], '?transaction');
  await post('/db/execute?transaction', ['PRAGMA user_version = 8', 'CREATE TABLE versioned(a)']);
  assert.deepEqual(await column('PRAGMA user_version'), [7]);
});

test('a table rebuilt with foreign_keys=OFF keeps its children', async () => {
  await execute([
    "CREATE TABLE owner(id INTEGER PRIMARY KEY, name TEXT); INSERT INTO owner VALUES(1, 'a')",
    'CREATE TABLE pet(id INTEGER PRIMARY KEY, owner INTEGER REFERENCES owner(id) ON DELETE CASCADE)',
    'INSERT INTO pet VALUES(1, 1), (2, 1)',
  ]);
  await execute([
    'PRAGMA foreign_keys=OFF;',
    'CREATE TABLE owner_new(id INTEGER PRIMARY KEY, name TEXT NOT NULL);',
    'INSERT INTO owner_new SELECT * FROM owner;',
    'DROP TABLE owner;',
    'ALTER TABLE owner_new RENAME TO owner;',
    'PRAGMA foreign_keys=ON;',
  ]);
  assert.deepEqual(await column('SELECT id FROM pet'), [1, 2]);
  assert.match(
    (await post('/db/execute', ['PRAGMA foreign_keys=OFF'])).text,
    /in one request.*statement_refused/,
  );
  assert.match((await post('/db/execute', ['INSERT INTO pet VALUES(3, 9)'])).text, /FOREIGN KEY/);
});

test('one text may hold a whole transaction', async () => {
  await execute(['BEGIN; CREATE TABLE t(a); INSERT INTO t VALUES(1); COMMIT;']);
  assert.match(
    (await post('/db/execute', ['BEGIN; INSERT INTO t VALUES(2); nonsense; COMMIT'])).text,
    /syntax error/,
  );
  assert.deepEqual(await column('SELECT a FROM t'), [1]);
});

test('ROLLBACK TO undoes only what followed its savepoint', async () => {
  await execute(['CREATE TABLE saved(a)']);
  await execute([
    'BEGIN',
    'INSERT INTO saved VALUES(1)',
    'SAVEPOINT s',
    'INSERT INTO saved VALUES(2)',
    'ROLLBACK TO s',
    'COMMIT',
  ]);
  assert.deepEqual(await column('SELECT a FROM saved'), [1]);
});

test('a migration may tune its connection and end with foreign_key_check', async () => {
  await execute([
    `PRAGMA journal_mode=WAL; PRAGMA synchronous=OFF; CREATE TABLE checked AS SELECT 1 AS a;
      ANALYZE; PRAGMA optimize; PRAGMA integrity_check; PRAGMA foreign_key_check;`,
  ]);
  assert.deepEqual(await column('SELECT a FROM checked'), [1]);
  assert.deepEqual(await column('PRAGMA journal_mode=DELETE'), ['wal']);
});

test('a TEMP table lasts for its request', async () => {
  await execute([
    'CREATE TABLE stock(id INTEGER PRIMARY KEY, n); INSERT INTO stock VALUES(1, 0), (2, 4)',
  ]);
  const pick = 'CREATE TEMPORARY TABLE picked AS SELECT id FROM stock WHERE n = 0';
  await execute([pick, 'SELECT count(*) FROM picked']);
  await execute(
    [pick, 'DELETE FROM stock WHERE id IN (SELECT id FROM picked)', 'DROP TABLE picked'],
    '?transaction',
  );
  assert.deepEqual(await column('SELECT id FROM stock'), [2]);
});

test('an index may use date()', async () => {
  await execute(["CREATE TABLE visit(at TEXT); INSERT INTO visit VALUES('2026-03-01 10:00:00')"]);
  await execute([
    'CREATE INDEX visit_day ON visit(date(at))',
    "INSERT INTO visit VALUES(date('now'))",
  ]);
  const bulk = Array.from({ length: 16 }, () => ['INSERT INTO visit VALUES(?)', 'now']);
  assert.match((await post('/db/execute', bulk)).text, /non-deterministic use of date/);
  assert.deepEqual(await column('SELECT count(*) FROM visit'), [2]);
  assert.deepEqual(
    await column("SELECT rowid FROM visit INDEXED BY visit_day WHERE date(at) = '2026-03-01'"),
    [1],
  );
});

test('a recursive CTE deletes a subtree', async () => {
  await execute([
    'CREATE TABLE directory(id INTEGER PRIMARY KEY, parent INTEGER)',
    'INSERT INTO directory VALUES(1, NULL), (2, 1), (3, 2), (4, 2), (5, NULL)',
  ]);
  await execute([
    `WITH RECURSIVE below(id) AS (
      SELECT 1 UNION SELECT directory.id FROM directory JOIN below ON directory.parent = below.id)
    DELETE FROM directory WHERE id IN below`,
  ]);
  assert.deepEqual(await column('SELECT id FROM directory'), [5]);
});

test('100,000 rows are indexed, and VACUUM returns their space after a DELETE', async () => {
  await execute([
    'CREATE TABLE reading(id INTEGER PRIMARY KEY, at INTEGER)',
    `WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT 100000)
      INSERT INTO reading SELECT x, random() FROM c`,
  ]);
  await execute(['CREATE INDEX reading_at ON reading(at)']);
  assert.deepEqual(await column('SELECT count(at) FROM reading INDEXED BY reading_at'), [100_000]);
  await execute(['DELETE FROM reading WHERE id > 100']);
  const [pages] = await column('PRAGMA page_count');
  await execute(['VACUUM']);
  assert.ok(Number((await column('PRAGMA page_count'))[0]) < Number(pages) / 4);
});

test('a column is redefined through sqlite_schema', async () => {
  await execute(['CREATE TABLE event(content bytea)']);
  const edit = [
    "UPDATE sqlite_master SET sql = ? WHERE tbl_name = 'event'",
    'CREATE TABLE event(content TEXT)',
  ];
  await execute(['PRAGMA writable_schema=ON', edit, 'PRAGMA writable_schema=OFF'], '?transaction');
  await execute(['INSERT INTO event VALUES(1)']);
  assert.deepEqual(await column('SELECT content FROM event'), ['1']);
});

test('the replicas match, including after a restart and on a node that joins later', async (t) => {
  const digests = [...(await contentHashes(cluster, 3))];
  await cluster.stop();
  cluster = await Cluster.resume(cluster.directory, cluster.portBase, 3);
  digests.push(...(await contentHashes(cluster, 3)));

  const start = (...args: readonly string[]): RunningCommand => {
    const command = new RunningCommand(args);
    t.after(() => command.stop());
    return command;
  };
  const { directory, portBase, file } = cluster;
  const admit = start(
    'admit',
    'n4',
    '--data',
    join(directory, 'n1'),
    '--authority',
    file.authority,
  );
  const [, token = ''] = await admit.waitForOutput(/^stockade join (STK1-\S+)\n/m);
  const ports = [`--http-port=${portBase + 30}`, `--peer-port=${portBase + 31}`];
  const joining = start('join', token, '--data', join(directory, '..', 'n4'), ...ports);
  await joining.waitForOutput(/is a member/);
  digests.push(...(await contentHashes(cluster, 4)));
  assert.equal(new Set(digests).size, 1);
  assert.deepEqual(await cluster.query(3, 'PRAGMA user_version', 'none'), [[7]]);
  assert.deepEqual(await cluster.query(3, 'PRAGMA integrity_check', 'none'), [['ok']]);
});
