// Long work shares the event loop, with other work and among users.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { mapSliced, type Sliced } from '#base/sliced.ts';
import { inSlices, sliceMs } from '#service/time-slices.ts';

test('small work is done at once', () => {
  assert.deepEqual(inSlices('ada', mapSliced([1, 2], String)), ['1', '2']);
});

test("DOS-12 endless work delays only its own user's long work", async () => {
  let isStopped = false;
  function* endless(): Sliced<void> {
    while (!isStopped) yield;
    throw new Error('stopped');
  }
  const long = () => mapSliced(Array<number>(5000).fill(1), String);
  const first = Promise.resolve(inSlices('mallory', endless()));
  const second = Promise.resolve(inSlices('mallory', long()));
  assert.equal((await inSlices('ada', long())).length, 5000);
  assert.equal(await Promise.race([second, nextTurn('waiting')]), 'waiting');
  isStopped = true;
  await assert.rejects(first, /stopped/);
  assert.equal((await second).length, 5000);
});

test('DOS-12 a request that arrives during a long step is handled before the next step', async () => {
  const events: string[] = [];
  function* longSteps(): Sliced<void> {
    for (let step = 0; step < 3; step++) {
      events.push('step');
      // Like a request, it is noticed in the next turn and handled at the end of that.
      setTimeout(() => setImmediate(() => events.push('request')));
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3 * sliceMs);
      yield;
    }
  }
  await inSlices('mallory', longSteps());
  assert.deepEqual(events, ['step', 'request', 'step', 'request', 'step', 'request']);
});
