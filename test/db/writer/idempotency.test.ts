// A request with an idempotency key is applied at most once.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import type { Writer } from '#db/writer/writer.ts';
import { idempotencyBytesMax, idempotencyRetentionMs } from '#limits.ts';
import type { Outcome } from '#protocol/outcome.ts';
import {
  type CommandOptions,
  commandEntry,
  entryTimeMs,
  execute,
  executeJson,
  type TestStatement,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const insert: readonly TestStatement[] = [['INSERT INTO t(v) VALUES(?) RETURNING id', 'a']];
const table = 'CREATE TABLE t(id INTEGER PRIMARY KEY, v UNIQUE)';

const setUp = (context: TestContext, ...tables: readonly string[]): Writer => {
  const writer = writerIn(context, temporaryDirectory(context));
  for (const text of [table, ...tables]) execute(writer, [text]);
  return writer;
};

const rows = (writer: Writer): unknown =>
  executeJson(writer, ['SELECT count(*) FROM t'], { render: 17 });

const textOf = (outcome: Outcome): string =>
  outcome.kind === 'repeated' && !outcome.lost
    ? `entry ${outcome.index}: ${Buffer.from(outcome.json).toString()}${outcome.error}`
    : outcome.kind === 'repeated'
      ? `entry ${outcome.index}: lost`
      : outcome.kind;

/** Sends a request twice and returns the second outcome. */
const sendTwice = (
  writer: Writer,
  statements: readonly TestStatement[],
  options: CommandOptions = {},
): string => {
  const first = execute(writer, statements, { key: 'k', ...options });
  assert.equal(first.kind, 'results');
  return textOf(execute(writer, statements, { key: 'k', ...options }));
};

test('a request under a known key applies nothing and gets the first outcome, rows included', (context) => {
  const writer = setUp(context);
  const expected = '{"columns":["id"],"types":["integer"],"values":[[1]]}';
  assert.equal(sendTwice(writer, insert), `entry 2: ${expected}`);
  assert.equal(rows(writer), '[{"columns":["count(*)"],"types":["integer"],"values":[[1]]}]');
});

test('a request without a key is not recorded', (context) => {
  const writer = setUp(context);
  execute(writer, ["INSERT INTO t(v) VALUES('a')"]);
  assert.match(executeJson(writer, ["INSERT INTO t(v) VALUES('a')"]), /UNIQUE/);
});

test('a different request under a used key is refused', (context) => {
  const writer = setUp(context);
  execute(writer, insert, { key: 'k' });
  const other = execute(writer, [['INSERT INTO t(v) VALUES(?) RETURNING id', 'b']], { key: 'k' });
  assert.equal(other.kind, 'key-reused');
  assert.match(
    sendTwice(writer, insert, { user: 'bob' }),
    /UNIQUE/,
    'keys are scoped to their user',
  );
});

test('a retry of a failed request fails, even if it would now succeed', (context) => {
  const writer = setUp(context);
  const statements = ['INSERT INTO t(id, v) VALUES(1, 1)', 'INSERT INTO t(id, v) VALUES(1, 2)'];
  const options = { key: 'k', transaction: true };
  execute(writer, statements, options);
  execute(writer, ['DELETE FROM t']);
  assert.match(
    textOf(execute(writer, statements, options)),
    /^entry 2: .*UNIQUE constraint failed/,
  );
  assert.match(String(rows(writer)), /\[\[0\]\]/);
});

test('a COMMIT that fails is remembered as the failure of the whole request', (context) => {
  const directory = temporaryDirectory(context);
  const writer = writerIn(context, directory, { foreignKeys: true });
  execute(writer, ['CREATE TABLE p(id INTEGER PRIMARY KEY)']);
  execute(writer, ['CREATE TABLE c(p REFERENCES p(id) DEFERRABLE INITIALLY DEFERRED)']);
  const orphan = ['INSERT INTO c VALUES(9)'];
  assert.equal(
    sendTwice(writer, orphan, { transaction: true }),
    'entry 3: FOREIGN KEY constraint failed',
  );
  assert.match(
    sendTwice(writer, orphan, { user: 'bob' }),
    /entry 5: .*FOREIGN KEY constraint failed/,
  );
});

test('a rollback by a trigger keeps the record of its request', (context) => {
  const writer = setUp(
    context,
    "CREATE TRIGGER tr BEFORE INSERT ON t WHEN new.v = 7 BEGIN SELECT RAISE(ROLLBACK, 'seven'); END",
  );
  const seven = ['INSERT INTO t(v) VALUES(7)'];
  assert.match(sendTwice(writer, seven, { transaction: true }), /^entry 3: .*seven/);
  assert.match(sendTwice(writer, seven, { user: 'bob' }), /^entry 5: .*seven/);
});

test('the results of several changes of the schema are remembered', (context) => {
  const writer = setUp(context);
  assert.equal(sendTwice(writer, ['CREATE TABLE one(a)', 'CREATE TABLE two(a)']), 'entry 2: {},{}');
  assert.match(sendTwice(writer, ['CREATE TABLE three(a)'], { key: 'other' }), /^entry 4: \{\}$/);
});

test('large results are not stored, but a failure is still reported', (context) => {
  const writer = setUp(context);
  const long = 'x'.repeat(300);
  assert.equal(
    sendTwice(writer, [['INSERT INTO t(v) VALUES(?) RETURNING v', long]]),
    'entry 2: lost',
  );
  const failing: readonly TestStatement[] = [
    ['INSERT INTO t(v) VALUES(?) RETURNING v', 'y'.repeat(300)],
    ['INSERT INTO t(v) VALUES(?)', long],
  ];
  const outcome = sendTwice(writer, failing, { key: 'failing', transaction: true });
  assert.equal(outcome, 'entry 4: the request failed when it was first sent; nothing was applied');
});

test('a command authorized for another schema is not recorded', (context) => {
  const writer = setUp(context);
  assert.equal(execute(writer, insert, { key: 'k', schemaIndex: 0 }).kind, 'schema-changed');
  assert.equal(execute(writer, insert, { key: 'k' }).kind, 'results');
  // The key is now recorded, so the schema no longer matters.
  assert.equal(execute(writer, insert, { key: 'k', schemaIndex: 0 }).kind, 'repeated');
});

test('a key expires after an hour of log time', (context) => {
  const writer = setUp(context);
  execute(writer, insert, { key: 'k' });
  const late = { key: 'k', timeMs: entryTimeMs + idempotencyRetentionMs };
  assert.equal(execute(writer, insert, late).kind, 'repeated');
  const later = { key: 'k', timeMs: entryTimeMs + idempotencyRetentionMs + 1 };
  assert.match(executeJson(writer, insert, later), /UNIQUE/, 'it was applied again');
  assert.match(textOf(execute(writer, insert, later)), /^entry 4: .*UNIQUE/);
});

test('a key commits with its writes and survives a killed writer', (context) => {
  const directory = temporaryDirectory(context);
  let writer = writerIn(context, directory);
  execute(writer, [table]);
  const entries = [2, 3].map((index) => commandEntry(index, insert, { key: 'k', schemaIndex: 1 }));
  writer.apply(entries.slice(0, 1));
  writer.close();
  writer = writerIn(context, directory);
  writer.apply(entries.slice(1));
  assert.match(String(rows(writer)), /\[\[1\]\]/);
});

interface StoredTotals {
  readonly rows: number;
  readonly bytes: number;
  readonly oldest: number;
}

const storedTotalsIn = (directory: string): StoredTotals => {
  const database = new Database(join(directory, 'db', '00000001', 'state.sqlite'));
  try {
    const totals = database
      .prepare(
        'SELECT count(*) AS rows, sum(bytes) AS bytes, min(entry) AS oldest FROM _stockade_kept',
      )
      .get() as StoredTotals;
    const stored = database
      .prepare("SELECT name, value FROM _stockade_values WHERE name LIKE 'kept_%' ORDER BY name")
      .raw()
      .all();
    assert.deepEqual(stored, [
      ['kept_bytes', totals.bytes],
      ['kept_rows', totals.rows],
    ]);
    return totals;
  } finally {
    database.close();
  }
};

test('each insert evicts up to two of the oldest keys, by age or total size', (context) => {
  const directory = temporaryDirectory(context);
  let writer = writerIn(context, directory);
  execute(writer, [table]);
  for (let count = 0; count < 10; count++) execute(writer, ['SELECT 1'], { key: `k${count}` });
  const first = storedTotalsIn(directory);
  assert.deepEqual([first.rows, first.oldest], [10, 2]);
  execute(writer, ['SELECT 1'], { key: 'late', timeMs: entryTimeMs + idempotencyRetentionMs + 1 });
  assert.deepEqual([storedTotalsIn(directory).rows, storedTotalsIn(directory).oldest], [9, 4]);
  writer.close();
  // As if the rest were much larger.
  const database = new Database(join(directory, 'db', '00000001', 'state.sqlite'));
  database.exec(`UPDATE _stockade_kept SET bytes = ${idempotencyBytesMax} WHERE entry = 4;
    UPDATE _stockade_kept SET time_ms = ${entryTimeMs + idempotencyRetentionMs};
    UPDATE _stockade_values SET value = (SELECT sum(bytes) FROM _stockade_kept)
      WHERE name = 'kept_bytes'`);
  database.close();
  writer = writerIn(context, directory);
  execute(writer, ['SELECT 1'], {
    key: 'one-more',
    timeMs: entryTimeMs + idempotencyRetentionMs + 2,
  });
  assert.deepEqual([storedTotalsIn(directory).rows, storedTotalsIn(directory).oldest], [9, 5]);
});
