// Reads wait while the database catches up after a start.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { visibleWaitMs } from '#base/limits.ts';
import { logIndex } from '#raft/types.ts';
import { ReadGate } from '#replication/read-gate.ts';
import { NodeState, type NodeStateOptions } from '#server/node-state.ts';
import { createDriver, createFeed } from '#test/replication/events.ts';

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

test('an empty database answers no read, however stale that may be', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const gate = new ReadGate();
  gate.update(true, true);
  const read = gate.pass(true);
  t.mock.timers.tick(visibleWaitMs);
  assert.equal(await resultOf(read), 'not_ready');
});

test('a restarted leader keeps refusing reads, unless an entry never finishes', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const feed = createFeed({ appliedIndex: logIndex(7) });
  const checker = { isStalledForGood: false };
  const raft = { softState: { role: 'leader' }, lastIndex: 9 };
  const driver = createDriver({ delayTimeoutNow: () => undefined });
  const options = { raft, driver, feed, checker };
  const state = new NodeState(options as unknown as NodeStateOptions);
  const gate = new ReadGate();
  const read = (): Promise<string> => {
    gate.update(state.isCatchingUp);
    return resultOf(gate.pass(false));
  };
  assert.equal(await read(), 'waits');
  t.mock.timers.tick(10 * visibleWaitMs);
  assert.equal(await read(), 'not_ready');
  checker.isStalledForGood = true;
  assert.equal(await read(), 'reads');
  checker.isStalledForGood = false;
  assert.equal(await read(), 'waits');
  feed.appliedIndex = logIndex(9);
  assert.equal(await read(), 'reads');
});
