// Mastra's vector store. Arguments: the server's URL and a token.
import assert from 'node:assert/strict';
// @ts-expect-error run.mjs installs this package next to a copy of this file.
import { LibSQLVector } from '@mastra/libsql';

const [url, authToken] = process.argv.slice(2);
const store = new LibSQLVector({ id: 'check', url, authToken });
const indexName = 'mastra_notes';
/** @param {object} [options] */
const search = async (options) => {
  /** @type {{ id: string }[]} */
  const results = await store.query({ indexName, queryVector: [0.1, 0.9, 0], topK: 2, ...options });
  return results.map(({ id }) => id);
};

await store.createIndex({ indexName, dimension: 3 });
await store.createIndex({ indexName, dimension: 3 });
await store.upsert({
  indexName,
  ids: ['x', 'y', 'z'],
  vectors: [
    [1, 0, 0],
    [0, 1, 0],
    [0, 0, 1],
  ],
  metadata: [{ year: 2020 }, { year: 2021 }, { year: 2022, tags: ['new'] }],
});
assert.deepEqual(await store.listIndexes(), [indexName]);
assert.deepEqual(await store.describeIndex({ indexName }), {
  dimension: 3,
  count: 3,
  metric: 'cosine',
});
assert.deepEqual(await search(), ['y', 'x']);
assert.deepEqual(await search({ filter: { year: { $ne: 2021 } } }), ['x', 'z']);
assert.deepEqual(await search({ filter: { tags: { $in: ['new'] } } }), ['z']);
const [nearest] = await store.query({ indexName, queryVector: [0, 2, 0], includeVector: true });
assert.deepEqual(nearest, { id: 'y', score: 1, metadata: { year: 2021 }, vector: [0, 1, 0] });

await store.upsert({ indexName, ids: ['z'], vectors: [[0.1, 0.9, 0]] });
await store.deleteVector({ indexName, id: 'y' });
assert.deepEqual(await search(), ['z', 'x']);
await assert.rejects(
  store.upsert({ indexName, vectors: [[1, 2]] }),
  /expects 3 dimensions but got 2/,
);

// Mastra hides a failure of vector_top_k by scanning the table itself, so call that path directly.
const indexed = await store.queryWithIndex(indexName, '[1,0,0]', 1, undefined, false, -1);
assert.equal(indexed[0].id, 'x');

await store.deleteIndex({ indexName });
assert.deepEqual(await store.listIndexes(), []);
