// Reads wait while the database catches up after a start.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { visibleWaitMs } from '#limits.ts';
import { logIndex } from '#raft/types.ts';
import { CatchUp } from '#replication/catch-up.ts';
import { ReadGate } from '#replication/read-gate.ts';

/** What happens to a read without further time passing. */
const resultOf = (read: ReturnType<ReadGate['pass']>): Promise<string> =>
  Promise.race([read.then((refusal) => refusal?.code ?? 'reads'), nextTurn('waits')]);

test('when catch-up is overdue only stale reads proceed', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const gate = new ReadGate();
  const reads = [gate.pass(true), gate.pass(false)];
  assert.deepEqual(await Promise.all(reads.map(resultOf)), ['waits', 'waits']);
  t.mock.timers.tick(visibleWaitMs);
  reads.push(gate.pass(false));
  assert.deepEqual(await Promise.all(reads.map(resultOf)), ['reads', 'not_ready', 'not_ready']);
  gate.update(false);
  assert.equal(await resultOf(gate.pass(false)), 'reads');
});

test('a restarted leader keeps refusing reads if its disk fails, but not if an entry never finishes', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const feed = { appliedIndex: logIndex(7), overdueMs: 10 * visibleWaitMs };
  let isHealthy = false;
  const catchUp = new CatchUp({
    feed,
    lastIndex: () => 9,
    isLeaderOrAlone: () => true,
    isWriterHealthy: () => isHealthy,
  });
  const gate = new ReadGate();
  const read = (): Promise<string> => {
    gate.update(catchUp.isBehind);
    return resultOf(gate.pass(false));
  };
  assert.equal(await read(), 'waits');
  t.mock.timers.tick(10 * visibleWaitMs);
  assert.equal(await read(), 'not_ready');
  isHealthy = true;
  assert.equal(await read(), 'reads');
  feed.overdueMs = 0;
  assert.equal(await read(), 'waits');
  feed.appliedIndex = logIndex(9);
  assert.equal(await read(), 'reads');
});
