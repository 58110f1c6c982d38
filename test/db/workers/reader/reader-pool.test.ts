// The reader pool with real processes and a real database: deadlines, cancellation and fairness
// between users.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { systemEffects } from '#base/io/effects.ts';
import { residentBytesOf } from '#base/io/proc.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import type { ReaderRows } from '#db/reader/reply-schemas.ts';
import { authorizeCpuMsFor } from '#db/workers/reader/job-limits.ts';
import { waitingJobsMax } from '#db/workers/reader/reader-jobs.ts';
import { ReaderPool } from '#db/workers/reader/reader-pool.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { renderBits } from '#protocol/outcome.ts';
import { Principal } from '#security/auth/principal.ts';
import { TableRules } from '#security/auth/table-rules.ts';
import { execute } from '#test/db/support.ts';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import { eventually } from '#test/harness/wait.ts';

const endless =
  'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c';
const timeoutMs = 600_000;
const log = createLogger('error', 'json', { node: 'test', part: 'api' });

/** The total number of reads sent to readers. */
let sentCount = 0;

const openPool = (
  t: TestContext,
  readersMax: number,
  now = () => performance.now(),
  schema: readonly string[] = [],
  processesMax = 128,
  residentBytes = (pid: number) => residentBytesOf(pid, systemEffects.files),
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
    residentBytes,
    log,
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
  let isEncoding = false;
  const request = {
    render,
    rowsMax: 1000,
    bytesMax: 1_000_000,
    get command() {
      // The encoder may read a property more than once.
      if (!isEncoding) sentCount += 1;
      isEncoding = true;
      queueMicrotask(() => {
        isEncoding = false;
      });
      return command;
    },
  };
  const abort = (requestId === 'r' ? undefined : requests.get(requestId)) ?? new AbortController();
  requests.set(requestId, abort);
  const [rights] = user.split('/');
  const requester = { user, rights, requestId, signal: abort.signal };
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
  const search = async (hasLabel: bigint, user = 'team/ada'): Promise<string> =>
    rowsOf(await query(pool, user, sql, timeoutMs, 'r', [hasLabel]));
  // Replies are batched once the text has been fast often enough.
  for (let count = 0; count < 500; count++) await search(1n);
  const found = await search(1n);
  assert.match(found, /"values":\[\[1\]\]/);
  assert.deepEqual(await Promise.all([1n, 1n, 0n, 1n].map((label) => search(label))), [
    found,
    found,
    'statement_too_expensive',
    found,
  ]);
  for (let count = 0; count < 500; count++) await search(1n, 'team/bob');
  const shared = [search(1n, 'team/bob'), search(0n, 'team/eve'), search(1n, 'team/bob')];
  assert.deepEqual(await Promise.all(shared), [found, 'statement_too_expensive', found]);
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

test('an old read that blocks the WAL is killed, but not a newer one', async (t) => {
  let skippedMs = 0;
  const pool = openPool(t, 2, () => performance.now() + skippedMs);
  await Promise.all(['ada', 'bea'].map((user) => query(pool, user, 'SELECT 1')));
  pool.endOlderThan(0);
  assert.equal(pool.pids().length, 2, 'no read is running');
  const first = query(pool, 'ada', endless);
  skippedMs = 300_000;
  const second = query(pool, 'bea', endless, timeoutMs, 'second');
  await eventually('the first is killed', async () => {
    pool.endOlderThan(skippedMs);
    return pool.killed > 0;
  });
  cancel('second');
  assert.deepEqual((await Promise.all([first, second])).map(rowsOf), ['timeout', 'killed']);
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
  for (let run = 0; run < 200; run++) await query(pool, 'team/max', counts, timeoutMs, 'r', [1n]);
  const honest = query(pool, 'team/ada', counts.replace('max(x)', '1'), 20_000, 'r', [1n]);
  const hostile = query(pool, 'team/eve', counts, timeoutMs, 'hostile', [-1n]);
  assert.equal(rowsOf(await honest), selectOneResult);
  cancel('hostile');
  assert.equal(rowsOf(await hostile), 'killed');
});

test('while slow reads are delayed, other users and authorization proceed, and delayed reads can be cancelled', async (t) => {
  const pool = openPool(t, 1, () => 0);
  const slow =
    'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x+1 FROM c LIMIT 1000000) SELECT 1 FROM c WHERE x = 1';
  for (let run = 0; run < 3; run++) await query(pool, 'eve', slow);
  assert.equal(pool.oldestSlowMs(), undefined);
  pool.hold(true);
  sentCount = 0;
  const held = query(pool, 'eve', slow);
  assert.equal(rowsOf(await query(pool, 'bob', 'SELECT 1')), selectOneResult);
  const cancelled = query(pool, 'eve', 'SELECT 3', 1, 'ended');
  const authorized = await pool.authorize(
    { user: 'eve', rights: 'eve', requestId: 'r' },
    { texts: ['SELECT 2'] },
    timeoutMs,
  );
  assert.ok('authorizations' in authorized);
  assert.equal(sentCount, 1);
  cancel('ended');
  pool.hold(false);
  assert.equal(rowsOf(await cancelled), 'killed');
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

test('a moved read that also starts on its original reader is killed there', async (t) => {
  const pool = openPool(t, 4);
  await query(pool, 'team/max', 'SELECT 1');
  const original = pool.pids()[0] ?? assert.fail();
  process.kill(original, 'SIGSTOP');
  sentCount = 0;
  const first = query(pool, 'team/ada', 'SELECT 1');
  const moved = query(pool, 'team/eve', endless, timeoutMs, 'moved');
  await eventually('the second read has moved', async () => sentCount === 3);
  process.kill(original, 'SIGCONT');
  assert.equal(rowsOf(await first), selectOneResult);
  await eventually('its copy is killed', async () => !pool.pids().includes(original));
  cancel('moved');
  assert.equal(rowsOf(await moved), 'killed');
});

test('READ-01 a user who has destroyed a reader leaves the shared one to the others', async (t) => {
  const pool = openPool(t, 2, undefined, [], 2);
  assert.equal(rowsOf(await query(pool, 'team/eve', endless, 100)), 'timeout');
  await query(pool, 'team/bob', 'SELECT 1');
  const [shared = 0] = pool.pids();
  while (pool.killed < 3) {
    // Fast reads in between do not clear its record.
    for (let run = 0; run < 20; run++) await query(pool, 'team/eve', 'SELECT 1');
    const attack = [1, 2, 3, 4].map(() => query(pool, 'team/eve', endless, 200));
    assert.deepEqual(new Set((await Promise.all(attack)).map(rowsOf)), new Set(['timeout']));
    assert.ok(pool.pids().includes(shared));
    assert.equal(rowsOf(await query(pool, 'team/bob', 'SELECT 1')), selectOneResult);
  }
});

test('READ-01 a read after the runaways of another user gets the next reader, and keeps its deadline', async (t) => {
  let skippedMs = 0;
  const pool = openPool(t, 4, () => performance.now() + skippedMs);
  await query(pool, 'team/max', 'SELECT 1');
  const attack = [1, 2, 3, 4].map(() => query(pool, 'team/eve', endless, timeoutMs, 'attack'));
  const honest = query(pool, 'team/bob', 'SELECT 1', 30_000);
  skippedMs = 40_000;
  // No later reader becomes ready.
  using _ = setInterval(() => {
    for (const pid of pool.pids().slice(2)) process.kill(pid, 'SIGSTOP');
  }, 5);
  assert.equal(rowsOf(await honest), selectOneResult);
  cancel('attack');
  await Promise.all(attack);
});

test('READ-06 users with equal rights share a reader, and others never do', async (t) => {
  const pool = openPool(t, 1, undefined, [], 1);
  const users = Array.from({ length: 50 }, (_, at) => `team/${at}`);
  const reads = Promise.all(users.map((user) => query(pool, user, 'SELECT 1')));
  const used = pool.pids();
  assert.deepEqual(new Set((await reads).map(rowsOf)), new Set([selectOneResult]));
  assert.deepEqual([used.length, pool.pids()], [1, used]);
  assert.equal(rowsOf(await query(pool, 'eve', 'SELECT 1')), selectOneResult);
  assert.deepEqual(
    pool.pids().map((pid) => used.includes(pid)),
    [false],
  );
});

test('READ-06 while there is room, a reader starts for other rights, but not for another user', async (t) => {
  const pool = openPool(t, 4);
  const counts: number[] = [];
  for (const user of ['team/ada', 'team/bob', 'eve', 'team/max']) {
    await query(pool, user, 'SELECT 1');
    counts.push(pool.pids().length);
  }
  assert.deepEqual(counts, [1, 1, 2, 2]);
});

test('a starved reader gets time to authorize, and one that hangs is named as the cause', async (t) => {
  let nowMs = 0;
  const pool = openPool(t, 1, () => nowMs);
  await query(pool, 'ada', 'SELECT 1');
  const pid = pool.pids()[0] ?? assert.fail();
  const authorizeStopped = (deadlineMs: number) => {
    process.kill(pid, 'SIGSTOP');
    const requester = { user: 'ada', rights: 'ada', requestId: 'r' };
    return pool.authorize(requester, { texts: ['SELECT 2'] }, deadlineMs);
  };
  using _ = setInterval(() => {
    nowMs += 1000;
  }, 10);
  const starved = authorizeStopped(Infinity);
  await eventually('a minute has passed', async () => nowMs > 60_000);
  process.kill(pid, 'SIGCONT');
  assert.ok('authorizations' in (await starved));
  assert.match(JSON.stringify(await authorizeStopped(10_000)), /made no progress/);
});

test('SQL that takes too much CPU time to prepare is stopped, and told so', async (t) => {
  const pool = openPool(t, 1);
  const texts = Array.from({ length: 20_000 }, (_, at) => `CREATE TABLE t${at}(a)`);
  // On an overloaded machine, the reader may also get no CPU time for that long.
  await eventually('the CPU limit is reached', async () => {
    const reply = await pool.authorize({ user: 'eve', requestId: 'r' }, { texts }, 300);
    return 'message' in reply && reply.message.includes('too much CPU time');
  });
});

/** It takes a reader about a second to load. */
const wideSchema = Array.from({ length: 400 }, (_, table) => {
  const columns = Array.from({ length: 200 }, (_, at) => `c${at} CHECK (c${at} + 1 > 2 * 3)`);
  return `CREATE TABLE t${table}(${columns.join()})`;
});

test('loading the schema is charged to no statement, and a reader that cannot load it has failed', async (t) => {
  let [skippedMs, residentBytes] = [0, 0];
  // At first the clock is slow, so that only CPU time can exceed the limit.
  const now = (): number => {
    if (residentBytes > 0) skippedMs += 10;
    return performance.now() / 10 + skippedMs;
  };
  const pool = openPool(t, 1, now, wideSchema, 128, () => residentBytes);
  const authorize = async (user: string, deadlineMs = timeoutMs): Promise<string> => {
    const reply = await pool.authorize(
      { user, requestId: 'r' },
      { texts: ['SELECT 1'] },
      deadlineMs,
    );
    return 'code' in reply ? reply.code : 'authorized';
  };
  assert.deepEqual(await Promise.all([authorize('ada', 150), authorize('ada', 150)]), [
    'authorized',
    'authorized',
  ]);
  assert.equal(pool.killed, 0);

  residentBytes = 2 ** 40;
  assert.equal(await authorize('bob'), 'not_ready');
  assert.match(pool.startFailure ?? '', /schema needs more memory than db.readMemoryBytes/);
  // A node that is not ready gets no requests, so the pool has to try again by itself.
  residentBytes = 0;
  skippedMs += 10_000;
  await eventually('a reader loads the schema', async () => pool.startFailure === undefined);
  assert.equal(await authorize('bob'), 'authorized');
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

test("memory that one user leaves in a shared reader does not fail another's read", async (t) => {
  let bloated = 0;
  const pool = openPool(t, 2, undefined, [], 4, (pid) => (pid === bloated ? Infinity : 0));
  await query(pool, 'team/eve', 'SELECT 1');
  bloated = pool.pids()[0] ?? assert.fail();
  // Memory is checked only during a slow job.
  process.kill(bloated, 'SIGSTOP');
  assert.equal(rowsOf(await query(pool, 'team/bob', 'SELECT 1')), selectOneResult);
  assert.equal(pool.killed, 1);
});

test("a shared reader that the node kills for its budget does not fail another user's read", async (t) => {
  // The notice from the node and the exit can arrive in either order.
  for (const isNoticeFirst of [true, false]) {
    const pool = openPool(t, 2);
    await query(pool, 'team/eve', 'SELECT 1');
    const pid = pool.pids()[0] ?? assert.fail();
    const read = query(pool, 'team/bob', 'SELECT 1');
    process.kill(pid, 'SIGKILL');
    if (isNoticeFirst) pool.endForBudget(pid, 'large');
    assert.equal(rowsOf(await read), selectOneResult);
  }
});

test("a read whose small reader makes room for others' work gets one more try", async (t) => {
  const pool = openPool(t, 2);
  const crowdOut = (): void => pool.endForBudget(pool.pids()[0] ?? assert.fail(), 'small');
  await query(pool, 'bob', 'SELECT 1');
  const read = query(pool, 'bob', 'SELECT 1');
  crowdOut();
  assert.equal(rowsOf(await read), selectOneResult);

  const endlessRead = query(pool, 'bob', endless);
  crowdOut();
  await eventually('the read runs again', () => Promise.resolve(pool.oldestSlowMs()));
  crowdOut();
  assert.match(JSON.stringify(await endlessRead), /queue_full.*all work together exceeded/);
});

test('it also gets that try if the notice of the node follows the exit', async (t) => {
  const pool = openPool(t, 2);
  await query(pool, 'bob', 'SELECT 1');
  const pid = pool.pids()[0] ?? assert.fail();
  // The pool logs the exit just before it sets the read aside.
  t.mock.method(log, 'warn', () => queueMicrotask(() => pool.endForBudget(pid, 'small')));
  const read = query(pool, 'bob', 'SELECT 1');
  process.kill(pid, 'SIGKILL');
  assert.equal(rowsOf(await read), selectOneResult);
});

test('a reader that hangs in its start is reported until it goes on', async (t) => {
  const pool = openPool(t, 1, () => 10 * performance.now());
  const read = query(pool, 'bob', 'SELECT 1');
  const pid = pool.pids()[0] ?? assert.fail();
  process.kill(pid, 'SIGSTOP');
  assert.equal(pool.hasStalledReader(), false);
  await eventually('the stall shows', () => Promise.resolve(pool.hasStalledReader()));
  process.kill(pid, 'SIGCONT');
  assert.equal(rowsOf(await read), selectOneResult);
  assert.equal(pool.hasStalledReader(), false);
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

test('users who keep all working readers busy do not starve one with other rights', async (t) => {
  const pool = openPool(t, 1, undefined, [], 3);
  await Promise.all(['ada', 'bob', 'eve'].map((user) => query(pool, user, 'SELECT 1')));
  let isDone = false;
  const greedy = Array.from({ length: 200 }, async (_, at) => {
    while (!isDone) await query(pool, at % 2 === 0 ? 'bob' : 'eve', 'SELECT 1');
  });
  assert.equal(rowsOf(await query(pool, 'ada', 'SELECT 1')), selectOneResult);
  isDone = true;
  await Promise.all(greedy);
});

test('one user who overfills the queue does not displace others', async (t) => {
  const pool = openPool(t, 1);
  // No reader is running yet, so all of these are queued.
  const greedy = Array.from({ length: waitingJobsMax + 1 }, () => query(pool, 'eve', 'SELECT 1'));
  assert.equal(rowsOf((await greedy.at(-1)) ?? { code: '' }), 'queue_full');
  const other = query(pool, 'bob', 'SELECT 1');
  assert.equal(rowsOf((await greedy.at(-2)) ?? { code: '' }), 'queue_full');
  assert.equal(rowsOf(await other), selectOneResult);
  const replies = (await Promise.all(greedy)).map(rowsOf);
  assert.equal(replies.filter((reply) => reply === selectOneResult).length, waitingJobsMax - 1);
});

test('a closed pool refuses waiting and new reads', async (t) => {
  const pool = openPool(t, 1);
  const waiting = query(pool, 'ada', 'SELECT 1');
  pool.close();
  assert.equal(rowsOf(await waiting), 'shutting_down');
  assert.equal(rowsOf(await query(pool, 'ada', 'SELECT 1')), 'queue_full');
});

test('idle readers exit but for the last one that read, and the next start does not count against a deadline', async (t) => {
  let skippedMs = 0;
  const pool = openPool(t, 2, () => performance.now() + skippedMs);
  const slow = query(pool, 'eve', endless, timeoutMs, 'slow');
  assert.equal(rowsOf(await query(pool, 'bob', 'SELECT 1')), selectOneResult);
  assert.equal(pool.pids().length, 2);
  cancel('slow');
  await slow;
  await query(pool, 'ada', 'SELECT 1');
  const kept = pool.pids().slice(-1);
  await pool.authorize({ user: 'dan', requestId: 'r' }, { texts: ['SELECT 1'] }, timeoutMs);
  skippedMs += 120_000;
  await eventually('the others have exited', async () => pool.pids().length <= 1);
  assert.equal(rowsOf(await query(pool, 'ada', 'SELECT 1')), selectOneResult);
  assert.deepEqual(pool.pids(), kept, 'the read started no process');
  const next = query(pool, 'carol', 'SELECT 1');
  skippedMs += 2 * timeoutMs;
  assert.equal(rowsOf(await next), selectOneResult);
});

test('IPC-11 too large an authorization fails its request, and the reader stays', async (t) => {
  const name = 't'.repeat(2 ** 20);
  const pool = openPool(t, 1, undefined, [`CREATE VIEW v AS SELECT * FROM ${name}`]);
  const authorize = (texts: readonly string[]) =>
    pool.authorize({ user: 'eve', rights: 'eve', requestId: 'r' }, { texts }, timeoutMs);
  await authorize(['SELECT 1']);
  const pids = pool.pids();
  // The error of each text quotes the name of the missing table. That takes seconds of CPU time,
  // which only long texts may use.
  const texts = Array.from({ length: 100 }, (_, at) => `SELECT ${at} FROM v`.padEnd(4096));
  assert.ok(authorizeCpuMsFor(texts) >= timeoutMs);
  const reply = await authorize(texts);
  assert.equal('code' in reply && reply.code, 'result_too_large');
  assert.ok('authorizations' in (await authorize(['SELECT 1'])));
  assert.deepEqual(pool.pids(), pids);
});
