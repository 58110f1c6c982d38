// Reconnect backoff.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RedialBackoff } from '#transport/dialer.ts';
import { redialMaxMs } from '#transport/limits.ts';

const next = (wait: RedialBackoff, count: number): readonly number[] =>
  Array.from({ length: count }, () => wait.next(1));

test('the first retry is immediate and later ones back off up to a limit', () => {
  const waits = next(new RedialBackoff(), 12);
  assert.deepEqual(waits.slice(0, 4), [0, 50, 100, 200]);
  assert.equal(waits.at(-1), redialMaxMs);
  assert.equal(new RedialBackoff().next(0), 0);
});

test('ROLL-01 a connection closed by a local sweep resets the backoff', () => {
  const wait = new RedialBackoff();
  next(wait, 12);
  wait.ended(1, true);
  assert.deepEqual(next(wait, 2), [0, 50]);
});

test('backoff grows if a peer accepts connections and closes them at once', () => {
  const wait = new RedialBackoff();
  const waits = Array.from({ length: 12 }, () => {
    wait.ended(redialMaxMs - 1, false);
    return wait.next(1);
  });
  assert.equal(waits.at(-1), redialMaxMs);
  wait.ended(redialMaxMs, false);
  assert.equal(wait.next(1), 0, 'a long-lived connection resets the backoff');
});
