// Which login attempts run, wait or are refused.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Attempt, LoginLimiter } from '#security/auth/login-limiter.ts';

const ada: Attempt = { source: '192.0.2.1', user: 'ada', connection: undefined };

/** Returns 0 if the attempt ran, otherwise the time until it may be retried. */
const run = async (limiter: LoginLimiter, attempt: Attempt, failed = true): Promise<number> => {
  const turn = await limiter.acquire(attempt);
  if (turn.kind === 'refused') return turn.retryMs;
  turn.finish(failed);
  return 0;
};

const createPausedLimiter = async (attempt = ada) => {
  const clock = { nowMs: 0 };
  const limiter = new LoginLimiter(() => clock.nowMs);
  for (let count = 0; count < 5; count++) assert.equal(await run(limiter, attempt), 0);
  return { clock, limiter };
};

test('BF-01 after five failures the pause doubles, and successes do not reset it', async () => {
  const { clock, limiter } = await createPausedLimiter();
  for (const pauseMs of [1000, 2000, 4000, 4000]) {
    assert.equal(await run(limiter, ada), pauseMs);
    clock.nowMs += pauseMs;
    assert.equal(await run(limiter, ada, false), 0);
    assert.equal(await run(limiter, ada), 0);
  }
  clock.nowMs += 15 * 60_000 + 1;
  await run(limiter, ada);
  assert.ok(limiter.isIdle(ada), 'old failures are forgotten');
});

test('BF-05 a pause affects neither other sources nor other users', async () => {
  const { limiter } = await createPausedLimiter();
  assert.equal(await run(limiter, { ...ada, source: '192.0.2.2' }), 0);
  assert.equal(await run(limiter, { ...ada, user: 'bob' }), 0);
});

test('BF-09 a user who shares name and address with a guesser gets the next turn', async () => {
  const guesser = { ...ada, connection: { destroyed: false } };
  const { clock, limiter } = await createPausedLimiter(guesser);
  const user = run(limiter, { ...ada, connection: { destroyed: false } }, false);
  assert.equal(await run(limiter, guesser), 1000);
  clock.nowMs += 1000;
  assert.deepEqual(await Promise.all([user, run(limiter, guesser)]), [0, 0]);
});

test('BF-01 a new connection does not skip the pause, and waits for a bounded time', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const { limiter } = await createPausedLimiter();
  const waiting = run(limiter, { ...ada, connection: { destroyed: false } });
  t.mock.timers.tick(15_000);
  assert.equal(await waiting, 1000);
});

test('BF-04 memory is bounded, and invented names do not erase the failures of a user', async () => {
  const { limiter } = await createPausedLimiter();
  for (let n = 0; n < 20_000; n++) await run(limiter, { ...ada, user: `u${n}` });
  assert.equal(limiter.isIdle(ada), false);
  for (let n = 0; n < 5 * 20_000; n++) await run(limiter, { ...ada, source: `s${n % 20_000}` });
  assert.equal(limiter.isIdle(ada), true);
});

test('BF-09 a disconnected client cannot wait in a paused queue', async () => {
  const { clock, limiter } = await createPausedLimiter();
  const attempt = run(limiter, { ...ada, connection: { destroyed: false, readableEnded: true } });
  clock.nowMs += 1000;
  assert.equal(await attempt, 1000);
});
