// 'now' is the leader's wall clock. Expiry follows cluster time, which no jump of that clock moves.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { idempotencyRetentionMs } from '#base/limits.ts';
import { encodeLoadStep, loadExpiryMs } from '#protocol/load-step.ts';
import {
  dataOf,
  entryTimeMs,
  execute,
  executeJson,
  ManualClock,
  requestOf,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';
import { Replicas } from './support.ts';

const yearMs = 365 * 86_400_000;

test("'now' is the time of its own request, even if an earlier one had a later time", (t) => {
  const db = new Replicas(t, 'CREATE TABLE t(a)');
  for (const timeMs of [11_000, 2000, 12_000]) {
    db.send(['INSERT INTO t VALUES (unixepoch())'], { timeMs });
  }
  assert.deepEqual(db.rows('SELECT a FROM t'), [[11], [2], [12]]);
});

for (const [direction, jumpMs] of [
  ['forwards', yearMs],
  ['backwards', -yearMs],
] as const) {
  test(`the write lock of a stalled load lasts 30 s, although the clock jumps ${direction}`, (t) => {
    const clock = new ManualClock();
    const writer = writerIn(t, temporaryDirectory(t), { clock });
    const command = encodeLoadStep({
      kind: 'lock',
      load: Buffer.alloc(16),
      user: '',
      requestId: '',
    });
    writer.execute({ term: 1, firstIndex: 1, requests: [{ ...requestOf(1, []), command }] });
    writer.commit();
    const write = () =>
      executeJson(writer, ['CREATE TABLE t(a)'], { timeMs: entryTimeMs + jumpMs });
    clock.advance(loadExpiryMs - 1);
    assert.throws(write, /locked for writes/);
    clock.advance(1);
    assert.equal(write(), '[{}]');
  });
}

test('a key is kept for an hour, also by a new leader that has been running for longer', (t) => {
  const clock = new ManualClock();
  const leader = writerIn(t, temporaryDirectory(t));
  const successor = writerIn(t, temporaryDirectory(t), { clock });
  const statements = ['CREATE TABLE t(a)'];
  const requests = [requestOf(1, statements, { key: 'k' })];
  const [result] = leader.execute({ term: 1, firstIndex: 1, requests });
  assert.equal(result?.kind, 'executed');
  clock.advance(yearMs);
  successor.apply([{ index: 1, term: 1, kind: 'command', data: dataOf(result), render: 0 }]);
  const retry = () => execute(successor, statements, { key: 'k' }).kind;
  clock.advance(idempotencyRetentionMs);
  assert.equal(retry(), 'repeated');
  clock.advance(1);
  assert.equal(retry(), 'results');
});

test('IPC-05 a key and a lock expire although their time was forged to lie in the future', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  const statements = ['SELECT 1'];
  const run = (clusterTimeMs: number, command: Uint8Array) => {
    const firstIndex = writer.state.appliedIndex + 1;
    const requests = [{ ...requestOf(firstIndex, []), command }];
    const [result] = writer.execute({ term: 1, firstIndex, requests, clusterTimeMs });
    assert.ok(result?.kind === 'executed', JSON.stringify(result));
    writer.commit();
    return result.outcome?.kind;
  };
  const { command } = requestOf(1, statements, { key: 'k' });
  run(yearMs, command);
  run(yearMs, encodeLoadStep({ kind: 'lock', load: Buffer.alloc(16), user: '', requestId: '' }));
  assert.equal(run(0, command), 'results');
});
