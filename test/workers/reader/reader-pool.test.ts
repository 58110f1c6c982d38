// The reader pool with real processes and a real database: deadlines, cancellation and fairness
// between users.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { openWriter } from '#db/writer/open-writer.ts';
import { systemEffects } from '#io/effects.ts';
import { residentBytesOf } from '#io/proc.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { renderBits } from '#protocol/outcome.ts';
import { createLogger } from '#telemetry/logger.ts';
import { execute } from '#test/db/support.ts';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import {
  createPooledReader,
  type Job,
  type PooledReader,
  waitingMax,
} from '#workers/reader/reader-jobs.ts';
import type { ReaderRows } from '#workers/reader/reader-main.ts';
import { ReaderPool } from '#workers/reader/reader-pool.ts';
import { killReasonOf, ReaderScheduler } from '#workers/reader/reader-scheduler.ts';

const endless =
  'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c';
const timeoutMs = 600_000;

/** The total number of reads sent to readers. */
let sentCount = 0;

const openPool = (
  t: TestContext,
  readersMax: number,
  now = () => performance.now(),
  schema: readonly string[] = [],
): ReaderPool => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-pool-'));
  const writer = openWriter({ dataDirectory: directory, ...systemEffects });
  if (schema.length > 0) execute(writer, schema);
  writer.close();
  const pool = new ReaderPool({
    directory,
    readersMax,
    cores: 1,
    now,
    residentBytes: (pid) => residentBytesOf(pid, systemEffects.files),
    log: createLogger('error', 'json', { node: 'test', part: 'api' }),
  });
  t.after(() => {
    pool.close();
    rmSync(directory, { recursive: true });
  });
  return pool;
};

/** Aborts the reads of a request, by its id. */
const requests = new Map<string, AbortController>();

const cancel = (requestId: string): void => {
  requests.get(requestId)?.abort();
  requests.delete(requestId);
};

const query = (
  pool: ReaderPool,
  user: string,
  sql: string,
  deadlineMs = timeoutMs,
  requestId = 'r',
  positional: readonly bigint[] = [],
): Promise<ReaderRows | { readonly code: string }> => {
  const command = encodeCommand({
    texts: [sql],
    statements: [{ text: 0, positional, named: [] }],
    transaction: false,
    schemaIndex: 0,
    changesSchema: false,
    user,
    requestId: 'r',
  });
  const render = renderBits.wanted | renderBits.rows;
  const request = {
    render,
    rowsMax: 1000,
    bytesMax: 1_000_000,
    get command() {
      sentCount += 1;
      return command;
    },
  };
  const abort = (requestId === 'r' ? undefined : requests.get(requestId)) ?? new AbortController();
  requests.set(requestId, abort);
  return pool.read({ user, requestId, texts: [sql], signal: abort.signal }, request, deadlineMs);
};

const rowsOf = (reply: ReaderRows | { readonly code: string }): string =>
  'json' in reply ? reply.json.toString() : reply.code;

const selectOneResult = '{"columns":["1"],"types":["integer"],"values":[[1]]}';

test('an endless read is killed at its deadline, and its reader is replaced', async (t) => {
  const pool = openPool(t, 1);
  assert.equal(rowsOf(await query(pool, 'ada', 'SELECT 1')), selectOneResult);
  assert.equal(rowsOf(await query(pool, 'ada', endless, 300)), 'timeout');
  assert.equal(pool.killed, 1);
  assert.equal(rowsOf(await query(pool, 'ada', 'SELECT 1')), selectOneResult);
});

test('EXT-03 a crash fails the read that caused it, not those in the same batch', async (t) => {
  const pool = openPool(t, 1, undefined, [
    'CREATE VIRTUAL TABLE v USING vec0(e float[2], label text)',
    "INSERT INTO v(e, label) VALUES ('[1,1]', 'longer than twelve bytes')",
  ]);
  const sql = "SELECT rowid FROM v WHERE e MATCH '[1,1]' AND k = 1 AND label >= iif(?, 'a', NULL)";
  const search = async (hasLabel: bigint): Promise<string> =>
    rowsOf(await query(pool, 'ada', sql, timeoutMs, 'r', [hasLabel]));
  // Replies are batched once the text has been fast often enough.
  for (let count = 0; count < 500; count++) await search(1n);
  const found = await search(1n);
  assert.match(found, /"values":\[\[1\]\]/);
  assert.deepEqual(await Promise.all([1n, 1n, 0n, 1n].map(search)), [
    found,
    found,
    'statement_too_expensive',
    found,
  ]);
});

test('a reply that arrived while this process was paused does not time out', async (t) => {
  const pool = openPool(t, 1);
  const pauseMs = 300;
  const responded = async (): Promise<boolean> => {
    // The previous attempt may have killed the reader, so wait until one is ready.
    await query(pool, 'ada', 'SELECT 1');
    const read = query(pool, 'ada', 'SELECT 1', pauseMs / 2);
    // The request has been sent. Timers will fire before the reply is read.
    await new Promise((resolve) => setImmediate(resolve));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, pauseMs);
    return rowsOf(await read) === selectOneResult;
  };
  // On a busy machine the reader may take longer than the pause.
  for (let tries = 1; !(await responded()); tries += 1) assert.ok(tries < 50);
});

test('the oldest read that blocks the WAL is killed, but not one that has just started', async (t) => {
  const pool = openPool(t, 2);
  await query(pool, 'ada', 'SELECT 1');
  assert.equal(pool.killOldest(0), false, 'no read is running');
  const results: string[] = [];
  const first = query(pool, 'ada', endless).then((reply) => results.push(`first ${rowsOf(reply)}`));
  assert.equal(pool.killOldest(timeoutMs), false);
  // The second read needs another reader, which starts because the first is busy. A read sent
  // before both are busy may still complete.
  const second = query(pool, 'bea', endless).then((reply) =>
    results.push(`second ${rowsOf(reply)}`),
  );
  while (rowsOf(await query(pool, 'eve', 'SELECT 1', 1000)) !== 'timeout');
  while (!pool.killOldest(100)) await new Promise((resolve) => setTimeout(resolve, 20));
  await first;
  assert.deepEqual(results, ['first timeout']);
  // The second read may have started only after the first was killed.
  while (results.length < 2) {
    pool.killOldest(100);
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  await second;
  assert.equal(rowsOf(await query(pool, 'eve', 'SELECT 1')), selectOneResult);
});

test('cancelling a running or waiting read ends it at once and affects no other', async (t) => {
  const pool = openPool(t, 1);
  await query(pool, 'ada', 'SELECT 1');
  const running = query(pool, 'ada', endless, timeoutMs, 'endless');
  // Pipelined to the same reader, after the endless read.
  const pipelined = query(pool, 'bea', endless, timeoutMs, 'pipelined');
  const other = query(pool, 'eve', 'SELECT 1', timeoutMs, 'other');
  cancel('pipelined');
  assert.equal(rowsOf(await pipelined), 'killed');
  assert.equal(pool.killed, 0, 'the reader is running another job');
  cancel('endless');
  assert.equal(rowsOf(await running), 'killed');
  assert.equal(rowsOf(await other), selectOneResult);
});

test('a read cancelled before it starts does not block its reader', async (t) => {
  const pool = openPool(t, 1);
  await query(pool, 'ada', 'SELECT 1');
  const slow =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x+1 FROM c LIMIT 200000) SELECT 1 FROM c WHERE x = 1';
  const first = query(pool, 'ada', slow, timeoutMs, 'first');
  const pipelined = query(pool, 'bea', endless, timeoutMs, 'pipelined');
  cancel('pipelined');
  assert.equal(rowsOf(await pipelined), 'killed');
  assert.equal(rowsOf(await first), selectOneResult);
  // The reader is running a cancelled job, so it is replaced.
  assert.equal(rowsOf(await query(pool, 'eve', 'SELECT 1')), selectOneResult);
});

test('a read queued after a slow one completes on another reader first', async (t) => {
  const pool = openPool(t, 2);
  await query(pool, 'ada', 'SELECT 1');
  let isSlowDone = false;
  const slow = query(pool, 'ada', endless, timeoutMs, 'slow').then((reply) => {
    isSlowDone = true;
    return reply;
  });
  const others = await Promise.all(
    Array.from({ length: 20 }, () => query(pool, 'bea', 'SELECT 1')),
  );
  assert.deepEqual(new Set(others.map(rowsOf)), new Set([selectOneResult]));
  assert.equal(isSlowDone, false);
  cancel('slow');
  assert.equal(rowsOf(await slow), 'killed');
});

test('the reply to a fast read does not wait for an endless read in the same batch', async (t) => {
  const pool = openPool(t, 1);
  await query(pool, 'ada', 'SELECT 1');
  const batch = [query(pool, 'ada', 'SELECT 1'), query(pool, 'eve', endless, 4000)];
  assert.deepEqual((await Promise.all(batch)).map(rowsOf), [selectOneResult, 'timeout']);
});

test("a previously fast text that never finishes does not delay another user's reply", async (t) => {
  const pool = openPool(t, 1);
  const counts =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT ?) SELECT max(x) FROM c';
  await query(pool, 'ada', 'SELECT 1');
  for (let run = 0; run < 200; run++) await query(pool, 'eve', counts, timeoutMs, 'r', [1n]);
  const honest = query(pool, 'ada', 'SELECT 1', 20_000);
  const hostile = query(pool, 'eve', counts, timeoutMs, 'hostile', [-1n]);
  assert.equal(rowsOf(await honest), selectOneResult);
  cancel('hostile');
  assert.equal(rowsOf(await hostile), 'killed');
});

test('while slow reads are delayed, key lookups and authorization proceed, and delayed reads can be cancelled', async (t) => {
  const pool = openPool(t, 1);
  const slow =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x+1 FROM c LIMIT 1000000) SELECT 1 FROM c WHERE x = 1';
  for (let run = 0; run < 3; run++) await query(pool, 'eve', slow);
  assert.equal(pool.hasSlowReads(), false);
  pool.hold('slow-texts');
  sentCount = 0;
  const held = query(pool, 'eve', slow);
  assert.equal(rowsOf(await query(pool, 'eve', 'SELECT 1')), selectOneResult);
  pool.hold('slow-users');
  const cancelled = query(pool, 'eve', 'SELECT 3', 1, 'ended');
  const authorized = await pool.authorize(
    { user: 'eve', requestId: 'r' },
    { texts: ['SELECT 2'] },
    timeoutMs,
  );
  assert.ok('authorizations' in authorized);
  assert.equal(sentCount, 1);
  cancel('ended');
  assert.equal(rowsOf(await cancelled), 'killed');
  pool.hold('none');
  assert.equal(rowsOf(await held), selectOneResult);
});

test("a read is not queued after another user's while a reader is idle", async (t) => {
  const pool = openPool(t, 2);
  const slow =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x+1 FROM c LIMIT 1000000) SELECT 1 FROM c WHERE x = 1';
  // Until both readers are ready, the read is sent twice.
  for (let tries = 0; ; tries++) {
    assert.ok(tries < 200);
    for (let run = 0; run < 40; run++) await query(pool, 'eve', 'SELECT 1');
    sentCount = 0;
    await Promise.all([query(pool, 'eve', slow), query(pool, 'ada', 'SELECT 1')]);
    if (sentCount === 2 && pool.pids().length === 2) return;
  }
});

test('a flood of slow reads causes little duplicate work and kills no reader', async (t) => {
  const pool = openPool(t, 2);
  const slow =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x+1 FROM c LIMIT 300000) SELECT 1 FROM c WHERE x = 1';
  for (let run = 0; run < 3; run++) await query(pool, 'eve', slow);
  const [reader = 0] = pool.pids();
  sentCount = 0;
  const replies = await Promise.all(Array.from({ length: 40 }, () => query(pool, 'eve', slow)));
  assert.deepEqual(new Set(replies.map(rowsOf)), new Set([selectOneResult]));
  assert.equal(pool.killed, 0);
  assert.ok(pool.pids().includes(reader));
  // A reader runs every job that it is sent.
  assert.ok(sentCount >= 40 && sentCount < 80, `40 reads were sent ${sentCount} times`);
});

test('one user with many endless reads never occupies the last reader', async (t) => {
  const pool = openPool(t, 2);
  await query(pool, 'eve', 'SELECT 1');
  let finishedCount = 0;
  const greedy = Array.from({ length: 6 }, () =>
    query(pool, 'eve', endless, timeoutMs, 'greedy').finally(() => {
      finishedCount += 1;
    }),
  );
  assert.equal(rowsOf(await query(pool, 'bob', 'SELECT 1')), selectOneResult);
  assert.equal(finishedCount, 0);
  cancel('greedy');
  assert.deepEqual(new Set((await Promise.all(greedy)).map(rowsOf)), new Set(['killed']));
});

test('a moved read that also starts on its original reader counts as occupying it and is killed there', () => {
  const job = { user: 'eve', isDone: false, sinceMs: 0, deadlineMs: 9000, runMs: 9000 } as Job;
  const process = { channel: {} } as PooledReader['process'];
  const idle = { ...createPooledReader(process), ready: true };
  const busy = { ...createPooledReader(process), ready: true, inFlight: [{ job, moved: true }] };
  const scheduler = new ReaderScheduler(new Set([busy, idle]), 2);
  assert.equal(scheduler.readerFor('eve', 100), undefined);
  assert.equal(scheduler.readerFor('bob', 100), idle);
  const killCode = (reader: PooledReader, now: number) =>
    killReasonOf(reader, job, now, () => 0)?.code;
  const alone = { ...busy, inFlight: [{ job, moved: false }] };
  assert.deepEqual(
    [killCode(busy, 250), killCode(busy, 251), killCode(alone, 251)],
    [undefined, 'timeout', undefined],
  );
});

for (const errorCode of ['timeout', 'killed']) {
  test(`READ-01 a user whose reads end as ${errorCode} never leaves others without a running reader`, async (t) => {
    const pool = openPool(t, 2);
    await query(pool, 'eve', 'SELECT 1');
    const first = query(pool, 'eve', endless, timeoutMs, 'first');
    // The second reader starts for this read.
    await query(pool, 'bob', 'SELECT 1');
    const [, spare = 0] = pool.pids();
    cancel('first');
    await first;
    sentCount = 0;
    const next = query(pool, 'eve', endless, errorCode === 'timeout' ? 1 : timeoutMs, 'next');
    assert.equal(sentCount, 0, 'it waits for the replacement of the reader that it destroyed');
    if (errorCode === 'killed') cancel('next');
    assert.equal(rowsOf(await next), errorCode);
    assert.ok(pool.pids().includes(spare));
    while (pool.killed < 3) {
      const attack = [1, 2, 3, 4].map(() => query(pool, 'eve', endless, 50, 'attack'));
      if (errorCode === 'killed') cancel('attack');
      await Promise.all(attack);
      sentCount = 0;
      const honest = query(pool, 'bob', 'SELECT 1');
      assert.equal(sentCount, 1, 'a running reader takes it at once');
      assert.equal(rowsOf(await honest), selectOneResult);
    }
  });
}

test('READ-01 a user that keeps destroying readers waits, but only while others compete', () => {
  const ready = () => ({
    ...createPooledReader({ channel: {} } as PooledReader['process']),
    ready: true,
  });
  const scheduler = new ReaderScheduler(new Set([ready(), ready()]), 2);
  for (let kills = 0; kills < 10; kills++) scheduler.recordKill('eve', undefined, 0);
  assert.ok(scheduler.readerFor('eve', 0), 'it is the only user');
  for (const user of ['bob', 'eve']) scheduler.recordRun(user, 1, 0);
  for (const user of ['bob', 'eve']) scheduler.recordKill(user, undefined, 0);
  assert.ok(scheduler.readerFor('bob', 0), 'one timeout is tolerated');
  assert.equal(scheduler.readerFor('eve', 3999), undefined);
  assert.ok(scheduler.readerFor('eve', 4000));
});

test('SQLD-13 a read that uses more than a gigabyte of memory is killed', async (t) => {
  if (process.platform !== 'linux') return skipOutsideCi(t, '/proc exists only on Linux');
  const pool = openPool(t, 1);
  const wide = Array.from({ length: 40 }, (_, at) => `hex(zeroblob(${50_000_000 + at}))`);
  assert.equal(
    rowsOf(await query(pool, 'eve', `SELECT ${wide.join()}`)),
    'statement_too_expensive',
  );
  assert.equal(rowsOf(await query(pool, 'bob', 'SELECT 1')), selectOneResult);
});

test('users are served round robin, each in request order', async (t) => {
  const pool = openPool(t, 1);
  const responded: string[] = [];
  // No reader is running yet, so all of these are queued.
  const pending = ['a1', 'a2', 'a3', 'b1', 'c1', 'c2'].map((name) =>
    query(pool, name.slice(0, 1), `SELECT '${name}'`).then(() => responded.push(name)),
  );
  await Promise.all(pending);
  assert.deepEqual(responded, ['a1', 'b1', 'c1', 'a2', 'c2', 'a3']);
});

test('one user who overfills the queue does not displace others', async (t) => {
  const pool = openPool(t, 1);
  // No reader is running yet, so all of these are queued.
  const greedy = Array.from({ length: waitingMax + 1 }, () => query(pool, 'eve', 'SELECT 1'));
  assert.equal(rowsOf((await greedy.at(-1)) ?? { code: '' }), 'queue_full');
  const other = query(pool, 'bob', 'SELECT 1');
  assert.equal(rowsOf((await greedy.at(-2)) ?? { code: '' }), 'queue_full');
  assert.equal(rowsOf(await other), selectOneResult);
  const replies = (await Promise.all(greedy)).map(rowsOf);
  assert.equal(replies.filter((reply) => reply === selectOneResult).length, waitingMax - 1);
});

test('a closed pool refuses waiting and new reads', async (t) => {
  const pool = openPool(t, 1);
  const waiting = query(pool, 'ada', 'SELECT 1');
  pool.close();
  assert.equal(rowsOf(await waiting), 'shutting_down');
  assert.equal(rowsOf(await query(pool, 'ada', 'SELECT 1')), 'queue_full');
});

test('idle readers exit, and the next start does not count against a deadline', async (t) => {
  let skippedMs = 0;
  const pool = openPool(t, 2, () => performance.now() + skippedMs);
  const slow = query(pool, 'eve', endless, timeoutMs, 'slow');
  assert.equal(rowsOf(await query(pool, 'bob', 'SELECT 1')), selectOneResult);
  cancel('slow');
  await slow;
  assert.equal(pool.pids().length, 2);
  while (pool.pids().length > 0) {
    skippedMs += 10_000;
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  const next = query(pool, 'carol', 'SELECT 1');
  skippedMs += 2 * timeoutMs;
  assert.equal(rowsOf(await next), selectOneResult);
});
