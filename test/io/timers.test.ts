// Timeouts discount time during which this process was paused.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { awakeTimeout } from '#io/timers.ts';

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('a pause longer than the timeout does not make it expire early', async () => {
  let isOver = false;
  const over = new Promise<void>((resolve) => {
    awakeTimeout(200, () => {
      isOver = true;
      resolve();
    });
  });
  const until = performance.now() + 400;
  while (performance.now() < until);
  // Timers that are due, then sockets.
  await turn();
  await turn();
  assert.equal(isOver, false);
  await over;
});

test('a cancelled timeout never fires', async () => {
  const cancel = awakeTimeout(20, () => assert.fail('it was cancelled'));
  cancel();
  await new Promise<void>((resolve) => {
    awakeTimeout(60, resolve);
  });
});
