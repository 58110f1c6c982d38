// Coalescing of concurrent calls.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { singleFlight } from '#base/io/single-flight.ts';

test('callers that arrive during a call share the next one, even after a failure', async () => {
  const pending: PromiseWithResolvers<string>[] = [];
  const run = singleFlight(() => {
    const call = Promise.withResolvers<string>();
    pending.push(call);
    return call.promise;
  });
  const first = run();
  await turn();
  const later = [run(), run(), run()];
  await turn();
  assert.equal(pending.length, 1);
  pending[0]?.reject(new Error('gone'));
  await assert.rejects(first, /gone/);
  await turn();
  pending[1]?.resolve('second');
  assert.deepEqual([await Promise.all(later), pending.length], [['second', 'second', 'second'], 2]);
});
