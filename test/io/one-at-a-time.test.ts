// Questions that many ask at once.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { oneAtATime } from '#io/one-at-a-time.ts';

test('who ask while a question is under way share the next one, also behind a failure', async () => {
  const asked: PromiseWithResolvers<string>[] = [];
  const ask = oneAtATime(() => {
    const question = Promise.withResolvers<string>();
    asked.push(question);
    return question.promise;
  });
  const first = ask();
  await turn();
  const later = [ask(), ask(), ask()];
  await turn();
  assert.equal(asked.length, 1);
  asked[0]?.reject(new Error('gone'));
  await assert.rejects(first, /gone/);
  await turn();
  asked[1]?.resolve('second');
  assert.deepEqual([await Promise.all(later), asked.length], [['second', 'second', 'second'], 2]);
});
