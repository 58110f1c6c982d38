// Range and reproducibility of the random generators.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { cryptoRandom } from '#base/io/random.ts';
import { seededRandom } from './seeded-random.ts';

test('below returns every integer in range and nothing else', () => {
  for (const random of [cryptoRandom, seededRandom(5)]) {
    const seen = new Set<number>();
    for (let count = 0; count < 500; count++) seen.add(random.below(7));
    assert.deepEqual(
      [...seen].sort((a, b) => a - b),
      [0, 1, 2, 3, 4, 5, 6],
    );
    assert.equal(random.below(1), 0);
    assert.throws(() => random.below(0));
  }
});

test('the output is determined by the seed', () => {
  const bytesOf = (seed: number): string =>
    Buffer.from(seededRandom(seed).bytes(32)).toString('hex');
  assert.equal(bytesOf(1), bytesOf(1));
  assert.notEqual(bytesOf(1), bytesOf(2));
  assert.notDeepEqual(cryptoRandom.bytes(32), cryptoRandom.bytes(32));
});
