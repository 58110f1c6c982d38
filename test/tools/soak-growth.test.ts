// The samples are from samples.json of an hour of `npm run soak -- --keep`, with each of two
// releases. The first has long peaks, and the second has deep dips.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { findLeaks, type Series } from '../../tools/soak/growth.ts';

const recorded = ['1.2', '1.3'].flatMap((release): readonly Series[] => {
  const file = new URL(`../data/soak-samples-${release}.json.gz`, import.meta.url);
  return JSON.parse(gunzipSync(readFileSync(file)).toString());
});

/** These runs did not fill the caches first, so their writers grow with their databases. */
const hasEmptyCache = ({ owner, resource }: Series): boolean =>
  owner.startsWith('writer') && resource.startsWith('anonymous');

test('a recorded soak has no leak, although its memory rises and falls', () => {
  assert.deepEqual(findLeaks(recorded.filter((series) => !hasEmptyCache(series))), []);
});

test('the steady growth of a cache that was not filled first is found', () => {
  assert.match(findLeaks(recorded).join(), /^writer of n1: anonymous memory, MiB grows by 1\d/);
});

test('a leak of 0.1 MiB a minute is found in any heap, and one of 0.5 in any anonymous memory', () => {
  const memory = recorded.filter(({ resource }) => /heap|memory/.test(resource));
  assert.equal(memory.length, 12);
  for (const series of memory) {
    const rate = series.resource.includes('heap') ? 0.1 : 0.5;
    const samples = series.samples.map(([minute, mib]) => [minute, mib + rate * minute] as const);
    const leaks = findLeaks([{ ...series, samples }]);
    assert.equal(leaks.length, 1);
    assert.match(leaks[0] ?? '', new RegExp(`^${series.owner}: ${series.resource} grows by`));
  }
});

test('a process that restarted late is a finding, because a leak could not have shown', () => {
  const restarted = recorded.map((series) => ({ ...series, samples: series.samples.slice(120) }));
  assert.equal(findLeaks(restarted).length, recorded.length);
});
