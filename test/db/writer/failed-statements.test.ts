// Without `transaction`, a failed statement has the same effect as in plain SQLite.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import {
  executeJson,
  queryJson,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const tableWithRows = (options: string): readonly string[] => [
  `CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER UNIQUE, j TEXT) ${options}`,
  `INSERT INTO t VALUES (1, 10, '[1]'), (2, 15, '[broken'), (3, 20, '[]')`,
];

const failing = [
  'UPDATE t SET n = n * 1.1',
  'UPDATE OR REPLACE t SET n = n * 1.1',
  'UPDATE t SET j = (SELECT count(*) FROM json_each(j))',
  'DELETE FROM t WHERE id = (SELECT count(*) FROM json_each(j))',
  "INSERT INTO t VALUES (4, 1, ''), (5, 'x', '')",
  "INSERT OR IGNORE INTO t VALUES (4, 1, ''), (5, 'x', '')",
  "REPLACE INTO t VALUES (1, 20, ''), (5, 'x', '')",
  "INSERT INTO t VALUES (1, 1, ''), (2, 2, '') ON CONFLICT DO UPDATE SET n = n * 1.1",
  "INSERT OR FAIL INTO t VALUES (4, 1, ''), (5, 10, '')",
  "INSERT OR FAIL INTO t VALUES (4, 1, ''), (5, 'x', '')",
  'UPDATE OR FAIL t SET n = 1',
];

const selectAll = 'SELECT * FROM t';

for (const [where, schema] of [
  ['in a batch', tableWithRows('STRICT')],
  ['without rowids', tableWithRows('STRICT, WITHOUT ROWID')],
  ['beside a virtual table', [...tableWithRows('STRICT'), 'CREATE VIRTUAL TABLE f USING fts5(x)']],
  [
    'in a transaction of its own',
    [...tableWithRows('STRICT'), 'CREATE TABLE r(a UNIQUE ON CONFLICT ROLLBACK)'],
  ],
] as const) {
  test(`a statement that fails midway has the same effect as in SQLite, ${where}`, (t) => {
    const directory = temporaryDirectory(t);
    const writer = writerIn(t, directory);
    executeJson(writer, schema);
    const reader = readerIn(t, directory);
    const plain = new Database(':memory:').exec(schema.join(';'));
    t.after(() => plain.close());
    for (const text of failing) {
      const reset = ['DELETE FROM t', schema[1] ?? ''];
      assert.throws(() => plain.exec([...reset, text].join(';')), text);
      assert.match(executeJson(writer, [...reset, text]), /"error"/, text);
      const [{ values }] = JSON.parse(queryJson(reader, [selectAll]));
      assert.deepEqual(values, plain.prepare(selectAll).raw().all(), text);
    }
  });
}
