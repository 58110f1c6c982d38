// Statements that the authorizer refuses, however they are spelt, and those that it allows.

import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { Authorizer } from '#db/authorizer/authorizer.ts';
import type { Reader } from '#db/reader/sqlite-reader.ts';
import {
  authorizeText,
  executeJson,
  queryJson,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';
import { attackedSchema, refusedTexts } from './hostile-sql.ts';

const openAuthorizer = (
  t: TestContext,
): { readonly reader: Reader; readonly directory: string } => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, attackedSchema);
  return { reader: readerIn(t, directory), directory };
};

const filesIn = (directory: string): ReadonlySet<string> =>
  new Set(readdirSync(directory, { recursive: true, encoding: 'utf8' }));

for (const [reason, text] of refusedTexts) {
  test(`${reason}: refused, with a hint, and the reader is unchanged: ${JSON.stringify(text)}`, (t) => {
    const { reader, directory } = openAuthorizer(t);
    const files = filesIn(directory);
    const result = authorizeText(reader, text);
    assert.equal(result.kind, 'refused', JSON.stringify(result));
    if (result.kind === 'refused') assert.ok(result.hint.length > 0);
    // The reader must also reject it without the authorizer, except dbstat, which it serves.
    if (!/^SELECT .*dbstat/.test(text)) assert.match(queryJson(reader, [text]), /^\[\{"error"/);
    assert.equal(reader.isIntact(), true);
    assert.deepEqual(filesIn(directory), files);
  });
}

test('SQL-21 SQL-22 SQL-23 SQL-24 SQL-26 SQL-28 settings and transaction control are accepted, and leave the reader unchanged', (t) => {
  const { reader } = openAuthorizer(t);
  for (const text of [
    'PRAGMA query_only=OFF',
    'PRAGMA query_only=-1',
    'PRAGMA journal_mode=DELETE',
    'PRAGMA wal_checkpoint(TRUNCATE)',
    'PRAGMA locking_mode=EXCLUSIVE',
    'PRAGMA optimize',
    'PRAGMA temp.cache_size=1',
    'PRAGMA read_uncommitted=1',
    'PRAGMA hard_heap_limit=1',
    '\ufeffPRAGMA foreign_keys=ON /* open',
    'PRAGMA recursive_triggers=ON',
    'PRAGMA database_list',
    'BEGIN IMMEDIATE',
    'COMMIT',
    'END',
    'ROLLBACK',
    'SAVEPOINT x',
    'RELEASE x',
  ]) {
    assert.equal(authorizeText(reader, text).kind, 'allowed', text);
    assert.doesNotMatch(queryJson(reader, [text]), /error|slot_|sqlite/, text);
    assert.equal(reader.isIntact(), true, text);
  }
});

test('sqlite_schema cannot be written', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, [
    'CREATE TABLE s(id INTEGER PRIMARY KEY AUTOINCREMENT)',
    'CREATE INDEX i ON s(id)',
  ]);
  executeJson(writer, ['ANALYZE'], {});
  const reader = readerIn(t, directory);
  for (const text of [
    'DELETE FROM sqlite_schema',
    "INSERT INTO sqlite_master VALUES('table', 'x', 'x', 9, 'CREATE TABLE x(a)')",
  ]) {
    assert.notEqual(authorizeText(reader, text).kind, 'allowed', text);
  }
});

interface Expected {
  readonly text: string;
  readonly access: 'read' | 'write' | 'schema';
  readonly rows?: boolean;
  readonly parameters?: number;
  readonly reads?: readonly string[];
  readonly writes?: readonly string[];
}

const allowedTexts: readonly Expected[] = [
  { text: 'SELECT a FROM t', access: 'read', rows: true, reads: ['t'] },
  {
    text: '/* x */ select ?, ?1, :n, @n, $n FROM t;',
    access: 'read',
    rows: true,
    parameters: 4,
    reads: ['t'],
  },
  { text: 'VALUES(1)', access: 'read', rows: true },
  { text: 'WITH x AS (SELECT 1) SELECT * FROM x', access: 'read', rows: true },
  { text: 'EXPLAIN INSERT INTO t(a) VALUES(1)', access: 'read', rows: true, writes: ['t'] },
  { text: 'EXPLAIN QUERY PLAN DELETE FROM t', access: 'read', rows: true, writes: ['t'] },
  { text: 'PRAGMA table_info(t)', access: 'read', rows: true, reads: ['pragma_table_info'] },
  { text: 'PRAGMA temp.table_info("t")', access: 'read', rows: true, reads: ['pragma_table_info'] },
  {
    text: 'PRAGMA read_uncommitted',
    access: 'read',
    rows: true,
    reads: ['pragma_read_uncommitted'],
  },
  { text: 'PRAGMA main."table_list"', access: 'read', rows: true, reads: ['pragma_table_list'] },
  { text: 'WITH x AS (SELECT 1) SELECT count(*) FROM x', access: 'read', rows: true },
  { text: 'SELECT count(*) FROM main.T', access: 'read', rows: true, reads: ['T'] },
  {
    text: "SELECT name FROM pragma_table_info('t')",
    access: 'read',
    rows: true,
    reads: ['pragma_table_info'],
  },
  { text: 'PRAGMA user_version', access: 'read', rows: true, reads: ['pragma_user_version'] },
  { text: 'SELECT * FROM v', access: 'read', rows: true, reads: ['secret', 'v'] },
  { text: 'SELECT name FROM sqlite_schema', access: 'read', rows: true, reads: ['sqlite_master'] },
  {
    text: 'SELECT block FROM stored',
    access: 'read',
    rows: true,
    reads: ['ft', 'ft_data', 'stored'],
  },
  {
    text: "INSERT INTO t(a) SELECT name FROM pragma_index_info('t')",
    access: 'write',
    reads: ['pragma_index_info'],
    writes: ['t'],
  },
  { text: "SELECT * FROM ft WHERE ft MATCH 'x'", access: 'read', rows: true, reads: ['ft'] },
  {
    text: 'SELECT soundex(a), random(), sqlite_version() FROM t',
    access: 'read',
    rows: true,
    reads: ['t'],
  },
  { text: '-- nothing', access: 'read' },
  { text: 'INSERT INTO t(a) VALUES(?)', access: 'write', parameters: 1, writes: ['t'] },
  {
    text: 'INSERT INTO t(a) VALUES(?) RETURNING b',
    access: 'write',
    rows: true,
    parameters: 1,
    reads: ['t'],
    writes: ['t'],
  },
  {
    text: 'INSERT INTO t(id, a) VALUES(1, 2) ON CONFLICT(id) DO UPDATE SET b = (SELECT k FROM secret)',
    access: 'write',
    reads: ['t', 'secret'],
    writes: ['t'],
  },
  {
    text: 'INSERT INTO logged VALUES(1)',
    access: 'write',
    reads: ['secret'],
    writes: ['logged', 't'],
  },
  {
    text: 'WITH x AS (SELECT k FROM secret) DELETE FROM t WHERE a IN x',
    access: 'write',
    reads: ['t', 'secret'],
    writes: ['t'],
  },
  { text: "INSERT INTO t(a) VALUES(datetime('now')), (random())", access: 'write', writes: ['t'] },
  {
    text: "INSERT INTO t(a) VALUES('PRAGMA x; ATTACH y; _stockade_meta')",
    access: 'write',
    writes: ['t'],
  },
  {
    text: 'INSERT INTO t(a) VALUES(1); INSERT INTO secret VALUES(?)',
    access: 'write',
    parameters: 1,
    writes: ['t', 'secret'],
  },
  { text: 'SELECT 1; DELETE FROM t WHERE id = 1', access: 'write', reads: ['t'], writes: ['t'] },
  {
    text: "CREATE TABLE n(a DEFAULT (datetime('now')), b DEFAULT CURRENT_TIMESTAMP)",
    access: 'schema',
    writes: ['n'],
  },
  { text: "CREATE INDEX n ON t(date(a, 'unixepoch'))", access: 'schema', writes: ['t'] },
  { text: "CREATE TABLE n(a DEFAULT (date('now', 'localtime')))", access: 'schema', writes: ['n'] },
  { text: 'CREATE VIRTUAL TABLE n USING fts5(a)', access: 'schema', writes: ['n'] },
  {
    text: 'CREATE TRIGGER n AFTER INSERT ON t BEGIN DELETE FROM t; SELECT 1; END; DROP TRIGGER n',
    access: 'schema',
    writes: ['t'],
  },
  { text: 'ALTER TABLE t RENAME COLUMN a TO c', access: 'schema', writes: ['t'] },
  { text: 'ALTER TABLE t DROP COLUMN b', access: 'schema', writes: ['t'] },
  { text: 'DROP TABLE logged', access: 'schema', writes: ['logged'] },
  { text: 'ANALYZE secret', access: 'schema', writes: ['secret'] },
  { text: 'REINDEX', access: 'schema' },
];

for (const { text, access, rows = false, parameters = 0, reads, writes } of allowedTexts) {
  test(`allowed, with the accessed tables reported: ${text}`, (t) => {
    const { reader } = openAuthorizer(t);
    const result = authorizeText(reader, text);
    assert.ok(result.kind === 'allowed', JSON.stringify(result));
    assert.deepEqual(
      { access: result.access, rows: result.returnsRows, parameters: result.parameters },
      { access, rows, parameters },
    );
    const userTables = (names: readonly string[]): readonly string[] =>
      names.filter((name) => access !== 'schema' || !name.startsWith('sqlite_')).toSorted();
    if (reads !== undefined || access !== 'schema') {
      assert.deepEqual(userTables(result.reads), [...(reads ?? [])].sort());
    }
    assert.deepEqual(userTables(result.writes), [...(writes ?? [])].sort());
  });
}

test("a text that cannot be prepared is replaced by one that fails with SQLite's error", (t) => {
  const { reader } = openAuthorizer(t);
  const texts = {
    'SELECT * FROM nope': 'no such table: nope',
    nonsense: 'near "nonsense": syntax error',
    'INSERT INTO t(nope) VALUES(1)': 'table t has no column named nope',
    "SELECT 'open": 'unrecognized token: "\'open"',
    'SELECT nope()': 'no such function: nope',
    'UPDATE t SET a = 1 LIMIT 1': 'near "LIMIT": syntax error',
  };
  const writer = writerIn(t, temporaryDirectory(t));
  for (const [text, message] of Object.entries(texts)) {
    const result = authorizeText(reader, text);
    assert.ok(result.kind === 'error', text);
    assert.equal(result.message, message);
    assert.equal(executeJson(writer, [result.instead]), JSON.stringify([{ error: message }]));
  }
});

test('DDL applies only to later texts of the same request', (t) => {
  const { reader } = openAuthorizer(t);
  const texts = ['CREATE TABLE n(a)', 'INSERT INTO n VALUES(1)', 'DROP TABLE n', 'SELECT * FROM n'];
  const kinds = reader.authorize({ texts }).authorizations.map(({ kind }) => kind);
  assert.deepEqual(kinds, ['allowed', 'allowed', 'allowed', 'error']);
  assert.equal(authorizeText(reader, 'SELECT * FROM n').kind, 'error');
});

test('authorization follows schema changes by the writer', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(a)']);
  const reader = readerIn(t, directory);
  assert.equal(authorizeText(reader, 'SELECT b FROM t').kind, 'error');
  executeJson(writer, ['ALTER TABLE t ADD COLUMN b']);
  const { schemaIndex, authorizations } = reader.authorize({ texts: ['SELECT b FROM t'] });
  assert.equal(schemaIndex, 2);
  assert.equal(authorizations[0]?.kind, 'allowed');
});

test('if the schema cannot be loaded, the refusal names the invalid object', () => {
  const schema = [{ type: 'table', name: 'odd', sql: 'CREATE TABLE odd(a) NONSENSE' }];
  const authorizer = new Authorizer(schema);
  const [result] = authorizer.authorize({ texts: ['SELECT 1'] });
  authorizer.close();
  assert.ok(result?.kind === 'refused');
  assert.match(result.reason, /odd/);
});

test('the authorizer loads full-text and R-tree tables, sequences and statistics', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, [
    'CREATE VIRTUAL TABLE ft USING fts5(a)',
    'CREATE VIRTUAL TABLE rt USING rtree(id, x0, x1)',
    'CREATE TABLE s(id INTEGER PRIMARY KEY AUTOINCREMENT, a)',
    'CREATE INDEX i ON s(a)',
    "INSERT INTO s(a) VALUES('x')",
    'CREATE VIEW late AS SELECT * FROM missing',
  ]);
  executeJson(writer, ['ANALYZE']);
  const reader = readerIn(t, directory);
  for (const text of [
    "INSERT INTO ft VALUES('x')",
    'INSERT INTO rt VALUES(1, 2, 3)',
    'SELECT * FROM sqlite_sequence, sqlite_stat1',
    'SELECT a FROM s INDEXED BY i WHERE a = 1',
  ]) {
    assert.equal(authorizeText(reader, text).kind, 'allowed', text);
  }
  assert.equal(authorizeText(reader, 'SELECT * FROM late').kind, 'error');
  // Only the index itself may write to its shadow tables.
  assert.notEqual(authorizeText(reader, 'DELETE FROM ft_data').kind, 'allowed');
});

test("SQLAlchemy's introspection pragmas work and leave the reader unchanged", (t) => {
  const { reader } = openAuthorizer(t);
  assert.equal(
    queryJson(reader, ['PRAGMA read_uncommitted']),
    '[{"columns":["read_uncommitted"],"types":["integer"],"values":[[0]]}]',
  );
  const rows = queryJson(reader, [
    'PRAGMA main.table_info("nowhere")',
    'PRAGMA temp.table_info("t")',
  ]);
  assert.doesNotMatch(rows, /"error"|"values"/);
  assert.equal(reader.isIntact(), true);
});
