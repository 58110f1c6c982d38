// Loading a SQL dump into an empty database reproduces the content, including full-text indexes.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import { CodedError } from '#base/errors.ts';
import { createDump, type SqlDump } from '#db/backup/create-dump.ts';
import { dumpSql } from '#db/backup/dump-sql.ts';
import { splitScript } from '#db/sql/split-sql.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { fileOf } from '#test/db/load/support.ts';
import { effects, execute, executeJson, temporaryDirectory, writerIn } from '#test/db/support.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { assertSameContent, secretStoreId, writerWithEverything } from './support.ts';

const textOf = (dump: SqlDump): string => {
  const chunks = [...dump.chunks];
  dump.close();
  return Buffer.concat(chunks).toString('utf8');
};

const dumpText = async (directory: string, only: readonly string[] = []): Promise<string> =>
  textOf(await createDump({ dataDirectory: directory, ...effects }, only));

const loadDump = (t: TestContext, text: string): Database.Database => {
  const database = new Database(':memory:');
  t.after(() => database.close());
  database.exec(text);
  return database;
};

test('a dump of every kind of object loads into plain SQLite with the same content', async (t) => {
  const directory = temporaryDirectory(t);
  writerWithEverything(t, directory);
  const text = await dumpText(directory);
  assert.deepEqual(readdirSync(join(directory, 'backups')), []);
  assert.equal(text.includes('stockade'), false);
  assert.equal(text.includes(secretStoreId), false);
  assertSameContent(directory, loadDump(t, text));
});

test('a dump keeps rowids, and a whole one also user_version and application_id', async (t) => {
  const directory = temporaryDirectory(t);
  const tables = ['plain', 'keyed', 'descending', 'shadowed', 'moved'];
  executeJson(writerIn(t, directory), [
    `CREATE TABLE plain(a, b AS (a + 1)); CREATE TABLE keyed(a TEXT PRIMARY KEY);
    CREATE TABLE descending(a INTEGER PRIMARY KEY DESC); CREATE TABLE shadowed(a, rowid);
    CREATE TABLE moved(a UNIQUE); PRAGMA user_version = 7; PRAGMA application_id = -5`,
    ...tables.map((name) => `INSERT INTO ${name}(a) VALUES (9), (8), (7)`),
    ...tables.slice(0, -1).map((name) => `DELETE FROM ${name} WHERE a = 8`),
  ]);
  const loaded = loadDump(t, await dumpText(directory));
  for (const name of tables) {
    const rows = loaded.prepare(`SELECT oid || ':' || a FROM ${name} ORDER BY oid`).pluck().all();
    assert.equal(rows.join(), name === 'moved' ? '1:9,2:8,3:7' : '1:9,3:7', name);
  }
  assert.equal(loaded.pragma('user_version', { simple: true }), 7);
  assert.equal(loaded.pragma('application_id', { simple: true }), -5);
  const partial = await dumpText(directory, ['plain']);
  assert.doesNotMatch(partial, /user_version|application_id/);
  assert.deepEqual(loadDump(t, partial).prepare('SELECT oid FROM plain').pluck().all(), [1, 3]);
});

test("a dump has rqlite's order: tables and rows by name, then other objects in creation order", async (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, [
    'CREATE TABLE b(id INTEGER PRIMARY KEY AUTOINCREMENT, x)',
    'CREATE VIEW v AS SELECT 1',
    'CREATE INDEX i ON b(x)',
    'CREATE TABLE a(x TEXT)',
    "INSERT INTO b(x) VALUES(1.0), (x'00ff')",
    "INSERT INTO a VALUES('it''s')",
  ]);
  assert.equal(
    await dumpText(directory),
    `PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE a(x TEXT);
INSERT INTO "a" VALUES('it''s');
CREATE TABLE b(id INTEGER PRIMARY KEY AUTOINCREMENT, x);
INSERT INTO "b" VALUES(1,1.0);
INSERT INTO "b" VALUES(2,X'00FF');
DELETE FROM "sqlite_sequence";
INSERT INTO "sqlite_sequence" VALUES('b',2);
CREATE VIEW v AS SELECT 1;
CREATE INDEX i ON b(x);
COMMIT;
`,
  );
  assert.equal(
    await dumpText(directory, ['A']),
    `PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE a(x TEXT);
INSERT INTO "a" VALUES('it''s');
COMMIT;
`,
  );
});

test('a dump is consistent, has bounded chunks and blocks no checkpoint', async (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(a)']);
  executeJson(writer, ['INSERT INTO t VALUES(zeroblob(3000000)), (1)']);
  const dump = await createDump({ dataDirectory: directory, ...effects }, []);
  executeJson(writer, ['DELETE FROM t']);
  const database = new Database(join(directory, 'db', '00000001', 'state.sqlite'));
  const [checkpoint] = database.pragma('wal_checkpoint(RESTART)') as { busy: number }[];
  assert.equal(checkpoint?.busy, 0, 'no reader holds the write-ahead log');
  database.close();
  const chunks = [...dump.chunks];
  dump.close();
  assert.ok(chunks.length > 10 && chunks.every(({ length }) => length < 500_000));
  const copy = loadDump(t, Buffer.concat(chunks).toString());
  assert.deepEqual(copy.prepare('SELECT length(a) FROM t').pluck().all(), [3_000_000, 1]);
});

test('a contentless full-text index fails the dump before its first byte', async (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(a)', "CREATE VIRTUAL TABLE f USING fts5(x, content='')"]);
  execute(writer, ["INSERT INTO f(rowid, x) VALUES(1, 'gone')"]);
  await assert.rejects(
    createDump({ dataDirectory: directory, ...effects }, []),
    (error) => error instanceof CodedError && /f is contentless/.test(error.message),
  );
  assert.deepEqual(readdirSync(join(directory, 'backups')), []);
  assert.match(await dumpText(directory, ['t']), /CREATE TABLE t/);
});

test('invalid UTF-8 keeps its bytes, so distinct keys stay distinct', async (t) => {
  const directory = temporaryDirectory(t);
  const rows =
    "('first', 1), (CAST(x'ff' AS TEXT), x'ff'), ('\ufffd', 2.5), (CAST(x'fe' AS TEXT), 'b')";
  const tables = ['a', 'w', 'f'];
  const writer = writerIn(t, directory);
  executeJson(writer, [
    'CREATE TABLE a(x TEXT UNIQUE ON CONFLICT REPLACE, y)',
    'CREATE INDEX j ON a(CAST(x AS BLOB), CAST(y AS BLOB))',
    'CREATE TABLE w(x TEXT PRIMARY KEY, y) WITHOUT ROWID',
    'CREATE VIRTUAL TABLE f USING fts5(x, y)',
  ]);
  executeJson(
    writer,
    tables.map((table) => `INSERT INTO ${table} VALUES ${rows}`),
  );
  const copy = loadDump(t, await dumpText(directory));
  for (const table of tables) {
    const select = `SELECT hex(x) || ' ' || typeof(x) || ' ' || quote(y) FROM ${table} ORDER BY 1`;
    assert.deepEqual(copy.prepare(select).pluck().all(), [
      '6669727374 text 1',
      'EFBFBD text 2.5',
      "FE text 'b'",
      "FF text X'FF'",
    ]);
  }
});

const dumpOfFile = (path: string): string => {
  using engine = openEngine(path, { readonly: true });
  return [...dumpSql(engine, [])].join('');
};

const runSqlite3 = (input: string): string => execFileSync('sqlite3', { input, encoding: 'utf8' });

test(
  'carriage returns in values survive a dump that is piped into sqlite3',
  requires('sqlite3'),
  (t) => {
    const values = ["it's\r\nb", '\r\r\n\n\r', 'a\rb', 'C:\\reports\r\n', '\\\r\nr', '\0\r\n'];
    const path = fileOf(t, (database) => {
      database.exec('CREATE TABLE t(a)');
      for (const value of values) database.prepare('INSERT INTO t VALUES(?)').run(value);
    });
    assert.equal(
      runSqlite3(`${dumpOfFile(path)}SELECT typeof(a), lower(hex(a)) FROM t;`),
      values.map((value) => `text|${Buffer.from(value).toString('hex')}\n`).join(''),
    );
  },
);

test('no part of a schema becomes a dot command in a dump', requires('sqlite3'), (t) => {
  const endings = [
    '1 /* open',
    '1 -- comment',
    "1 --\0\n'",
    '\n GO -- comment\n.print injected\nFROM go',
    '4\n/\n.5',
  ];
  for (const ending of endings) {
    const path = fileOf(t, (database) => {
      database.exec(`CREATE TABLE go(print); CREATE VIEW a AS SELECT 1;
        CREATE VIEW b AS SELECT '*/;\n.print injected\n'; PRAGMA writable_schema = ON`);
      database
        .prepare("UPDATE sqlite_schema SET sql = ? WHERE name = 'a'")
        .run(`CREATE VIEW a AS SELECT ${ending}`);
    });
    const dump = dumpOfFile(path);
    assert.equal(runSqlite3(`${dump}SELECT name FROM sqlite_schema;`), 'go\na\nb\n', ending);
    // Stockade's shell finds the same statements.
    const keywords = splitScript(dump).map(({ text }) => text.split(' ')[0]);
    assert.deepEqual(keywords, ['PRAGMA', 'BEGIN', 'CREATE', 'CREATE', 'CREATE', 'COMMIT'], ending);
  }
});
