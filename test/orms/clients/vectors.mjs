// Compares Stockade's vector SQL with libSQL's own, on a local file, over random vectors.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createClient } from '@libsql/client';
import { connection } from './connection.mjs';

/** Both add 32-bit floats, but round their last steps differently. Relative above 1. */
const tolerance = 1e-6;

const directory = mkdtempSync(join(tmpdir(), 'stockade-libsql-'));
const local = createClient({ url: `file:${join(directory, 'vectors.sqlite')}` });
const stockade = createClient(connection);

/** The rows from libSQL and from Stockade. */
const onBoth = (sql, args = []) =>
  Promise.all([local, stockade].map(async (db) => (await db.execute({ sql, args })).rows));

let seed = 1;
const random = () => {
  seed = (seed * 48_271) % 2_147_483_647;
  return seed / 2_147_483_647;
};
const randomVector = (length) =>
  JSON.stringify(Array.from({ length }, () => (random() - 0.5) * 10 ** (random() * 14 - 7)));

try {
  for (const dimensions of [1, 3, 384, 1536]) {
    await onBoth(`CREATE TABLE v${dimensions}(id INTEGER PRIMARY KEY, v F32_BLOB(${dimensions}))`);
    const vectors = Array.from({ length: 50 }, () => randomVector(dimensions));
    const values = vectors.map(() => '(vector32(?))').join();
    await onBoth(`INSERT INTO v${dimensions}(v) VALUES ${values}`, vectors);
    const [expected, actual] = await onBoth(
      `SELECT hex(v) AS blob, vector_extract(v) AS text, vector_distance_cos(v, :q) AS cos,
         vector_distance_l2(v, vector(:q)) AS l2 FROM v${dimensions} ORDER BY id`,
      { q: randomVector(dimensions) },
    );
    assert.equal(actual.length, vectors.length);
    for (const [at, row] of expected.entries()) {
      assert.equal(actual[at].blob, row.blob);
      assert.equal(actual[at].text, row.text);
      for (const name of ['cos', 'l2']) {
        const difference = Math.abs(actual[at][name] - row[name]);
        assert.ok(difference <= tolerance * Math.max(1, row[name]), `${name}: ${difference}`);
      }
    }
  }
  // In a table this small, libSQL's approximate search is exact too.
  await onBoth('CREATE INDEX v3_index ON v3(libsql_vector_idx(v))');
  const [expected, actual] = await onBoth(
    "SELECT id FROM vector_top_k('v3_index', '[1,2,3]', 5) ORDER BY id",
  );
  assert.deepEqual(actual, expected);
} finally {
  local.close();
  rmSync(directory, { recursive: true });
}
