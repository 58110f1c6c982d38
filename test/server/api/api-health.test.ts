// When a node's API counts as failing, and for how long.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ApiHealth } from '#server/api/api-health.ts';

const open = () => {
  let nowMs = 0;
  const alarms = new Set<string>();
  const health = new ApiHealth(
    { raise: (name) => void alarms.add(name), clear: (name) => void alarms.delete(name) },
    { monotonicMs: () => nowMs },
  );
  /** Lets time pass. Returns whether the API is failing, followed by the alarms. */
  const after = (seconds: number) => {
    nowMs += seconds * 1000;
    health.tick();
    return [health.isFailing, ...alarms];
  };
  return { health, after };
};

test('three exits in a row are a fault, but not with over a minute between them', () => {
  const { health, after } = open();
  for (const seconds of [61, 61, 61, 59, 59]) {
    health.reportExit();
    assert.deepEqual(after(seconds), [false]);
  }
  health.reportExit();
  assert.deepEqual(after(0), [true, 'api_failed']);
});

test("a restart that does not finish is a fault, unlike the node's slow start", () => {
  const { health, after } = open();
  assert.deepEqual(after(100), [false]);
  health.reportRunning(1);
  health.reportRunning(0);
  assert.deepEqual(after(4), [false]);
  assert.deepEqual(after(1), [true, 'api_failed']);
  assert.deepEqual(after(600), [true, 'api_failed']);
});

test('slow restarts add up, so that a busy machine does not delay the handover', () => {
  const { health, after } = open();
  const restart = () => {
    health.reportRunning(0);
    health.reportExit();
    const state = after(3);
    health.reportRunning(1);
    return state;
  };
  assert.deepEqual([restart(), after(60), restart()], [[false], [false], [false]]);
  assert.deepEqual(restart(), [true, 'api_failed']);
});

test('readers that cannot start are a fault with an alarm of their own', () => {
  const { health, after } = open();
  health.reportReaders('they exit at once');
  assert.deepEqual(after(1), [true, 'readers_failed']);
  health.reportReaders(undefined);
  assert.deepEqual([after(1), after(60)], [[true], [false]]);
});

test('a fault that returns must stay away twice as long, until an hour passes without one', () => {
  const { health, after } = open();
  const assertRecoversIn = (minutes: number): void => {
    for (let exits = 0; exits < 10; exits++) health.reportExit();
    assert.deepEqual(after(minutes * 60 - 1), [true, 'api_failed']);
    assert.deepEqual(after(1), [false]);
  };
  for (const minutes of [1, 2, 4, 8, 16, 32, 32]) assertRecoversIn(minutes);
  after(3600);
  assertRecoversIn(1);
});
