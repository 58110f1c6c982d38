// A user table hides the table-valued function of the same name, also from internal queries: CREATE
// TABLE pragma_table_info(x) could stop every writer. The `temp.` prefix avoids this.
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import {
  authorizeText,
  captureSettings,
  executeJson,
  queryJson,
  readerIn,
  readerWith,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const names = [
  'pragma_table_info',
  'pragma_table_xinfo',
  'pragma_table_list',
  'pragma_index_list',
  'pragma_foreign_key_list',
  'pragma_compile_options',
  'json_each',
];

test('the names of table-valued functions are reserved', (t) => {
  const reader = readerWith(t, ['CREATE TABLE t(a)']);
  for (const name of [...names, "'JSONB_Tree'"]) {
    for (const text of [
      `CREATE TABLE ${name}(x)`,
      `CREATE VIEW main.${name} AS SELECT 1`,
      `CREATE VIRTUAL TABLE ${name} USING fts5(x)`,
      `ALTER TABLE t RENAME TO ${name}`,
    ]) {
      assert.equal(authorizeText(reader, text).kind, 'refused', text);
    }
  }
  const viewSql = 'CREATE VIEW v AS SELECT value FROM t, json_each(a)';
  assert.equal(authorizeText(reader, viewSql).kind, 'allowed');
});

test('existing tables with reserved names do not break writes, reads, hashing or DROP', (t) => {
  const directory = temporaryDirectory(t);
  const first = writerIn(t, directory, { changes: captureSettings });
  const tables = [...names, 't'].map((name) => `CREATE TABLE ${name}(a)`);
  assert.doesNotMatch(executeJson(first, tables), /error/);
  first.close();
  const writer = writerIn(t, directory, { changes: captureSettings });
  const bulk = Array.from({ length: 12 }, () => ['INSERT INTO t VALUES(?)', 1n] as const);
  assert.doesNotMatch(executeJson(writer, bulk), /error/);
  const reader = readerIn(t, directory);
  assert.match(queryJson(reader, ['SELECT count(*) FROM t']), /\[\[12\]\]/);
  assert.equal(reader.contentHash().appliedIndex, 2);
  for (const text of [
    'INSERT INTO t SELECT a FROM t ORDER BY a LIMIT 1',
    ...names.map((name) => `DROP TABLE ${name}`),
  ]) {
    assert.equal(authorizeText(reader, text).kind, 'allowed', text);
  }
});

test('internal queries qualify table-valued functions with `temp.`', () => {
  const unqualifiedPattern = /(?:FROM|JOIN|,)\s+(?:pragma_\w+|jsonb?_(?:each|tree)\()/;
  const files = globSync(join(import.meta.dirname, '../../../src/db/**/*.ts'));
  assert.ok(files.length > 0);
  for (const file of files)
    assert.equal(unqualifiedPattern.exec(readFileSync(file, 'utf8'))?.[0], undefined, file);
});
