// Name lookups, each of which holds a thread.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lookUp } from '#base/io/name-lookup.ts';

test('callers share the lookup of a name while it is pending, and a later one asks again', async () => {
  const [first, second] = await Promise.all([lookUp('localhost'), lookUp('localhost')]);
  assert.equal(first[0]?.address, '127.0.0.1');
  assert.equal(second, first);
  assert.notEqual(await lookUp('localhost'), first);
});
