// Scheduling, debt and blocked SQL in the write queue, and the watchdog's limits.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Watchdog } from '#db/workers/writer/watchdog.ts';
import { FairQueue, type PendingEntry } from '#replication/fair-queue.ts';
import { TransactionRecord } from '#replication/transaction-record.ts';

const limit = { ms: 5000, name: 'db.writeTimeoutMs' };

/** The name represents the SQL, and its first letter is the user. */
const write = (name: string, queuedMs = 0): PendingEntry => ({
  request: {
    kind: 'write',
    user: name.charAt(0),
    requestId: name,
    command: new Uint8Array(1),
    render: 1,
    limit,
    deadlineMs: 30_000,
  },
  respond: () => undefined,
  queuedMs,
});

const queueOf = (...names: readonly string[]): FairQueue => {
  const queue = new FairQueue(({ requestId }) => requestId);
  for (const name of names) queue.push(write(name));
  return queue;
};

const take = (queue: FairQueue, nowMs = 0): string =>
  queue
    .takeBatch(nowMs)
    .map(({ request }) => request.requestId)
    .join(' ');

test('users take turns, and requests that are requeued keep their order', () => {
  const queue = queueOf('a1', 'a2', 'a3', 'b1', 'c1', 'b2');
  queue.putBack(queue.takeBatch(0).slice(1));
  assert.equal(take(queue), 'b1 c1 a2 b2 a3');
  assert.equal(queue.size, 0);
});

test('the start of a transaction is a batch by itself', () => {
  const queue = queueOf('a1');
  const { request, ...pending } = write('a2');
  const stamp = () => ({ timeMs: 0, seed: new Uint8Array(16) });
  const transaction = new TransactionRecord({ id: '', user: 'a' }, stamp);
  const [begin, ignore] = [{ ...request, kind: 'begin', transaction } as const, () => undefined];
  queue.push({ ...pending, request: begin, respond: ignore, onLost: ignore });
  queue.push(write('a3'));
  assert.deepEqual([take(queue), take(queue), take(queue)], ['a1', 'a2', 'a3']);
});

test('a user in debt waits three times the debt while others write', () => {
  const queue = queueOf('a1', 'b1');
  queue.charge('a', 1020, 0);
  assert.deepEqual([take(queue, 2999), take(queue, 3000)], ['b1', 'a1']);
});

test('the writer is kept for another user only for a moment after its response', () => {
  const queue = queueOf('a1', 'b1');
  queue.charge('a', 3000, 0);
  assert.equal(take(queue, 0), 'b1');
  queue.endTurn(200);
  assert.deepEqual([take(queue, 249), take(queue, 250)], ['', 'a1']);
});

test('a user whose SQL was killed waits until it has been alone for ten seconds', () => {
  const queue = queueOf('a1', 'b1');
  queue.charge('a', 60_000, 0);
  queue.chargeForKill('a', 10, 0);
  assert.deepEqual([take(queue, 0), take(queue, 9999), take(queue, 10_000)], ['b1', '', 'a1']);
});

const slowMs = 1000;

/**
 * For a minute, the slow users keep their queues filled, while user `v` sends one write at a time.
 * Returns the longest wait of `v`, and the share of the time that the slow writes took.
 */
const compete = (slowUsers: readonly string[], writeMs: number, pauseMs: number) => {
  const queue = queueOf(...slowUsers.flatMap((user) => Array<string>(100).fill(user)));
  let dueMs = 10 * slowMs;
  let nowMs = 0;
  let longestWaitMs = 0;
  let slowCount = 0;
  for (; nowMs < 70 * slowMs; nowMs += 1) {
    if (nowMs >= dueMs && queue.push(write('v', dueMs))) dueMs = Infinity;
    const batch = queue.takeBatch(nowMs);
    if (batch.length === 0) continue;
    // The writer ends a batch with its first slow request.
    const count = batch[0]?.request.user === 'v' && writeMs < 20 ? 2 : 1;
    queue.putBack(batch.splice(count));
    for (const { request } of batch) {
      const wallMs = request.user === 'v' ? writeMs : slowMs;
      if (wallMs === slowMs && nowMs >= 10 * slowMs) slowCount += 1;
      nowMs += wallMs;
      queue.charge(request.user, wallMs, nowMs);
    }
    queue.endTurn(nowMs);
    const own = batch.find(({ request }) => request.user === 'v');
    if (own === undefined) continue;
    longestWaitMs = Math.max(longestWaitMs, nowMs - writeMs - own.queuedMs);
    dueMs = nowMs + pauseMs;
  }
  return { longestWaitMs, slowShare: slowCount / 60 };
};

test('slow writes without a pause take a quarter of the writer from a busy user', () => {
  // With 30 ms, the busy user is slightly in debt itself.
  for (const writeMs of [1, 30]) {
    const { slowShare } = compete(['a'], writeMs, 5);
    assert.ok(slowShare > 0.2 && slowShare < 0.27, `${slowShare}`);
  }
});

test('an occasional writer waits for one slow write, and leaves the writer to the others', () => {
  for (const slowUsers of [['a'], ['a', 'b']]) {
    const { longestWaitMs, slowShare } = compete(slowUsers, 1, 2300);
    assert.ok(longestWaitMs <= slowMs && slowShare > 0.95, `${longestWaitMs} ms, ${slowShare}`);
  }
});

test('one user cannot fill the queue for the others', () => {
  const queue = queueOf(...Array.from({ length: 4096 }, () => 'a'));
  assert.deepEqual([queue.push(write('a')), queue.push(write('b'))], [false, true]);
});

test('only the killed SQL is blocked, for its user and limit, for 10 s and then 20 s', () => {
  const queue = queueOf();
  const { request } = write('a1');
  queue.block(request, 'too slow', 0);
  assert.match(queue.blocked(request, 9999)?.message ?? '', /another 1 s: too slow/);
  for (const other of [{ requestId: 'a2' }, { user: 'b' }, { limit: { ...limit, ms: 9000 } }]) {
    assert.equal(queue.blocked({ ...request, ...other }, 1), undefined);
  }
  assert.equal(queue.blocked(request, 10_000), undefined);
  queue.block(request, 'too slow', 10_000);
  assert.equal(queue.blocked(request, 29_999)?.applied, 'no');
  assert.equal(queue.blocked(request, 30_000), undefined);
});

test('CPU time and memory are blamed on the statement, wall time alone on the machine', () => {
  const watchdog = new Watchdog(1000);
  const check = (cpuMs: number | undefined, wallMs: number, residentBytes = 0) =>
    watchdog.check({ ticket: 1, cpuMs, residentBytes }, wallMs, limit)?.code;
  assert.equal(check(70_000, 0), undefined);
  assert.equal(check(75_000, 25_000, 1000), undefined);
  assert.equal(check(75_010, 5010), 'statement_too_expensive');
  assert.equal(check(70_000, 1, 1001), 'statement_too_expensive');
  assert.equal(check(70_000, 25_001), 'not_ready');
  assert.equal(check(undefined, 5001), 'statement_too_expensive');
});

test('DOS-41 users who fill the write queue leave space for the writes of another', () => {
  const queue = queueOf();
  const command = new Uint8Array(8 * 1024 * 1024);
  const large = (name: string): PendingEntry => {
    const queued = write(name);
    return { ...queued, request: { ...queued.request, kind: 'write', command, render: 1 } };
  };
  for (const name of ['a', 'b', 'c', 'd']) while (queue.push(large(name)));
  assert.ok(queue.push(write('e1')) && queue.push(write('e2')));
  assert.ok(queue.push(large('e')));
  assert.equal(queue.push(large('e')), false);
});
