// The size of the page cache with which SQLite checks indexes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkCachePragma, fitCheckCacheToBudget } from '#base/io/check-cache.ts';
import { openEngine } from '#db/sqlite/connection.ts';

const cacheMibOf = (budgetMib: number): number => {
  fitCheckCacheToBudget(budgetMib * 2 ** 20);
  using engine = openEngine(':memory:', { readonly: false });
  engine.execute(checkCachePragma());
  return Math.round(-Number(engine.value('PRAGMA cache_size')) / 1024);
};

test('the cache for checks grows only with memory that a small node does not have', () => {
  assert.deepEqual([384, 512, 1024, 2048, 16_384].map(cacheMibOf), [16, 16, 80, 208, 512]);
});
