// Snapshots in real reader processes: who can end them, and their limits.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { createLogger } from '#base/telemetry/logger.ts';
import { ReaderPool } from '#db/workers/reader/reader-pool.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { executeJson, statementTableOf, temporaryDirectory, writerIn } from '#test/db/support.ts';
import { endless } from '#test/e2e/support/token-users.ts';
import { rowsSql } from '#test/service/server-pair.ts';

const timeoutMs = 600_000;
const counting = 'SELECT count(*) FROM t';

interface ReadOptions {
  readonly snapshot?: string;
  readonly beginsTransaction?: boolean;
  readonly deadlineMs?: number;
  readonly signal?: AbortSignal;
}

const setUp = (t: TestContext, readersMax: number, now = () => performance.now()) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(a)']);
  const pool = new ReaderPool({
    directory,
    readersMax,
    snapshots: { perUserMax: 3, usersMax: 2 },
    cores: 1,
    now,
    residentBytes: () => 0,
    log: createLogger('error', 'json', { node: 'test', part: 'api' }),
  });
  t.after(() => pool.close());
  const read = (user: string, texts: readonly string[], options: ReadOptions = {}) => {
    const { deadlineMs = timeoutMs, beginsTransaction = false, ...requester } = options;
    const common = { transaction: false, schemaIndex: 0, changesSchema: false, requestId: 'r' };
    const command = encodeCommand({ ...statementTableOf(texts), ...common, user });
    const request = { command, beginsTransaction, render: 1, rowsMax: 1e9, bytesMax: 1e12 };
    return pool.read({ user, rights: 'team', requestId: 'r', ...requester }, request, deadlineMs);
  };
  const snapshotOf = async (reading: ReturnType<typeof read>): Promise<string> => {
    const reply = await reading;
    return 'kind' in reply ? reply.code : (reply.snapshot ?? assert.fail());
  };
  return {
    pool,
    insert: () => executeJson(writer, ['INSERT INTO t VALUES (1)']),
    /** These two return the snapshot, or an error code. */
    begin: (user: string, options?: ReadOptions) =>
      snapshotOf(read(user, [], { ...options, beginsTransaction: true })),
    stream: (user: string) => snapshotOf(read(user, [rowsSql(-1)])),
    more: (user: string, snapshot: string) =>
      snapshotOf(pool.readMore({ user, requestId: 'r', snapshot }, timeoutMs)),
    /** The first value, or the error. */
    value: async (user: string, sql: string, options?: ReadOptions): Promise<string> => {
      const reply = await read(user, [sql], options);
      if ('kind' in reply) return `${reply.code}: ${reply.message}`;
      return String(JSON.parse(reply.json.toString()).values[0][0]);
    },
  };
};

test("READ-05 a runaway query ends no other user's snapshot, and snapshots keep no user waiting", async (t) => {
  const { begin, stream, more, value, insert } = setUp(t, 1);
  assert.equal(await value('ada', counting), '0');
  const [result, runaway] = await Promise.all([
    stream('ada'),
    value('eve', endless, { deadlineMs: 2000 }),
  ]);
  const snapshot = await begin('bob');
  insert();
  assert.match(runaway, /^timeout/);
  assert.match(await value('eve', endless, { deadlineMs: 500 }), /^timeout/);
  assert.equal(await value('carl', counting), '1');
  assert.equal(await more('ada', result), result);
  assert.equal(await value('bob', counting, { snapshot }), '0');
});

test('READ-05 a runaway query in the message that begins a transaction runs on another reader', async (t) => {
  const { begin, value } = setUp(t, 4);
  for (let run = 0; run < 50; run++) await value('ada', counting);
  const [snapshot, runaway] = await Promise.all([
    begin('bob'),
    value('eve', endless, { deadlineMs: 300 }),
  ]);
  assert.match(runaway, /^timeout: the statement/);
  assert.equal(await value('bob', counting, { snapshot }), '0');
});

test("a user's transactions share a reader, which only a runaway step of one of them ends", async (t) => {
  const { pool, begin, value, insert } = setUp(t, 4);
  const first = await begin('ada');
  insert();
  const second = await begin('ada');
  assert.equal(pool.pids().length, 1);
  assert.match(await value('ada', endless, { deadlineMs: 500 }), /^timeout/);
  const counts = [first, second].map((snapshot) => value('ada', counting, { snapshot }));
  assert.deepEqual(await Promise.all(counts), ['0', '1']);
  const [runaway, waiting] = await Promise.all([
    value('ada', endless, { snapshot: first, deadlineMs: 100 }),
    value('ada', counting, { snapshot: second }),
  ]);
  assert.match(runaway, /^timeout/);
  assert.match(waiting, /^transaction_ended: .*reader process was stopped/);
  assert.match(await value('ada', counting, { snapshot: first }), /^transaction_ended/);
});

test('a cancelled read leaves no snapshot of its own, and the others of its reader intact', async (t) => {
  const { pool, begin, value } = setUp(t, 1);
  const snapshot = await begin('ada');
  const abort = new AbortController();
  const cancelled = value('ada', rowsSql(-1), { signal: abort.signal });
  abort.abort();
  assert.match(await cancelled, /^killed/);
  assert.equal(await value('ada', counting, { snapshot }), '0');
  pool.closeSnapshot(snapshot);
  assert.equal(await value('ada', counting), '0');
  assert.deepEqual([pool.snapshots, pool.killed, pool.pids().length], [0, 0, 1]);
});

test('a reader that is slow to begin an abandoned transaction keeps its snapshots', async (t) => {
  let skippedMs = 0;
  const { pool, begin, value } = setUp(t, 2, () => performance.now() + skippedMs);
  const snapshot = await begin('ada');
  const pid = pool.pids()[0] ?? assert.fail();
  // As on an overloaded machine.
  process.kill(pid, 'SIGSTOP');
  const abort = new AbortController();
  const abandoned = begin('ada', { signal: abort.signal });
  abort.abort();
  assert.equal(await abandoned, 'killed');
  skippedMs = 10_000;
  // This waits for a new reader, while the pool checks the deadlines.
  assert.equal(await value('bob', counting), '0');
  assert.equal(pool.killed, 0);
  process.kill(pid, 'SIGCONT');
  assert.equal(await value('ada', counting, { snapshot }), '0');
  assert.equal(pool.snapshots, 1);
});

test('READ-04 snapshots are limited per user and by the number of their users', async (t) => {
  const { pool, begin, stream, value } = setUp(t, 2);
  const first = await begin('ada');
  await Promise.all([begin('ada'), stream('ada')]);
  assert.deepEqual([await begin('ada'), await stream('ada')], ['queue_full', 'queue_full']);
  await begin('bob');
  assert.deepEqual([await begin('eve'), await stream('eve')], ['queue_full', 'queue_full']);
  assert.deepEqual([await value('ada', counting), await value('eve', counting)], ['0', '0']);
  pool.closeSnapshot(first);
  await begin('ada');
  assert.equal(pool.snapshots, 4);
});

test('READ-04 for a checkpoint, new transactions wait and old snapshots are ended', async (t) => {
  const { pool, begin, stream, more, value } = setUp(t, 1);
  const [snapshot, result] = [await begin('ada'), await stream('ada')];
  assert.ok((pool.oldestSlowMs() ?? 0) > 0);
  pool.hold(true);
  const delayed = begin('ada');
  assert.equal(await value('ada', counting, { snapshot }), '0');
  assert.equal(pool.snapshots, 2);
  pool.endOlderThan(timeoutMs);
  assert.equal(pool.snapshots, 2);
  pool.endOlderThan(0);
  assert.match(await value('ada', counting, { snapshot }), /^transaction_ended: .*write-ahead log/);
  assert.equal(await more('ada', result), 'transaction_ended');
  pool.hold(false);
  const later = await delayed;
  assert.equal(await value('ada', counting, { snapshot: later }), '0');
  pool.renew();
  assert.match(await value('ada', counting, { snapshot: later }), /database was replaced/);
});
