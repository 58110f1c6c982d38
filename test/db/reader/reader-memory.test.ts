// The bound of the text cache. test/db/workers measures the memory of whole processes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openEngine } from '#db/sqlite/connection.ts';
import { TextCache } from '#db/sqlite/text-cache.ts';

test('the text cache evicts entries by total length', (t) => {
  const engine = openEngine(':memory:', { readonly: false, busyTimeoutMs: 0 });
  t.after(() => engine.close());
  const cache = new TextCache(engine);
  const short = Array.from({ length: 1000 }, (_, at) => `SELECT ${at}`);
  const first = short.map((text) => cache.get(text));
  assert.ok(short.every((text, at) => cache.get(text) === first[at]));
  const long = Array.from({ length: 40 }, (_, at) => `SELECT ${at}, '${'x'.repeat(16_000)}'`);
  for (const text of long) cache.get(text);
  const stillCached = [...long, ...short].filter((text) => {
    const before = cache.get(text);
    return cache.get(text) === before && first.includes(before);
  });
  assert.equal(stillCached.length, 0, 'the short ones were evicted');
  const newest = cache.get(long.at(-1) ?? '');
  assert.equal(cache.get(long.at(-1) ?? ''), newest);
});
