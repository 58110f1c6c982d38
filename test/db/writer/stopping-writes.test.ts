// Regression tests for writes that stopped every writer: by an error that looks like a local fault,
// by a crash, or by running for hours.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  authorizeText,
  executeJson,
  readerIn,
  type TestStatement,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

test('a write to an R-tree that the statement is reading is an error of the statement', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  executeJson(writer, [
    'CREATE VIRTUAL TABLE rt USING rtree(id, x0, x1)',
    'INSERT INTO rt VALUES(1, 1, 2), (2, 2, 3)',
    'CREATE VIRTUAL TABLE gp USING geopoly(a)',
    "INSERT INTO gp(_shape) VALUES('[[0,0],[1,0],[0,1],[0,0]]')",
  ]);
  const locked = '[{"error":"database table is locked"}]';
  for (const text of [
    'INSERT INTO rt VALUES((SELECT id + 50 FROM rt LIMIT 1), 2, 3)',
    'DELETE FROM rt WHERE id = 2 AND EXISTS (SELECT 1 FROM rt r WHERE r.id > rt.x0 - 5)',
    'DELETE FROM gp WHERE rowid = 1 AND EXISTS (SELECT 1 FROM gp g WHERE g.rowid > gp.rowid - 5)',
  ]) {
    assert.equal(executeJson(writer, [text]), locked, text);
  }
  assert.equal(
    executeJson(writer, ['INSERT INTO rt VALUES(3, 1, 2)']),
    '[{"last_insert_id":3,"rows_affected":1}]',
  );
});

test('no command makes a full-text index run out of segments', (t) => {
  const directory = temporaryDirectory(t);
  executeJson(writerIn(t, directory), [
    'CREATE VIRTUAL TABLE ft USING fts5(a)',
    'CREATE TABLE early(early)',
    'CREATE TABLE t(t, rank)',
    'CREATE TRIGGER g AFTER INSERT ON t BEGIN INSERT INTO later(later, rank) VALUES(new.t, 1999); END',
  ]);
  const reader = readerIn(t, directory);
  for (const text of [
    "INSERT INTO ft(ft, rank) VALUES('crisismerge', 1999)",
    "INSERT INTO main.'ft' AS x (rank, [FT]) VALUES(1, 'optimize'), (0x7cf, 'CrisisMerge')",
    "INSERT INTO ft(ft, rank) VALUES('crisismerge', ?)",
    "INSERT INTO ft(ft, rank) VALUES('crisis' || 'merge', 1999)",
    'INSERT INTO ft(ft, rank) VALUES(?, 1999)',
    "INSERT INTO ft(ft, rank) SELECT 'merge', 1 UNION ALL SELECT 'crisismerge', 1999",
    'CREATE TRIGGER h AFTER INSERT ON t BEGIN INSERT INTO ft(ft, rank) VALUES(new.t, 1999); END',
    'CREATE VIRTUAL TABLE later USING fts5(a)',
  ]) {
    assert.equal(authorizeText(reader, text).kind, 'refused', text);
  }
  for (const text of [
    "INSERT INTO ft(ft, rank) VALUES('crisismerge', 256)",
    "INSERT INTO ft(ft, rowid, a) VALUES('delete', ?, ?)",
    "INSERT INTO ft(ft, rowid, a) SELECT 'delete', rowid, t FROM t",
    'INSERT INTO early(early) VALUES(?)',
  ]) {
    assert.equal(authorizeText(reader, text).kind, 'allowed', text);
  }
});

test('a number with thousands of signs is an error and does not crash a reader', (t) => {
  const directory = temporaryDirectory(t);
  executeJson(writerIn(t, directory), ['CREATE VIRTUAL TABLE ft USING fts5(a)']);
  const text = `INSERT INTO ft(ft, rank) VALUES('merge', ${'- '.repeat(20_000)}1)`;
  assert.equal(authorizeText(readerIn(t, directory), text).kind, 'error');
});

test('names beyond ASCII are distinguished as SQLite does', (t) => {
  const directory = temporaryDirectory(t);
  executeJson(writerIn(t, directory), [
    'CREATE VIRTUAL TABLE "É" USING fts5(a)',
    'CREATE TABLE t(a)',
  ]);
  const reader = readerIn(t, directory);
  for (const text of [
    'INSERT INTO "É"("É", rank) VALUES(\'crisismerge\', 1999)',
    'INSERT INTO t SELECT block FROM "É_data"',
  ]) {
    assert.equal(authorizeText(reader, text).kind, 'refused', text);
  }
});

test('a foreign key cannot reference an internal or shadow table', (t) => {
  const directory = temporaryDirectory(t);
  executeJson(writerIn(t, directory), [
    'CREATE VIRTUAL TABLE ft USING fts5(a)',
    'CREATE VIRTUAL TABLE rt USING rtree(id, x0, x1)',
    'CREATE TABLE s(id INTEGER PRIMARY KEY AUTOINCREMENT)',
    'CREATE TABLE early(a REFERENCES later_data(id))',
  ]);
  const reader = readerIn(t, directory);
  for (const text of [
    // With one of these, the next write to the index crashed the process.
    'CREATE TABLE c(a REFERENCES ft_data(id))',
    'CREATE TABLE c(a, FOREIGN KEY (a) REFERENCES "RT_node")',
    'ALTER TABLE s ADD COLUMN a REFERENCES ft_docsize(id)',
    'CREATE VIRTUAL TABLE later USING fts5(a)',
    // With this one every ANALYZE did.
    'CREATE TABLE c(a REFERENCES sqlite_stat1(tbl))',
    'CREATE TABLE c(a REFERENCES sqlite_sequence(name))',
  ]) {
    assert.equal(authorizeText(reader, text).kind, 'refused', text);
  }
  assert.equal(authorizeText(reader, 'CREATE TABLE c(a REFERENCES s)').kind, 'allowed');
});

test('a long, almost numeric text is processed in linear time', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  const digits = '1'.repeat(1_000_000);
  const statements: readonly TestStatement[] = [
    ['SELECT sin(?), exp(?)', `${digits}x`, `${' '.repeat(500_000)}${digits}.${digits}e`],
  ];
  assert.match(executeJson(writer, statements, { render: 17 }), /"values":\[\[null,null\]\]/);
});

test('an index with tombstones is limited to a thousand segments until it is optimized', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  const insert = "INSERT INTO ft VALUES ('a')";
  // The authorizer would refuse this shortcut.
  executeJson(writer, [
    "CREATE VIRTUAL TABLE ft USING fts5(a, content = '', contentless_delete = 1)",
    "INSERT INTO ft(ft, rank) VALUES ('automerge', 0), ('crisismerge', 1999)",
  ]);
  assert.doesNotMatch(executeJson(writer, Array(1000).fill(insert)), /error/);
  for (const transaction of [false, true]) {
    assert.match(executeJson(writer, [insert], { transaction }), /ft has too many segments/);
  }
  assert.doesNotMatch(
    executeJson(writer, ["INSERT INTO ft(ft) VALUES ('optimize')", insert]),
    /error/,
  );
  assert.match(executeJson(writer, ["SELECT bm25(ft) FROM ft('*id')"]), /"no such cursor"/);
});
