// Helpers for backup tests.
import assert from 'node:assert/strict';
import type Database from 'better-sqlite3';
import type { WriterOptions } from '#db/writer/open-writer.ts';
import type { Writer } from '#db/writer/writer.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { encodeConfiguration } from '#protocol/configuration-codec.ts';
import { noClusterRecord } from '#protocol/member.ts';
import { inspectDatabase } from '#test/db/writer/counted-log.ts';
import { type CleanupScope, executeJson, type TestStatement, writerIn } from '../support.ts';

/** A store id that no backup may hold. */
export const secretStoreId = 'store-id-that-stays-here';

const allObjectKinds: readonly TestStatement[] = [
  'CREATE TABLE "zebra ""quoted"""(id INTEGER PRIMARY KEY AUTOINCREMENT, v)',
  'CREATE TABLE a(x TEXT, y REAL, z BLOB, n)',
  'CREATE TABLE pairs(k TEXT PRIMARY KEY, v) WITHOUT ROWID',
  'CREATE TABLE made(a, b GENERATED ALWAYS AS (a * 2) STORED, c AS (a + 1), d)',
  'CREATE TABLE child(p REFERENCES later(id))',
  'CREATE TABLE later(id INTEGER PRIMARY KEY)',
  'CREATE INDEX a_x ON a(x)',
  'CREATE VIEW seen AS SELECT v FROM "zebra ""quoted"""',
  'CREATE TRIGGER logged AFTER INSERT ON a BEGIN INSERT INTO pairs VALUES(new.x, new.rowid); END',
  "CREATE VIRTUAL TABLE docs USING fts5(title, body, prefix='2 3')",
  "CREATE VIRTUAL TABLE found USING fts5(x, content='a')",
  'CREATE VIRTUAL TABLE boxes USING rtree(id, x0, x1, +label)',
  'INSERT INTO "zebra ""quoted""" VALUES(5, \'five\'), (9, \'nine\')',
  'DELETE FROM "zebra ""quoted""" WHERE id = 9',
  [
    'INSERT INTO a VALUES(?, ?, ?, ?), (?, ?, ?, ?), (?, ?, ?, ?)',
    'it\'s; -- \n\t"quoted"',
    0.1,
    Buffer.from([0, 255, 10]),
    -9_223_372_036_854_775_808n,
    'nul \0 within',
    1e300,
    Buffer.alloc(0),
    9_007_199_254_740_993n,
    '\u{1F980} \uFEFF é',
    Number.POSITIVE_INFINITY,
    Buffer.alloc(200_000, 7),
    null,
  ],
  ['INSERT INTO a(x, y, n) VALUES(?, ?, ?)', '', -0.0, 12_345_678_912_345.0],
  ['INSERT INTO a(x, y, n) VALUES(?, ?, ?)', 'lowest', Number.NEGATIVE_INFINITY, 1 / 3],
  ['INSERT INTO a(x, y, n) VALUES(?, ?, ?)', 'tiny', 5e-324, 1e21],
  'INSERT INTO made(a, d) VALUES(21, 4), (NULL, 1)',
  'INSERT INTO child VALUES(1)',
  'INSERT INTO later VALUES(1)',
  "INSERT INTO docs(rowid, title, body) VALUES(7, 'one', 'words in a body'), (3, 'two', 'more')",
  "INSERT INTO docs(docs, rank) VALUES('automerge', 7)",
  "INSERT INTO found(found) VALUES('rebuild')",
  "INSERT INTO boxes VALUES(4, 0.1, 2.5, 'label'), (2, -1, 1, NULL)",
];

/** A writer with every kind of object, unless given other statements, and member details. */
export const writerWithEverything = (
  t: CleanupScope,
  directory: string,
  options: Partial<WriterOptions> = {},
  statements = allObjectKinds,
): Writer => {
  const writer = writerIn(t, directory, options);
  const member = { name: 'a', storeId: secretStoreId, keyPin: 'k', peerAddress: 'p', apiUrl: 'u' };
  writer.apply([
    {
      index: 1,
      term: 1,
      kind: 'configuration',
      data: encodeConfiguration({
        voters: ['a'],
        votersOutgoing: [],
        learners: [],
        learnersNext: [],
        autoLeave: false,
        context: encodeClusterRecord({ ...noClusterRecord, members: [member] }),
      }),
      render: 0,
    },
  ]);
  for (const statement of statements) {
    assert.doesNotMatch(executeJson(writer, [statement]), /error/, String(statement));
  }
  executeJson(writer, ['ANALYZE']);
  return writer;
};

/** Backups omit the statistics of internal tables. */
const isInternalRow = (row: unknown): boolean =>
  Array.isArray(row) && String(row[0]).startsWith('_stockade_');

const valuesIn = (database: Database.Database, table: string): readonly unknown[] =>
  database
    .prepare(`SELECT * FROM "${table.replaceAll('"', '""')}" ORDER BY 1`)
    .safeIntegers()
    .raw()
    .all()
    .filter((row) => !isInternalRow(row));

const userTablesSql = `SELECT name FROM pragma_table_list WHERE schema = 'main'
  AND type IN ('table', 'virtual') AND name NOT LIKE '\\_stockade\\_%' ESCAPE '\\'
  AND name <> 'sqlite_schema' ORDER BY name`;
const userObjectsSql = `SELECT type, name, tbl_name, sql FROM sqlite_schema
  WHERE name NOT LIKE '%\\_stockade\\_%' ESCAPE '\\' ORDER BY type, name`;

const contentOf = (database: Database.Database): unknown => ({
  objects: database.prepare(userObjectsSql).all(),
  rows: database
    .prepare(userTablesSql)
    .pluck()
    .all()
    .map((name) => [name, valuesIn(database, String(name))]),
  words: database.prepare("SELECT rowid FROM docs WHERE docs MATCH 'body'").all(),
  found: database.prepare("SELECT rowid FROM found WHERE found MATCH 'lowest'").all(),
  settings: database.prepare('SELECT k, v FROM docs_config ORDER BY k').all(),
});

/** Asserts that the other database is intact, has the same content, and has no internal tables. */
export const assertSameContent = (directory: string, other: Database.Database): void => {
  const origin = inspectDatabase(directory);
  assert.equal(other.pragma('integrity_check', { simple: true }), 'ok');
  assert.deepEqual(contentOf(other), contentOf(origin));
  const internalObjectsSql = "SELECT name FROM sqlite_schema WHERE name LIKE '%stockade%'";
  assert.deepEqual(other.prepare(internalObjectsSql).all(), []);
  origin.close();
};
