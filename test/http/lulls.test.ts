// Handshakes wait for a request under way, but not for long.
import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { handshakeLateMs, lullWaitMsMax } from '#http/front-limits.ts';
import { HandshakeTurns } from '#http/handshake-turns.ts';
import { Lulls } from '#http/lulls.ts';

/** A connection came `waitedMs` ago, a request `busyMs` ago. */
const meeting = (t: TestContext, waitedMs: number, busyMs: number) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  let [now, handshakes] = [1000 - waitedMs, 0];
  const lulls = new Lulls(() => now);
  new HandshakeTurns(() => now, lulls).arrived(new Socket(), () => handshakes++);
  now = 1000 - busyMs;
  lulls.begun();
  now = 1000;
  return { lulls, begun: () => turn().then(() => handshakes) };
};

test('a handshake begins when the request is over', async (t) => {
  const { lulls, begun } = meeting(t, 0, 0);
  assert.equal(await begun(), 0);
  lulls.ended();
  assert.equal(await begun(), 1);
});

test('or when the request has had its time', async (t) => {
  const { begun } = meeting(t, 0, 0);
  assert.equal(await begun(), 0);
  t.mock.timers.tick(lullWaitMsMax);
  assert.equal(await begun(), 1);
});

test('at once in a front that is always busy', async (t) => {
  const { lulls, begun } = meeting(t, 0, lullWaitMsMax);
  lulls.begun();
  assert.equal(await begun(), 1);
});

test('at once when it is late', async (t) => {
  assert.equal(await meeting(t, handshakeLateMs, 0).begun(), 1);
});
