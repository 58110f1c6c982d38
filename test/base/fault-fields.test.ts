// What the log says of a bug.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faultFieldsOf } from '#base/telemetry/fault-fields.ts';

test('a fault has its kind and place, and no value that its messages quote', () => {
  const cause = Object.assign(new RangeError('got\n    at Lovelace'), {
    code: 'ERR_X',
    input: 'Lovelace',
  });
  const logged = JSON.stringify(faultFieldsOf(new Error('cannot use Lovelace', { cause })));
  assert.doesNotMatch(logged, /Lovelace/);
  assert.match(logged, /fault-fields\.test.*RangeError.*ERR_X/);
  assert.deepEqual(faultFieldsOf('Lovelace'), { type: 'string' });
});
