// Reads wait while the database catches up after a start.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { visibleWaitMs } from '#limits.ts';
import { logIndex } from '#raft/types.ts';
import { CatchUp } from '#replication/catch-up.ts';
import { ReadGate } from '#replication/read-gate.ts';

test('when catch-up is overdue only stale reads proceed, and a waiting read can be cancelled', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const gate = new ReadGate();
  const events: string[] = [];
  const read = (requestId: string): void =>
    gate.pass({ requestId, mayBeStale: requestId === 'none' }, (refusal) => {
      events.push(`${requestId} ${refusal?.code ?? 'reads'}`);
    });
  for (const id of ['none', 'weak', 'ended']) read(id);
  assert.deepEqual([gate.cancel('other'), gate.cancel('ended')], [false, true]);
  assert.deepEqual(events.splice(0), ['ended killed']);
  t.mock.timers.tick(visibleWaitMs);
  read('later');
  assert.deepEqual(events.splice(0), ['none reads', 'weak not_ready', 'later not_ready']);
  gate.update(false);
  read('weak');
  assert.deepEqual(events, ['weak reads']);
});

test('a restarted leader keeps refusing reads if its disk fails, but not if an entry never finishes', (t) => {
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
  const read = (): string => {
    let result = 'waits';
    gate.update(catchUp.isBehind);
    gate.pass({ requestId: 'r', mayBeStale: false }, (refusal) => {
      result = refusal?.code ?? 'reads';
    });
    return result;
  };
  assert.equal(read(), 'waits');
  t.mock.timers.tick(10 * visibleWaitMs);
  assert.equal(read(), 'not_ready');
  isHealthy = true;
  assert.equal(read(), 'reads');
  feed.overdueMs = 0;
  assert.equal(read(), 'waits');
  feed.appliedIndex = logIndex(9);
  assert.equal(read(), 'reads');
});
