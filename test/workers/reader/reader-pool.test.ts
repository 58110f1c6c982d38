// The reader pool with real processes and a real database: deadlines, cancellation and fairness
// between users.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { openWriter } from '#db/writer/open-writer.ts';
import { systemEffects } from '#io/effects.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { renderBits } from '#protocol/outcome.ts';
import { createLogger } from '#telemetry/logger.ts';
import { residentBytesOf } from '#telemetry/process-metrics.ts';
import { type Job, type PooledReader, pooled, waitingMax } from '#workers/reader/reader-jobs.ts';
import { ReaderPool } from '#workers/reader/reader-pool.ts';
import type { ReaderRows } from '#workers/reader/reader-rpc.ts';
import { endOf, ReaderScheduler } from '#workers/reader/reader-scheduler.ts';

const endless =
  'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c';
const timeoutMs = 600_000;

/** The total number of reads sent to readers. */
let sent = 0;

const openPool = (
  t: TestContext,
  readersMax: number,
  now = () => performance.now(),
): ReaderPool => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-pool-'));
  openWriter({ dataDirectory: directory, ...systemEffects }).close();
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

const ask = (
  pool: ReaderPool,
  user: string,
  sql: string,
  deadlineMs = timeoutMs,
  requestId = 'r',
  positional: readonly bigint[] = [],
) =>
  new Promise<ReaderRows | { readonly code: string }>((resolve) => {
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
        sent += 1;
        return command;
      },
    };
    pool.read({ user, requestId, texts: [sql] }, request, deadlineMs, resolve);
  });

const rowsOf = (reply: ReaderRows | { readonly code: string }): string =>
  'json' in reply ? reply.json.toString() : reply.code;

const one = '{"columns":["1"],"types":["integer"],"values":[[1]]}';

test('an endless read is killed at its deadline, and its reader is replaced', async (t) => {
  const pool = openPool(t, 1);
  assert.equal(rowsOf(await ask(pool, 'ada', 'SELECT 1')), one);
  assert.equal(rowsOf(await ask(pool, 'ada', endless, 300)), 'timeout');
  assert.equal(pool.killed, 1);
  assert.equal(rowsOf(await ask(pool, 'ada', 'SELECT 1')), one);
});

test('a reply that arrived while this process was paused does not time out', async (t) => {
  const pool = openPool(t, 1);
  const pauseMs = 300;
  const responded = async (): Promise<boolean> => {
    // The previous attempt may have killed the reader, so wait until one is ready.
    await ask(pool, 'ada', 'SELECT 1');
    const read = ask(pool, 'ada', 'SELECT 1', pauseMs / 2);
    // The request has been sent. Timers will fire before the reply is read.
    await new Promise((resolve) => setImmediate(resolve));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, pauseMs);
    return rowsOf(await read) === one;
  };
  // On a busy machine the reader may take longer than the pause.
  for (let tries = 1; !(await responded()); tries += 1) assert.ok(tries < 50);
});

test('the oldest read that blocks the WAL is killed, but not one that has just started', async (t) => {
  const pool = openPool(t, 2);
  await ask(pool, 'ada', 'SELECT 1');
  assert.equal(pool.endOldest(0), false, 'no read is running');
  const ended: string[] = [];
  const first = ask(pool, 'ada', endless).then((reply) => ended.push(`first ${rowsOf(reply)}`));
  assert.equal(pool.endOldest(timeoutMs), false);
  // The second read needs another reader, which starts because the first is busy. A read sent
  // before both are busy may still complete.
  const second = ask(pool, 'bea', endless).then((reply) => ended.push(`second ${rowsOf(reply)}`));
  while (rowsOf(await ask(pool, 'eve', 'SELECT 1', 1000)) !== 'timeout');
  while (!pool.endOldest(100)) await new Promise((resolve) => setTimeout(resolve, 20));
  await first;
  assert.deepEqual(ended, ['first timeout']);
  // The second read may have started only after the first was killed.
  while (ended.length < 2) {
    pool.endOldest(100);
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  await second;
  assert.equal(rowsOf(await ask(pool, 'eve', 'SELECT 1')), one);
});

test('cancelling a running or waiting read ends it at once and affects no other', async (t) => {
  const pool = openPool(t, 1);
  await ask(pool, 'ada', 'SELECT 1');
  const running = ask(pool, 'ada', endless, timeoutMs, 'endless');
  // Pipelined to the same reader, after the endless read.
  const behind = ask(pool, 'bea', endless, timeoutMs, 'behind');
  const other = ask(pool, 'eve', 'SELECT 1', timeoutMs, 'other');
  assert.equal(pool.cancel('nobody'), false);
  assert.equal(pool.cancel('behind'), true);
  assert.equal(rowsOf(await behind), 'killed');
  assert.equal(pool.killed, 0, 'the reader is running another job');
  assert.equal(pool.cancel('endless'), true);
  assert.equal(rowsOf(await running), 'killed');
  assert.equal(pool.cancel('endless'), false, 'the read has already ended');
  assert.equal(rowsOf(await other), one);
});

test('a read cancelled before it starts does not block its reader', async (t) => {
  const pool = openPool(t, 1);
  await ask(pool, 'ada', 'SELECT 1');
  const slow =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x+1 FROM c LIMIT 200000) SELECT 1 FROM c WHERE x = 1';
  const first = ask(pool, 'ada', slow, timeoutMs, 'first');
  const behind = ask(pool, 'bea', endless, timeoutMs, 'behind');
  pool.cancel('behind');
  assert.equal(rowsOf(await behind), 'killed');
  assert.equal(rowsOf(await first), one);
  // The reader is running a cancelled job, so it is replaced.
  assert.equal(rowsOf(await ask(pool, 'eve', 'SELECT 1')), one);
});

test('a read queued after a slow one completes on another reader first', async (t) => {
  const pool = openPool(t, 2);
  await ask(pool, 'ada', 'SELECT 1');
  let slowIsOver = false;
  const slow = ask(pool, 'ada', endless, timeoutMs, 'slow').then((reply) => {
    slowIsOver = true;
    return reply;
  });
  const others = await Promise.all(Array.from({ length: 20 }, () => ask(pool, 'bea', 'SELECT 1')));
  assert.deepEqual(new Set(others.map(rowsOf)), new Set([one]));
  assert.equal(slowIsOver, false);
  assert.equal(pool.cancel('slow'), true);
  assert.equal(rowsOf(await slow), 'killed');
});

test('the reply to a fast read does not wait for an endless read in the same batch', async (t) => {
  const pool = openPool(t, 1);
  await ask(pool, 'ada', 'SELECT 1');
  const together = [ask(pool, 'ada', 'SELECT 1'), ask(pool, 'eve', endless, 4000)];
  assert.deepEqual((await Promise.all(together)).map(rowsOf), [one, 'timeout']);
});

test("a previously fast text that never finishes does not delay another user's reply", async (t) => {
  const pool = openPool(t, 1);
  const counts =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT ?) SELECT max(x) FROM c';
  await ask(pool, 'ada', 'SELECT 1');
  for (let run = 0; run < 200; run++) await ask(pool, 'eve', counts, timeoutMs, 'r', [1n]);
  const honest = ask(pool, 'ada', 'SELECT 1', 20_000);
  const hostile = ask(pool, 'eve', counts, timeoutMs, 'hostile', [-1n]);
  assert.equal(rowsOf(await honest), one);
  pool.cancel('hostile');
  assert.equal(rowsOf(await hostile), 'killed');
});

test('while slow reads are delayed, key lookups and authorization proceed, and delayed reads can be cancelled', async (t) => {
  const pool = openPool(t, 1);
  const slow =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x+1 FROM c LIMIT 1000000) SELECT 1 FROM c WHERE x = 1';
  for (let known = 0; known < 3; known++) await ask(pool, 'eve', slow);
  assert.equal(pool.hasSlow(), false);
  pool.hold('slow-texts');
  sent = 0;
  const held = ask(pool, 'eve', slow);
  assert.equal(rowsOf(await ask(pool, 'eve', 'SELECT 1')), one);
  pool.hold('slow-users');
  const ended = ask(pool, 'eve', 'SELECT 3', 1, 'ended');
  const authorized = await new Promise<object>((resolve) => {
    pool.authorize({ user: 'eve', requestId: 'r' }, { texts: ['SELECT 2'] }, timeoutMs, resolve);
  });
  assert.ok('authorizations' in authorized);
  assert.equal(sent, 1);
  assert.equal(pool.cancel('ended'), true);
  assert.equal(rowsOf(await ended), 'killed');
  pool.hold('none');
  assert.equal(rowsOf(await held), one);
});

test("a read is not queued after another user's while a reader is idle", async (t) => {
  const pool = openPool(t, 2);
  const slow =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x+1 FROM c LIMIT 1000000) SELECT 1 FROM c WHERE x = 1';
  // Until both readers are ready, the read is sent twice.
  for (let tries = 0; ; tries++) {
    assert.ok(tries < 200);
    for (let run = 0; run < 40; run++) await ask(pool, 'eve', 'SELECT 1');
    sent = 0;
    await Promise.all([ask(pool, 'eve', slow), ask(pool, 'ada', 'SELECT 1')]);
    if (sent === 2 && pool.pids().length === 2) return;
  }
});

test('a flood of slow reads causes little duplicate work and kills no reader', async (t) => {
  const pool = openPool(t, 2);
  const slow =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x+1 FROM c LIMIT 300000) SELECT 1 FROM c WHERE x = 1';
  for (let known = 0; known < 3; known++) await ask(pool, 'eve', slow);
  const [reader = 0] = pool.pids();
  sent = 0;
  const replies = await Promise.all(Array.from({ length: 40 }, () => ask(pool, 'eve', slow)));
  assert.deepEqual(new Set(replies.map(rowsOf)), new Set([one]));
  assert.equal(pool.killed, 0);
  assert.ok(pool.pids().includes(reader));
  // A reader runs every job that it is sent.
  assert.ok(sent >= 40 && sent < 80, `40 reads were sent ${sent} times`);
});

test('one user with many endless reads never occupies the last reader', async (t) => {
  const pool = openPool(t, 2);
  await ask(pool, 'eve', 'SELECT 1');
  let over = 0;
  const greedy = Array.from({ length: 6 }, () =>
    ask(pool, 'eve', endless, timeoutMs, 'greedy').finally(() => {
      over += 1;
    }),
  );
  assert.equal(rowsOf(await ask(pool, 'bob', 'SELECT 1')), one);
  assert.equal(over, 0);
  assert.equal(pool.cancel('greedy'), true);
  assert.deepEqual(new Set((await Promise.all(greedy)).map(rowsOf)), new Set(['killed']));
});

test('a moved read that also starts on its original reader counts as occupying it and is killed there', () => {
  const job = { user: 'eve', over: false, since: 0, deadlineMs: 9000, runMs: 9000 } as Job;
  const process = { channel: {} } as PooledReader['process'];
  const idle = { ...pooled(process), ready: true };
  const busy = { ...pooled(process), ready: true, flights: [{ job, moved: true }] };
  const scheduler = new ReaderScheduler(new Set([busy, idle]), 2);
  assert.equal(scheduler.readerFor('eve', 100), undefined);
  assert.equal(scheduler.readerFor('bob', 100), idle);
  const isEnded = (reader: PooledReader, now: number) => endOf(reader, job, now, () => 0)?.code;
  const alone = { ...busy, flights: [{ job, moved: false }] };
  assert.deepEqual(
    [isEnded(busy, 250), isEnded(busy, 251), isEnded(alone, 251)],
    [undefined, 'timeout', undefined],
  );
});

for (const how of ['timeout', 'killed']) {
  test(`READ-01 a user whose reads end as ${how} never leaves others without a running reader`, async (t) => {
    const pool = openPool(t, 2);
    await ask(pool, 'eve', 'SELECT 1');
    const first = ask(pool, 'eve', endless, timeoutMs, 'first');
    // The second reader starts for this read.
    await ask(pool, 'bob', 'SELECT 1');
    const [, spare = 0] = pool.pids();
    pool.cancel('first');
    await first;
    sent = 0;
    const next = ask(pool, 'eve', endless, how === 'timeout' ? 1 : timeoutMs, 'next');
    assert.equal(sent, 0, 'it waits for the replacement of the reader that it destroyed');
    if (how === 'killed') pool.cancel('next');
    assert.equal(rowsOf(await next), how);
    assert.ok(pool.pids().includes(spare));
    while (pool.killed < 3) {
      const attack = [1, 2, 3, 4].map(() => ask(pool, 'eve', endless, 50, 'attack'));
      if (how === 'killed') pool.cancel('attack');
      await Promise.all(attack);
      sent = 0;
      const honest = ask(pool, 'bob', 'SELECT 1');
      assert.equal(sent, 1, 'a running reader takes it at once');
      assert.equal(rowsOf(await honest), one);
    }
  });
}

test('READ-01 a user that keeps destroying readers waits, but only while others compete', () => {
  const ready = () => ({ ...pooled({ channel: {} } as PooledReader['process']), ready: true });
  const scheduler = new ReaderScheduler(new Set([ready(), ready()]), 2);
  for (let kills = 0; kills < 10; kills++) scheduler.destroyed('eve', undefined, 0);
  assert.ok(scheduler.readerFor('eve', 0), 'it is the only user');
  for (const user of ['bob', 'eve']) scheduler.ran(user, 1, 0);
  for (const user of ['bob', 'eve']) scheduler.destroyed(user, undefined, 0);
  assert.ok(scheduler.readerFor('bob', 0), 'one timeout is tolerated');
  assert.equal(scheduler.readerFor('eve', 3999), undefined);
  assert.ok(scheduler.readerFor('eve', 4000));
});

test('SQLD-13 a read that uses more than a gigabyte of memory is killed', async (t) => {
  if (process.platform !== 'linux') return t.skip('/proc is of Linux');
  const pool = openPool(t, 1);
  const wide = Array.from({ length: 40 }, (_, at) => `hex(zeroblob(${50_000_000 + at}))`);
  assert.equal(rowsOf(await ask(pool, 'eve', `SELECT ${wide.join()}`)), 'statement_too_expensive');
  assert.equal(rowsOf(await ask(pool, 'bob', 'SELECT 1')), one);
});

test('users are served round robin, each in request order', async (t) => {
  const pool = openPool(t, 1);
  const responded: string[] = [];
  // No reader is running yet, so all of these are queued.
  const pending = ['a1', 'a2', 'a3', 'b1', 'c1', 'c2'].map((name) =>
    ask(pool, name.slice(0, 1), `SELECT '${name}'`).then(() => responded.push(name)),
  );
  await Promise.all(pending);
  assert.deepEqual(responded, ['a1', 'b1', 'c1', 'a2', 'c2', 'a3']);
});

test('one user who overfills the queue does not displace others', async (t) => {
  const pool = openPool(t, 1);
  // No reader is running yet, so all of these are queued.
  const greedy = Array.from({ length: waitingMax + 1 }, () => ask(pool, 'eve', 'SELECT 1'));
  assert.equal(rowsOf((await greedy.at(-1)) ?? { code: '' }), 'queue_full');
  const other = ask(pool, 'bob', 'SELECT 1');
  assert.equal(rowsOf((await greedy.at(-2)) ?? { code: '' }), 'queue_full');
  assert.equal(rowsOf(await other), one);
  const replies = (await Promise.all(greedy)).map(rowsOf);
  assert.equal(replies.filter((reply) => reply === one).length, waitingMax - 1);
});

test('a closed pool refuses waiting and new reads', async (t) => {
  const pool = openPool(t, 1);
  const waiting = ask(pool, 'ada', 'SELECT 1');
  pool.close();
  assert.equal(rowsOf(await waiting), 'shutting_down');
  assert.equal(rowsOf(await ask(pool, 'ada', 'SELECT 1')), 'queue_full');
});

test('idle readers exit, and the next start does not count against a deadline', async (t) => {
  let skippedMs = 0;
  const pool = openPool(t, 2, () => performance.now() + skippedMs);
  const slow = ask(pool, 'eve', endless, timeoutMs, 'slow');
  assert.equal(rowsOf(await ask(pool, 'bob', 'SELECT 1')), one);
  pool.cancel('slow');
  await slow;
  assert.equal(pool.pids().length, 2);
  while (pool.pids().length > 0) {
    skippedMs += 10_000;
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  const next = ask(pool, 'carol', 'SELECT 1');
  skippedMs += 2 * timeoutMs;
  assert.equal(rowsOf(await next), one);
});
