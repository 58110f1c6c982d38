// The schedule, retries, cancellation and alarm that all background tasks share.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { LeaderTaskOptions } from '#replication/leader-tasks.ts';
import { createTasks } from './tasks.ts';

/** A task whose runs last until the test calls `end`. */
const createTask = (options: Partial<LeaderTaskOptions> = {}) => {
  const { tasks, alarms, tick } = createTasks();
  const signals: AbortSignal[] = [];
  let current = Promise.withResolvers<number>();
  const run = (signal: AbortSignal): Promise<number> => {
    signals.push(signal);
    current = Promise.withResolvers();
    return current.promise;
  };
  const task = tasks.add({ run, failure: 'it failed', alarms: ['backup_failed'], ...options });
  const end = (result: number | Error): Promise<void> => {
    if (result instanceof Error) current.reject(result);
    else current.resolve(result);
    return nextTurn();
  };
  const assertRunsAfter = async (ms: number): Promise<void> => {
    await tick(ms - 100);
    assert.equal(task.isRunning, false);
    await tick(100);
    assert.equal(task.isRunning, true);
  };
  return { tasks, task, signals, tick, end, assertRunsAfter, alarm: () => alarms.active[0] };
};

test('the delay after a failure doubles up to its limit, and a success resets it', async () => {
  const { tick, end, assertRunsAfter, alarm } = createTask({
    retry: { firstMs: 1000, maxMs: 3000 },
  });
  await tick();
  for (const delayMs of [1000, 2000, 3000, 3000]) {
    await end(new Error('no store'));
    await assertRunsAfter(delayMs);
  }
  assert.equal(alarm()?.message, 'it failed: no store.');
  await end(500);
  await assertRunsAfter(500);
  await end(new Error('no store'));
  await assertRunsAfter(1000);
});

test('a request during a run causes one more run after it', async () => {
  const { task, signals, tick, end } = createTask();
  await tick();
  task.runNow();
  assert.equal(signals.length, 1);
  await end(60_000);
  await tick();
  assert.equal(signals.length, 2);
});

test('a deposed leader cancels its run without a failure, and later starts again', async () => {
  let isLeader = true;
  const { task, signals, tick, end, assertRunsAfter, alarm } = createTask({
    mayRun: () => isLeader,
    firstDelayMs: 5000,
  });
  await tick();
  await assertRunsAfter(5000);
  task.report('it is slow');
  isLeader = false;
  await tick();
  await end(new Error('cancelled'));
  assert.deepEqual([alarm(), task.totalFailures], [undefined, 0]);
  isLeader = true;
  await tick();
  await assertRunsAfter(5000);
  assert.deepEqual(
    signals.map(({ aborted }) => aborted),
    [true, false],
  );
});

test('a run that takes too long fails once, even if it ignores its signal', async () => {
  const { task, signals, tick, end, alarm } = createTask({ timeoutMs: 120_000 });
  for (const ms of [100, 120_001, 5000]) await tick(ms);
  assert.equal(alarm()?.message, 'it failed: it took over 2 minutes.');
  assert.deepEqual([signals.length, signals[0]?.aborted], [1, true]);
  await end(new Error('cancelled'));
  await tick();
  assert.deepEqual([signals.length, task.totalFailures], [2, 1]);
});

test('a stopped task is cancelled, and never runs again', async () => {
  const { tasks, task, signals, tick, end } = createTask();
  await tick();
  tasks[Symbol.dispose]();
  await end(0);
  task.runNow();
  assert.deepEqual([signals.length, signals[0]?.aborted], [1, true]);
});
