// Slot allocation and reuse.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Slab } from '#base/io/slab.ts';
import { fc } from '#test/support/seeded-fast-check.ts';

test('a freed slot is reused, and live values never share one', () => {
  const slab = new Slab<string>();
  const [first, second] = [slab.put('one'), slab.put('other')];
  assert.notEqual(first, second);
  assert.equal(slab.take(first), 'one');
  assert.equal(slab.take(first), undefined, 'the slot is already free');
  assert.equal(slab.put('third'), first);
  assert.deepEqual([slab.size, slab.take(first), slab.take(second)], [2, 'third', 'other']);
});

test('any sequence of put and take matches a Map', async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(30), { maxLength: 200 }), (steps) => {
      const slab = new Slab<object>();
      const expected = new Map<number, object>();
      for (const step of steps) {
        if (step % 2 === 0) {
          const value = {};
          const slot = slab.put(value);
          assert.ok(!expected.has(slot));
          expected.set(slot, value);
        } else {
          assert.equal(slab.take(step), expected.get(step));
          expected.delete(step);
        }
      }
      const actual = new Map<number, object>();
      slab.forEach((value, slot) => {
        actual.set(slot, value);
      });
      assert.equal(slab.size, expected.size);
      assert.equal(actual.size, expected.size);
      for (const [slot, value] of expected) assert.equal(actual.get(slot), value);
    }),
  );
});

test('values may be removed during iteration', () => {
  const slab = new Slab<number>();
  for (let value = 0; value < 10; value++) slab.put(value);
  const visited: number[] = [];
  slab.forEach((value, slot) => {
    visited.push(value);
    slab.take(slot);
    slab.take(9);
  });
  assert.deepEqual([visited.length, slab.size], [9, 0]);
});
