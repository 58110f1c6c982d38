// Telling a writer that is slow from one that hangs.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ProcessActivity } from '#base/io/proc.ts';
import { WriterActivity, type WriterSample } from '#replication/writer-activity.ts';

const asleep: ProcessActivity = { pid: 1, cpuMs: 0, waits: 0, isRunnable: false };

const after10Ticks = (sampleAt: (tick: number) => WriterSample | undefined): WriterActivity => {
  const writer = new WriterActivity();
  for (let tick = 0; tick <= 10; tick++) writer.tick(sampleAt(tick));
  return writer;
};

const stalledTicksOf = (activityAt: (tick: number) => ProcessActivity | undefined): number =>
  after10Ticks((tick) => ({ task: 1, activity: activityAt(tick) })).stalledTicks;

test('a writer that stays in one wait, is missing or keeps exiting has stalled', () => {
  const activities = [
    () => asleep,
    () => undefined,
    (tick: number) => ({ ...asleep, pid: tick, cpuMs: tick }),
  ];
  assert.deepEqual(activities.map(stalledTicksOf), [10, 10, 10]);
});

test('one that computes, lacks a core or reads many pages has not', () => {
  const activities = [
    (tick: number) => ({ ...asleep, cpuMs: 10 * tick }),
    () => ({ ...asleep, isRunnable: true }),
    (tick: number) => ({ ...asleep, waits: tick }),
  ];
  assert.deepEqual(activities.map(stalledTicksOf), [0, 0, 0]);
});

test('nor has one that is idle or finishes its tasks', () => {
  assert.equal(after10Ticks(() => undefined).stalledTicks, 0);
  assert.equal(after10Ticks((task) => ({ task, activity: asleep })).stalledTicks, 0);
});

test('CPU time is counted for the current task', () => {
  const sampleAt = (tick: number) => ({
    task: tick < 7 ? 1 : 2,
    activity: { ...asleep, cpuMs: 100 * tick },
  });
  assert.equal(after10Ticks(sampleAt).cpuMs, 300);
});

test('a writer that does nothing but a few long waits has a slow disk', () => {
  const hasSlowDisk = (activityAt: (tick: number) => Partial<ProcessActivity>): boolean =>
    after10Ticks((task) => ({ task, activity: { ...asleep, ...activityAt(task) } })).hasSlowDisk;
  assert.ok(hasSlowDisk((tick) => ({ waits: 4 * tick, cpuMs: 10 * tick })));
  assert.ok(hasSlowDisk((tick) => ({ waits: Math.floor(tick / 3) })));
  // Each write takes five seconds, and ends with many short waits.
  assert.ok(hasSlowDisk((tick) => ({ waits: tick + 20 * Math.floor((tick + 2) / 5) })));
  const others = {
    'every other second': (tick: number) => ({ waits: tick + 20 * Math.floor(tick / 2) }),
    'one long wait': (tick: number) => ({ waits: tick === 0 ? 0 : 4 }),
    'short waits': (tick: number) => ({ waits: 50 * tick }),
    computing: (tick: number) => ({ waits: tick, cpuMs: 500 * tick }),
    'no free core': (tick: number) => ({ waits: tick, isRunnable: tick % 5 === 0 }),
    restarts: (tick: number) => ({ waits: tick, pid: tick }),
  };
  for (const [name, activityAt] of Object.entries(others))
    assert.equal(hasSlowDisk(activityAt), false, name);
});
