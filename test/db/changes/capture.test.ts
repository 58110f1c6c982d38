// Capture reports an entry's net row changes, whether from statements, triggers or foreign keys.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  captureSettings,
  executeJson,
  type TestStatement,
  temporaryDirectory,
  writerIn,
} from '../support.ts';
import { storedEvents } from './events.ts';

const eventsOf = (directory: string, from = 1): readonly string[] =>
  storedEvents(directory)
    .filter(({ entry }) => entry >= from)
    .map(({ text }) => text);

const run = (
  context: Parameters<typeof temporaryDirectory>[0],
  schema: readonly TestStatement[],
  statements: readonly TestStatement[],
): readonly string[] => {
  const directory = temporaryDirectory(context);
  const writer = writerIn(context, directory, { changes: captureSettings });
  for (const statement of schema) executeJson(writer, [statement]);
  const from = writer.state.appliedIndex + 1;
  executeJson(writer, statements);
  return eventsOf(directory, from);
};

const table = 'CREATE TABLE t(id INTEGER PRIMARY KEY, a, u UNIQUE)';

test('inserts, updates and deletes are reported with rowids and values, each with its index', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: captureSettings });
  executeJson(writer, [table]);
  executeJson(writer, [['INSERT INTO t VALUES (?, ?, ?)', 1n, 'one', new Uint8Array([1, 2])]]);
  executeJson(writer, ['UPDATE t SET a = 9223372036854775807, u = 1.5']);
  executeJson(writer, ['DELETE FROM t']);
  assert.deepEqual(
    storedEvents(directory).map(({ entry, text }) => `${entry} ${text}`),
    [
      '2 {"op":"INSERT","table":"t","new_row_id":1,"after":{"id":1,"a":"one","u":"AQI="}}',
      '3 {"op":"UPDATE","table":"t","new_row_id":1,"old_row_id":1,' +
        '"before":{"id":1,"a":"one","u":"AQI="},"after":{"id":1,"a":9223372036854775807,"u":1.5}}',
      '4 {"op":"DELETE","table":"t","old_row_id":1,"before":{"id":1,"a":9223372036854775807,"u":1.5}}',
    ],
  );
});

test('REPLACE reports the rows that it removed, and an upsert the row that it changed', (t) => {
  const events = run(
    t,
    [table, "INSERT INTO t VALUES (1, 'x', 1), (2, 'y', 2), (3, 'z', 3)"],
    [
      "REPLACE INTO t VALUES (1, 'n', 2)",
      "INSERT INTO t VALUES (3, 'q', 9) ON CONFLICT DO UPDATE SET a = excluded.a",
    ],
  );
  assert.deepEqual(events, [
    '{"op":"DELETE","table":"t","old_row_id":2,"before":{"id":2,"a":"y","u":2}}',
    '{"op":"UPDATE","table":"t","new_row_id":1,"old_row_id":1,"before":{"id":1,"a":"x","u":1},"after":{"id":1,"a":"n","u":2}}',
    '{"op":"UPDATE","table":"t","new_row_id":3,"old_row_id":3,"before":{"id":3,"a":"z","u":3},"after":{"id":3,"a":"q","u":3}}',
  ]);
});

test('foreign key actions and triggers are reported, but undone changes are not', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: captureSettings, foreignKeys: true });
  executeJson(writer, ['CREATE TABLE p(id INTEGER PRIMARY KEY)']);
  executeJson(writer, ['CREATE TABLE c(id INTEGER PRIMARY KEY, p REFERENCES p ON DELETE CASCADE)']);
  executeJson(writer, ['CREATE TABLE log(a)']);
  executeJson(writer, [
    'CREATE TRIGGER x AFTER DELETE ON p BEGIN INSERT INTO log VALUES (old.id); END',
  ]);
  executeJson(writer, ['INSERT INTO p VALUES (1)', 'INSERT INTO c VALUES (7, 1)']);
  const from = writer.state.appliedIndex + 1;
  executeJson(writer, ['DELETE FROM p WHERE id = 1']);
  executeJson(writer, ["INSERT INTO log VALUES ('gone')", "DELETE FROM log WHERE a = 'gone'"]);
  executeJson(writer, ["INSERT INTO log VALUES ('undone')", 'SELECT nothing'], {
    transaction: true,
  });
  assert.deepEqual(eventsOf(directory, from).toSorted(), [
    '{"op":"DELETE","table":"c","old_row_id":7,"before":{"id":7,"p":1}}',
    '{"op":"DELETE","table":"p","old_row_id":1,"before":{"id":1}}',
    '{"op":"INSERT","table":"log","new_row_id":1,"after":{"a":1}}',
  ]);
});

test('a change that touches only an overflow page is reported', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: captureSettings });
  executeJson(writer, ['CREATE TABLE t(id INTEGER PRIMARY KEY, a)']);
  const text = (end: string): string => 'x'.repeat(30_000) + end;
  executeJson(writer, [['INSERT INTO t VALUES (1, ?)', text('a')]]);
  executeJson(writer, [['UPDATE t SET a = ?', text('b')]]);
  executeJson(writer, ['DELETE FROM t']);
  executeJson(writer, [['INSERT INTO t VALUES (2, ?)', text('c')]]);
  executeJson(writer, [['UPDATE t SET a = ? WHERE id = 2', text('d')]]);
  assert.deepEqual(
    storedEvents(directory).map(
      ({ entry, text: event }) => `${entry} ${event.replaceAll('x', '')}`,
    ),
    [
      '2 {"op":"INSERT","table":"t","new_row_id":1,"after":{"id":1,"a":"a"}}',
      '3 {"op":"UPDATE","table":"t","new_row_id":1,"old_row_id":1,"before":{"id":1,"a":"a"},"after":{"id":1,"a":"b"}}',
      '4 {"op":"DELETE","table":"t","old_row_id":1,"before":{"id":1,"a":"b"}}',
      '5 {"op":"INSERT","table":"t","new_row_id":2,"after":{"id":2,"a":"c"}}',
      '6 {"op":"UPDATE","table":"t","new_row_id":2,"old_row_id":2,"before":{"id":2,"a":"c"},"after":{"id":2,"a":"d"}}',
    ],
  );
});

test('a DELETE of a whole table of many pages reports every row', (t) => {
  const events = run(
    t,
    [
      'CREATE TABLE t(id INTEGER PRIMARY KEY, a)',
      "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5000) INSERT INTO t SELECT i, hex(i) || 'some text to fill pages' FROM n",
    ],
    ['DELETE FROM t'],
  );
  assert.equal(events.length, 5000);
  assert.equal(new Set(events).size, 5000);
  assert.ok(events.every((event) => event.startsWith('{"op":"DELETE"')));
});

test('WITHOUT ROWID rows are matched by primary keys of any position and type', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: captureSettings });
  executeJson(writer, [
    'CREATE TABLE w(a, k TEXT, r REAL, l, PRIMARY KEY (l DESC, k)) WITHOUT ROWID',
  ]);
  executeJson(writer, ["INSERT INTO w VALUES (1, 'x', 2, 1), (2, 'AQI=', 2.5, 1), (3, 'y', 3, 0)"]);
  executeJson(writer, ["UPDATE w SET a = 9 WHERE k = 'x'", "UPDATE w SET k = 'z' WHERE k = 'y'"]);
  executeJson(writer, ['ALTER TABLE w ADD COLUMN n DEFAULT 7']);
  executeJson(writer, ['DELETE FROM w WHERE l = 1']);
  assert.deepEqual(
    storedEvents(directory).map(({ entry, text }) => `${entry} ${text}`),
    [
      '2 {"op":"INSERT","table":"w","after":{"a":3,"k":"y","r":3,"l":0}}',
      '2 {"op":"INSERT","table":"w","after":{"a":2,"k":"AQI=","r":2.5,"l":1}}',
      '2 {"op":"INSERT","table":"w","after":{"a":1,"k":"x","r":2,"l":1}}',
      '3 {"op":"DELETE","table":"w","before":{"a":3,"k":"y","r":3,"l":0}}',
      '3 {"op":"INSERT","table":"w","after":{"a":3,"k":"z","r":3,"l":0}}',
      '3 {"op":"UPDATE","table":"w","before":{"a":1,"k":"x","r":2,"l":1},"after":{"a":9,"k":"x","r":2,"l":1}}',
      '5 {"op":"DELETE","table":"w","before":{"a":2,"k":"AQI=","r":2.5,"l":1,"n":7}}',
      '5 {"op":"DELETE","table":"w","before":{"a":9,"k":"x","r":2,"l":1,"n":7}}',
    ],
  );
});

test('each WITHOUT ROWID row is reported once, including interior and overflowing ones', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: captureSettings });
  executeJson(writer, ['CREATE TABLE w(k PRIMARY KEY, a) WITHOUT ROWID']);
  const fill = (from: number, to: number): string =>
    `WITH RECURSIVE n(i) AS (SELECT ${from} UNION ALL SELECT i + 1 FROM n WHERE i < ${to})
      INSERT INTO w SELECT (i * 7919) % 100003, substr(hex(zeroblob(9000)), 1, i % 50 * 300) || i FROM n`;
  const countByOperation = (): readonly string[] => {
    const index = writer.state.appliedIndex;
    const events = storedEvents(directory).filter(({ entry }) => entry === index);
    assert.equal(new Set(events.map(({ text }) => text)).size, events.length);
    return ['INSERT', 'UPDATE', 'DELETE'].map(
      (op) => `${op} ${events.filter(({ text }) => text.startsWith(`{"op":"${op}"`)).length}`,
    );
  };
  // Each entry stays below the event size limit.
  executeJson(writer, [fill(1, 300)]);
  assert.deepEqual(countByOperation(), ['INSERT 300', 'UPDATE 0', 'DELETE 0']);
  executeJson(writer, [fill(301, 600)]);
  assert.deepEqual(countByOperation(), ['INSERT 300', 'UPDATE 0', 'DELETE 0']);
  executeJson(writer, ["UPDATE w SET a = a || 'z' WHERE k % 10 = 3"]);
  const [, changed] = countByOperation();
  assert.match(changed ?? '', /^UPDATE [4-7]\d$/);
  executeJson(writer, ['DELETE FROM w WHERE k % 2 = 0 AND length(a) > 9000']);
  assert.match(countByOperation()[2] ?? '', /^DELETE (?:[5-9]\d|1\d\d)$/);
});

test('a migration in one transaction reports every change under the right table', (t) => {
  for (const [migration, expected] of [
    ['ALTER TABLE t ADD b; UPDATE t SET b = 42', /^UPDATE.*"b":42/],
    ['ALTER TABLE t RENAME a TO b; UPDATE t SET b = NULL', /^UPDATE.*"b":null/],
    ['DROP TABLE t; CREATE TABLE t(x); INSERT INTO t VALUES (7)', /"after":{"x":7}/],
    ['DROP TABLE t; CREATE TABLE open(a)', /^GAP t $/],
    [
      'DROP TABLE t; CREATE TABLE open(a); INSERT INTO open VALUES (1)',
      /^GAP t INSERT(?!.*secret)/,
    ],
    ["DROP TABLE t; CREATE TABLE u(b); INSERT INTO u VALUES ('secret')", /^GAP t INSERT.*"b":/],
    ['ALTER TABLE t RENAME TO u; ALTER TABLE u ADD b', /^GAP t GAP u $/],
    ['ALTER TABLE t RENAME TO old; CREATE TABLE t(a)', /^GAP old GAP t $/],
    ['DROP TABLE t', /^GAP t $/],
    [
      'CREATE TABLE n(a); INSERT INTO n VALUES (1); DROP TABLE t; ALTER TABLE n RENAME TO t',
      /^GAP t INSERT/,
    ],
    ['ALTER TABLE t ADD b DEFAULT 3; UPDATE t SET a = a', /^$/],
  ] as const) {
    const directory = temporaryDirectory(t);
    const writer = writerIn(t, directory, { changes: captureSettings });
    executeJson(writer, ["CREATE TABLE t(a); INSERT INTO t VALUES ('secret')"]);
    executeJson(writer, [migration], { transaction: true });
    const events = eventsOf(directory, 2).map((event) =>
      event
        .replace(/^{"op":"GAP","table":"(\w+)","from":2,"error":"table_replaced"}$/, 'GAP $1 ')
        .replace('{"op":"', ''),
    );
    assert.match(events.join(''), expected, migration);
  }
});

test('dropping or renaming an empty table leaves no gap', (t) => {
  const tables = ['CREATE TABLE a(x)', 'CREATE TABLE b(x)'];
  assert.deepEqual(run(t, tables, ['DROP TABLE a', 'ALTER TABLE b RENAME TO c']), []);
});

test('invalid UTF-8 keys stay distinct, and an oversized row becomes a gap', (t) => {
  const keyed = ['CREATE TABLE k(a TEXT PRIMARY KEY) WITHOUT ROWID'];
  assert.equal(run(t, keyed, ["INSERT INTO k VALUES (x'fe' || ''), (x'ff' || '')"]).length, 2);
  const long = run(t, [], ['CREATE TABLE l AS SELECT CAST(zeroblob(100000000) AS TEXT) AS a']);
  assert.match(long.join(), /"GAP".*too_large/);
});
