// Scheduling, debt and blocked SQL in the write queue, and the watchdog's limits.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FairQueue, type QueuedWrite } from '#replication/fair-queue.ts';
import { Watchdog } from '#workers/writer/watchdog.ts';

const limit = { ms: 5000, name: 'db.writeTimeoutMs' };

/** The name represents the SQL, and its first letter is the user. */
const write = (name: string, queuedMs = 0): QueuedWrite => ({
  request: {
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
  queue.push({ ...write('a2'), onLost: () => undefined });
  queue.push(write('a3'));
  assert.deepEqual([take(queue), take(queue), take(queue)], ['a1', 'a2', 'a3']);
});

test('a user in debt waits three times the debt while others write', () => {
  const queue = queueOf('a1', 'b1');
  queue.charge('a', 1020, 0);
  assert.deepEqual([take(queue, 2999), take(queue, 3000)], ['b1', 'a1']);
});

test('a user who has been alone for ten seconds does not wait', () => {
  const queue = queueOf('a1', 'b1');
  queue.charge('a', 60_000, 0);
  assert.deepEqual([take(queue, 9999), take(queue, 10_000)], ['b1', 'a1']);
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
  const large = (name: string): QueuedWrite => {
    const queued = write(name);
    return { ...queued, request: { ...queued.request, command } };
  };
  for (const name of ['a', 'b', 'c', 'd']) while (queue.push(large(name)));
  assert.ok(queue.push(write('e1')) && queue.push(write('e2')));
  assert.ok(queue.push(large('e')));
  assert.equal(queue.push(large('e')), false);
});
