// Reconnect backoff.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RedialBackoff } from '#replication/transport/dialer.ts';
import { redialMaxMs } from '#replication/transport/limits.ts';

const nextDelays = (backoff: RedialBackoff, count: number): readonly number[] =>
  Array.from({ length: count }, () => backoff.next(1));

test('the first retry is immediate and later ones back off up to a limit', () => {
  const delays = nextDelays(new RedialBackoff(), 12);
  assert.deepEqual(delays.slice(0, 4), [0, 50, 100, 200]);
  assert.equal(delays.at(-1), redialMaxMs);
  assert.equal(new RedialBackoff().next(0), 0);
});

test('ROLL-01 a connection closed by a local sweep resets the backoff', () => {
  const backoff = new RedialBackoff();
  nextDelays(backoff, 12);
  backoff.connectionClosed(1, true);
  assert.deepEqual(nextDelays(backoff, 2), [0, 50]);
});

test('backoff grows if a peer accepts connections and closes them at once', () => {
  const backoff = new RedialBackoff();
  const delays = Array.from({ length: 12 }, () => {
    backoff.connectionClosed(redialMaxMs - 1, false);
    return backoff.next(1);
  });
  assert.equal(delays.at(-1), redialMaxMs);
  backoff.connectionClosed(redialMaxMs, false);
  assert.equal(backoff.next(1), 0, 'a long-lived connection resets the backoff');
});
