// The limits on the streams that the leader keeps between requests.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { IdleStreams, idleStreamsMax } from '#replication/transactions/idle-streams.ts';

test("abandoned streams are bounded in number and size, and do not evict another user's", () => {
  for (const [state, retainedCount] of [
    ['small', idleStreamsMax],
    ['x'.repeat(1_000_000), 8],
  ] as const) {
    const streams = new IdleStreams();
    streams.save('other', 'baton', 'state');
    const batons = Array.from({ length: 10_000 }, (_, at) => String(at));
    for (const baton of batons) streams.save('flooder', baton, state);
    assert.deepEqual(
      batons.filter((baton) => streams.resume('flooder', baton) !== ''),
      batons.slice(-retainedCount),
    );
    assert.equal(streams.resume('other', 'baton'), 'state');
  }
});

test('the streams of all users are bounded, at the cost of the users who hold the most', () => {
  const streams = new IdleStreams();
  const state = 'x'.repeat(1_000_000);
  const saved = Array.from({ length: 80 }, (_, at) => [`user${at >> 3}`, String(at)] as const);
  streams.save('other', 'baton', 'state');
  for (const [user, baton] of saved) streams.save(user, baton, state);
  assert.equal(saved.filter(([user, baton]) => streams.resume(user, baton) !== '').length, 33);
  assert.equal(streams.resume('other', 'baton'), 'state');
});

test('an idle stream expires', async () => {
  const streams = new IdleStreams(1);
  streams.save('user', 'baton', 'state');
  await setTimeout(20);
  assert.equal(streams.resume('user', 'baton'), '');
});
