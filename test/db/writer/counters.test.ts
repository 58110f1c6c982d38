// last_insert_rowid() and changes() are not disturbed by the writer's own statements.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { executeJson, queryJson, readerIn, temporaryDirectory, writerIn } from '../support.ts';

const tables = ['CREATE TABLE parent(id INTEGER PRIMARY KEY)', 'CREATE TABLE seen(id, count)'];
const deferred = 'CREATE TABLE other(a REFERENCES parent DEFERRABLE INITIALLY DEFERRED)';
const recordCounters = 'INSERT INTO seen VALUES (last_insert_rowid(), changes())';
const request = [
  recordCounters,
  'INSERT INTO parent VALUES (5), (-3), (7)',
  "SELECT 'exchanges'",
  recordCounters,
  `UPDATE parent SET id = 1 WHERE 0; ${recordCounters}`,
  'INSERT INTO parent VALUES (5)',
  recordCounters,
];

const recordedCounters = (t: TestContext, directory: string): unknown =>
  JSON.parse(queryJson(readerIn(t, directory), ['SELECT * FROM seen']))[0].values;

const expected = [
  [0, 1],
  [7, 3],
  [2, 0],
  [3, 0],
];

for (const [name, schema] of [
  ['in a batch', tables],
  ['beside a deferred foreign key', [...tables, deferred]],
  [
    'when a trigger writes to a full-text index',
    [
      ...tables,
      'CREATE VIRTUAL TABLE f USING fts5(x)',
      'CREATE TRIGGER r AFTER INSERT ON parent BEGIN INSERT INTO f VALUES (new.id); END',
    ],
  ],
] as const) {
  test(`the counters reflect the previous statement, ${name}`, (t) => {
    const directory = temporaryDirectory(t);
    const writer = writerIn(t, directory, { foreignKeys: true });
    executeJson(writer, schema);
    executeJson(writer, request);
    assert.deepEqual(recordedCounters(t, directory), expected);
  });
}
