// The limits on the streams that the leader keeps between requests.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { IdleStreams, idleStreamsMax } from '#transactions/idle-streams.ts';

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

test('an idle stream expires', async () => {
  const streams = new IdleStreams(1);
  streams.save('user', 'baton', 'state');
  await setTimeout(20);
  assert.equal(streams.resume('user', 'baton'), '');
});
