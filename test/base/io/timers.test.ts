// Timeouts discount time during which this process was paused.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { pauseTolerantTimeout } from '#base/io/timers.ts';

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('a pause longer than the timeout does not make it expire early', async () => {
  let hasExpired = false;
  const expiry = new Promise<void>((resolve) => {
    pauseTolerantTimeout(200, () => {
      hasExpired = true;
      resolve();
    });
  });
  const until = performance.now() + 400;
  while (performance.now() < until);
  // Timers that are due, then sockets.
  await turn();
  await turn();
  assert.equal(hasExpired, false);
  await expiry;
});

test('a cancelled timeout never fires', async () => {
  const cancel = pauseTolerantTimeout(20, () => assert.fail('it was cancelled'));
  cancel();
  await new Promise<void>((resolve) => {
    pauseTolerantTimeout(60, resolve);
  });
});
