// The reader pool with real processes and a real database: deadlines, cancellation and fairness
// between users.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { Principal, TableRules } from '#auth/principal.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import { systemEffects } from '#io/effects.ts';
import { residentBytesOf } from '#io/proc.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { renderBits } from '#protocol/outcome.ts';
import { createLogger } from '#telemetry/logger.ts';
import { execute } from '#test/db/support.ts';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import { eventually } from '#test/e2e/support/cluster.ts';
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
  processesMax = 128,
): ReaderPool => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-pool-'));
  const writer = openWriter({ dataDirectory: directory, ...systemEffects });
  if (schema.length > 0) execute(writer, schema);
  writer.close();
  const pool = new ReaderPool({
    directory,
    readersMax,
    processesMax,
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

/** The rights of the user `team/ada` are `team`. Other users have rights of their own. */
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
  const [rights] = user.split('/');
  // A signal cancels one job.
  const signal = AbortSignal.any([abort.signal]);
  const requester = { user, rights, requestId, texts: [sql], signal };
  return pool.read(requester, request, deadlineMs);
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
  const second = query(pool, 'bea', endless).then((reply) =>
    results.push(`second ${rowsOf(reply)}`),
  );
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
  const pipelined = query(pool, 'ada', endless, timeoutMs, 'pipelined');
  const other = query(pool, 'ada', 'SELECT 1', timeoutMs, 'other');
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
  const pipelined = query(pool, 'ada', endless, timeoutMs, 'pipelined');
  cancel('pipelined');
  assert.equal(rowsOf(await pipelined), 'killed');
  assert.equal(rowsOf(await first), selectOneResult);
  // The reader is running a cancelled job, so it is replaced.
  assert.equal(rowsOf(await query(pool, 'ada', 'SELECT 1')), selectOneResult);
});

test('a read queued after a slow one completes on another reader first', async (t) => {
  const pool = openPool(t, 3);
  await query(pool, 'ada', 'SELECT 1');
  let isSlowDone = false;
  const slow = query(pool, 'ada', endless, timeoutMs, 'slow').then((reply) => {
    isSlowDone = true;
    return reply;
  });
  const others = await Promise.all(
    Array.from({ length: 20 }, () => query(pool, 'ada', 'SELECT 1')),
  );
  assert.deepEqual(new Set(others.map(rowsOf)), new Set([selectOneResult]));
  assert.equal(isSlowDone, false);
  cancel('slow');
  assert.equal(rowsOf(await slow), 'killed');
});

test('the reply to a fast read does not wait for an endless read in the same batch', async (t) => {
  const pool = openPool(t, 1);
  await query(pool, 'ada', 'SELECT 1');
  const batch = [query(pool, 'ada', 'SELECT 1'), query(pool, 'ada', endless, timeoutMs, 'endless')];
  await batch[0];
  cancel('endless');
  assert.deepEqual((await Promise.all(batch)).map(rowsOf), [selectOneResult, 'killed']);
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
    { user: 'eve', rights: 'eve', requestId: 'r' },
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

test('a moved read that also starts on its original reader is killed there', () => {
  const job = { user: 'eve', isDone: false, sinceMs: 0, deadlineMs: 9000, runMs: 9000 } as Job;
  const process = { channel: {} } as PooledReader['process'];
  const busy = { ...createPooledReader(process), ready: true, inFlight: [{ job, moved: true }] };
  const killCode = (reader: PooledReader, now: number) =>
    killReasonOf(reader, job, now, () => 0)?.code;
  const alone = { ...busy, inFlight: [{ job, moved: false }] };
  assert.deepEqual(
    [killCode(busy, 250), killCode(busy, 251), killCode(alone, 251)],
    [undefined, 'timeout', undefined],
  );
});

test('READ-01 a user who destroys readers waits for each replacement, and others keep theirs', async (t) => {
  // The pool is full, so these users may share its readers.
  const pool = openPool(t, 2, undefined, [], 2);
  await query(pool, 'team/bob', 'SELECT 1');
  await query(pool, 'team/eve', 'SELECT 1');
  const [ofBob = 0] = pool.pids();
  while (pool.killed < 2) {
    const attack = [1, 2, 3, 4].map(() => query(pool, 'team/eve', endless, 200));
    assert.deepEqual(new Set((await Promise.all(attack)).map(rowsOf)), new Set(['timeout']));
    assert.ok(pool.pids().includes(ofBob));
    assert.equal(rowsOf(await query(pool, 'team/bob', 'SELECT 1')), selectOneResult);
  }
});

/** The process that runs a read: the one that the pool kills to cancel it. */
const readerOf = async (pool: ReaderPool, user: string): Promise<number | undefined> => {
  const read = query(pool, user, endless, timeoutMs, 'probe');
  await eventually('the read runs', async () => pool.oldestMs() > 0);
  const before = pool.pids();
  cancel('probe');
  await read;
  return before.find((pid) => !pool.pids().includes(pid));
};

test('READ-06 each user has a reader of its own, and a spare waits for the next user', async (t) => {
  const pool = openPool(t, 4);
  const counts: number[] = [];
  for (const user of ['team/ada', 'team/ada', 'team/bob', 'team/ada', 'team/eve']) {
    await query(pool, user, 'SELECT 1');
    counts.push(pool.pids().length);
  }
  assert.deepEqual(counts, [1, 1, 2, 2, 4]);
  const [, ofBob, , spare] = pool.pids();
  assert.deepEqual(
    [await readerOf(pool, 'carl'), await readerOf(pool, 'team/bob')],
    [spare, ofBob],
  );
});

test('READ-06 in a full pool, users with equal rights share readers, and others never do', async (t) => {
  const pool = openPool(t, 1, undefined, [], 2);
  const users = Array.from({ length: 50 }, (_, at) => `team/${at}`);
  const reads = Promise.all(users.map((user) => query(pool, user, 'SELECT 1')));
  const used = pool.pids();
  assert.deepEqual(new Set((await reads).map(rowsOf)), new Set([selectOneResult]));
  assert.deepEqual([used.length, pool.pids()], [2, used]);
  assert.ok(!used.includes((await readerOf(pool, 'eve')) ?? assert.fail()));
  assert.equal(pool.pids().length, 2);
});

test('READ-06 rights are equal only with the same permissions and table rules', () => {
  const rightsOf = (name: string, read?: readonly string[], ...more: readonly 'execute'[]) => {
    const permissions = new Set(['query', ...more] as const);
    return new Principal(name, { permissions, tables: read && new TableRules(read, []) }).rights;
  };
  assert.equal(rightsOf('ada', ['a', 'b']), rightsOf('bob', ['B', 'A']));
  const variants = [undefined, [], ['a'], ['*']].map((read) => rightsOf('ada', read));
  assert.equal(new Set([...variants, rightsOf('ada', undefined, 'execute')]).size, 5);
});

test('READ-02 while endless reads hold all the readers that they may, SQL is still authorized', async (t) => {
  const pool = openPool(t, 1, undefined, [], 2);
  await query(pool, 'team/eve', 'SELECT 1');
  const reads = ['team/eve', 'team/max'].map((user) => query(pool, user, endless, timeoutMs, 'e'));
  const requester = { user: 'team/ada', rights: 'team', requestId: 'r' };
  const reply = await pool.authorize(requester, { texts: ['SELECT 2'] }, timeoutMs);
  assert.ok('authorizations' in reply);
  cancel('e');
  await Promise.all(reads);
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

test('a user who always has reads in flight lets others take their turn', async (t) => {
  const pool = openPool(t, 1, undefined, [], 1);
  let isDone = false;
  const greedy = Array.from({ length: 100 }, async () => {
    while (!isDone) await query(pool, 'team/eve', 'SELECT 1');
  });
  await query(pool, 'team/eve', 'SELECT 1');
  for (const user of ['team/ada', 'bob'])
    assert.equal(rowsOf(await query(pool, user, 'SELECT 1')), selectOneResult);
  isDone = true;
  await Promise.all(greedy);
});

test('in a full pool, users who keep their own readers busy do not starve one who has none', () => {
  const now = 1000;
  const jobOf = (user: string, sinceMs: number) =>
    ({ user, rights: 'team', texts: ['SELECT 1'], sinceMs }) as unknown as Job;
  const readerOf = (user: string): PooledReader => ({
    ...createPooledReader({} as PooledReader['process']),
    ready: true,
    user,
    rights: 'team',
    headSinceMs: now,
    inFlight: user === 'idle' ? [] : [{ job: jobOf(user, now), moved: false }],
  });
  const readers = ['ada', 'bob', 'idle', 'idle'].map(readerOf);
  const limits = { readersMax: 4, processesMax: readers.length, cores: 1 };
  const scheduler = new ReaderScheduler(new Set(readers), limits);
  assert.equal(scheduler.vacancyFor(jobOf('eve', now), now), undefined);
  assert.equal(scheduler.vacancyFor(jobOf('eve', 0), now)?.kind, 'take');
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
