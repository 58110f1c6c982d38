// A request with an idempotency key is applied at most once.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import {
  idempotencyKeysPerUserMax,
  idempotencyResultBytesPerUserMax,
  idempotencyRetentionMs,
  repeatableResultBytesMax,
} from '#base/limits.ts';
import type { Writer } from '#db/writer/writer.ts';
import type { Outcome } from '#protocol/outcome.ts';
import {
  type CommandOptions,
  commandEntry,
  execute,
  executeJson,
  interactiveOf,
  ManualClock,
  type TestStatement,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';
import { Replicas } from './support.ts';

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

test('a key can be used again after an hour', (context) => {
  const clock = new ManualClock();
  const writer = writerIn(context, temporaryDirectory(context), { clock });
  execute(writer, [table]);
  execute(writer, insert, { key: 'k' });
  clock.advance(idempotencyRetentionMs + 1);
  assert.match(executeJson(writer, insert, { key: 'k' }), /UNIQUE/, 'it was applied again');
  assert.match(textOf(execute(writer, insert, { key: 'k' })), /^entry 3: .*UNIQUE/);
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

/** Runs `use` on a second connection to the writer's database. */
const withDatabase = <Result>(
  directory: string,
  use: (db: Database.Database) => Result,
): Result => {
  const database = new Database(join(directory, 'db', '00000001', 'state.sqlite'));
  try {
    return use(database);
  } finally {
    database.close();
  }
};

const storedKeysIn = (directory: string): unknown =>
  withDatabase(directory, (database) =>
    database
      .prepare("SELECT group_concat(key, ' ' ORDER BY entry) FROM _stockade_requests")
      .pluck()
      .get(),
  );

test('each insert evicts up to two expired keys, of any user', (context) => {
  const directory = temporaryDirectory(context);
  const clock = new ManualClock();
  const writer = writerIn(context, directory, { clock });
  for (const key of ['a', 'b', 'c']) execute(writer, ['SELECT 1'], { key });
  clock.advance(idempotencyRetentionMs + 1);
  execute(writer, ['SELECT 1'], { key: 'late', user: 'bob' });
  assert.equal(storedKeysIn(directory), 'c late');
});

test('DOS-40 a user at the limit evicts only its own oldest key, and no transaction of another', (context) => {
  const db = new Replicas(context, table);
  const send = (user: string, key: string) => execute(db.leader, ['SELECT 1'], { user, key });
  db.begin(1);
  db.finish();
  send('ada', 'a1');
  send('bob', 'b1');
  withDatabase(db.directory, (database) =>
    database.exec(`UPDATE _stockade_request_totals
      SET requests = ${idempotencyKeysPerUserMax - 1} WHERE user = 'bob'`),
  );
  send('bob', 'b2');
  assert.equal(storedKeysIn(db.directory), 'a1 b1 b2');
  send('bob', 'b3');
  send('bob', 'b4');
  assert.equal(storedKeysIn(db.directory), 'a1 b3 b4');
  assert.equal(execute(db.leader, [], { interactive: interactiveOf(1) }).kind, 'repeated');
});

test("DOS-40 large requests evict no key, and only their own user's results", (context) => {
  const writer = setUp(context);
  const retryBoth = () =>
    ['ada', 'bob'].map((user) => textOf(execute(writer, insert, { key: 'k', user })));
  retryBoth();
  execute(writer, ['DELETE FROM t'], { key: 'delete', user: 'bob' });
  const emptyStatements = Array.from({ length: 100_000 }, () => '');
  const reservedBytes = 64 * emptyStatements.length;
  for (let bytes = 0; bytes <= idempotencyResultBytesPerUserMax; bytes += reservedBytes) {
    execute(writer, emptyStatements, { key: `large${bytes}`, user: 'bob' });
  }
  const [ada = '', bob = ''] = retryBoth();
  assert.match(ada, /^entry 2: .*\[\[1\]\]/);
  assert.match(bob, /^entry 3: a statement failed when the request was first sent/);
  const deleted = execute(writer, ['DELETE FROM t'], { key: 'delete', user: 'bob' });
  assert.equal(textOf(deleted), 'entry 4: lost');
});

test('a key with a mark is refused once it has expired, whether or not it was evicted', (context) => {
  const clock = new ManualClock();
  const writer = writerIn(context, temporaryDirectory(context), { clock });
  execute(writer, [table]);
  const send = (key: string, since: number) => execute(writer, insert, { key, since }).kind;
  assert.deepEqual([send('k', 1), send('k', 1)], ['results', 'repeated']);
  clock.advance(idempotencyRetentionMs + 1);
  assert.throws(() => send('k', 1), { code: 'mark_required' });
  execute(writer, ['SELECT 1'], { key: 'evicts', user: 'bob' });
  assert.throws(() => send('k', 1), { code: 'mark_required' });
  assert.equal(send('later', 2), 'results', 'no key after this mark is gone');
});

const chargesIn = (directory: string): unknown =>
  withDatabase(directory, (database) =>
    database
      .prepare('SELECT result_bytes, length(results) FROM _stockade_requests ORDER BY entry')
      .raw()
      .all(),
  );

test('all replicas charge a write with a mark for its results, and others as 1.5 did', (context) => {
  const db = new Replicas(context, table);
  db.send(['INSERT INTO t(v) VALUES (1)'], { key: 'old' });
  db.send(['INSERT INTO t(v) VALUES (2) RETURNING hex(zeroblob(300))'], { key: 'old-long' });
  db.send(['INSERT INTO t(v) VALUES (3)'], { key: 'new', since: 1 });
  db.send(['INSERT INTO t(v) VALUES (4) RETURNING hex(zeroblob(300)) AS a'], {
    key: 'long',
    since: 1,
  });
  assert.deepEqual(chargesIn(db.directory), [
    [128, 38],
    [128, null],
    [64 + 38, 38],
    [64 + 650, 650],
  ]);
  assert.deepEqual(chargesIn(db.followerDirectory), chargesIn(db.directory));
});

test("DOS-40 a flood of long results is bounded, and drops only its own user's", (context) => {
  const directory = temporaryDirectory(context);
  const writer = writerIn(context, directory);
  execute(writer, ['CREATE TABLE t AS SELECT 1 AS v']);
  const long = [`UPDATE t SET v = 1 RETURNING hex(zeroblob(${repeatableResultBytesMax / 2})) AS a`];
  const send = (user: string, key: string) =>
    textOf(execute(writer, long, { user, key, since: 1 }));
  send('ada', '0');
  const count = Math.ceil((1.1 * idempotencyResultBytesPerUserMax) / repeatableResultBytesMax);
  for (let key = 0; key < count; key++) send('bob', String(key));
  const bytes = withDatabase(directory, (database) =>
    database
      .prepare("SELECT sum(length(results)) FROM _stockade_requests WHERE user = 'bob'")
      .pluck()
      .get(),
  );
  assert.ok(Number(bytes) <= idempotencyResultBytesPerUserMax);
  assert.equal(send('bob', '0'), 'entry 3: lost');
  assert.match(send('bob', String(count - 1)), /0000/);
  assert.match(send('ada', '0'), /^entry 2: .*0000/);
});
