// Slot allocation and reuse.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Slab } from '#slab.ts';
import { fc } from './seeded-fast-check.ts';

test('a freed slot is reused, and live values never share one', () => {
  const places = new Slab<string>();
  const [one, other] = [places.put('one'), places.put('other')];
  assert.notEqual(one, other);
  assert.equal(places.take(one), 'one');
  assert.equal(places.take(one), undefined, 'it is gone');
  assert.equal(places.put('third'), one);
  assert.deepEqual([places.at(one), places.at(other), places.size], ['third', 'other', 2]);
});

test('any sequence of put and take matches a Map', () => {
  fc.assert(
    fc.property(fc.array(fc.nat(30), { maxLength: 200 }), (steps) => {
      const places = new Slab<object>();
      const expected = new Map<number, object>();
      for (const step of steps) {
        if (step % 2 === 0) {
          const thing = {};
          const place = places.put(thing);
          assert.ok(!expected.has(place));
          expected.set(place, thing);
        } else {
          assert.equal(places.take(step), expected.get(step));
          expected.delete(step);
        }
      }
      const found = new Map<number, object>();
      places.forEach((thing, place) => {
        found.set(place, thing);
      });
      assert.equal(places.size, expected.size);
      assert.equal(found.size, expected.size);
      for (const [place, thing] of expected) assert.equal(found.get(place), thing);
    }),
  );
});

test('values may be removed during iteration', () => {
  const places = new Slab<number>();
  for (let at = 0; at < 10; at++) places.put(at);
  const seen: number[] = [];
  places.forEach((thing, place) => {
    seen.push(thing);
    places.take(place);
    places.take(9);
  });
  assert.deepEqual([seen.length, places.size], [9, 0]);
});
