// The writer skips its full schema scan after a plain CREATE. This must not affect results.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { rowidLimit } from '#db/determinism/rowid-space.ts';
import { executeJson, readerIn, temporaryDirectory, writerIn } from '#test/db/support.ts';

const statements = [
  'CREATE TABLE log(what)',
  'CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, a, b)',
  'CREATE UNIQUE INDEX by_a ON t(a)',
  'CREATE UNIQUE INDEX by_b ON t(b)',
  ...['z', 'a', 'm'].map(
    (name) =>
      `CREATE TRIGGER ${name} AFTER INSERT ON t BEGIN INSERT INTO log VALUES ('${name}'); END`,
  ),
  'CREATE TABLE IF NOT EXISTS t(other)',
  'CREATE TABLE keyed(a PRIMARY KEY) WITHOUT ROWID',
  'INSERT INTO t(a, b) VALUES (1, 1)',
  'INSERT INTO t(a, b) VALUES (1, 1)',
  'CREATE VIRTUAL TABLE ft USING fts5(a)',
  'CREATE TABLE ft_notes(a)',
  'CREATE VIEW v AS SELECT * FROM log',
  `INSERT INTO ft_notes(rowid) VALUES (${rowidLimit})`,
  `INSERT INTO t(id) VALUES (${rowidLimit})`,
];

test('consecutive CREATEs give the same results with and without restarts between them', (context) => {
  const [continuous, restarted] = [temporaryDirectory(context), temporaryDirectory(context)];
  const results = executeJson(writerIn(context, continuous), statements);
  const restartedResults = statements.map((statement) => {
    const writer = writerIn(context, restarted);
    const result = executeJson(writer, [statement]);
    writer.close();
    return result.slice(1, -1);
  });
  assert.equal(results, `[${restartedResults.join()}]`);
  assert.equal(results.match(/rowid_space_exhausted/g)?.length, 2);
  const hashOf = (directory: string) => readerIn(context, directory).contentHash().digest;
  assert.equal(hashOf(continuous), hashOf(restarted));
});

test('a new table has the rowid limit at once, even if one of that name was rolled back', (context) => {
  const writer = writerIn(context, temporaryDirectory(context));
  for (const columns of ['a', 'rowid, b']) {
    const request = [`CREATE TABLE t(${columns})`, `INSERT INTO t(oid) VALUES (${rowidLimit})`];
    assert.match(executeJson(writer, request, { transaction: true }), /rowid_space_exhausted/);
  }
});
