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
    () => undefined,
  );
  /** Lets time pass. Returns whether the API is failing, followed by the alarms. */
  const after = (seconds: number) => {
    for (let count = 0; count < seconds; count++) {
      nowMs += 1000;
      health.tick();
    }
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

test('readers that cannot start are a fault with an alarm of their own', () => {
  const { health, after } = open();
  health.reportReaders('they exit at once');
  assert.deepEqual(after(1), [true, 'readers_failed']);
  health.reportReaders(undefined);
  assert.deepEqual([after(1), after(60)], [[true], [false]]);
});

test('a fault ends after a minute without it', () => {
  const { health, after } = open();
  for (let exits = 0; exits < 10; exits++) health.reportExit();
  assert.deepEqual([after(59), after(1)], [[true, 'api_failed'], [false]]);
});
