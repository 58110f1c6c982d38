// A statement that crashes its process, as sqlite-vec 0.1.9 does when it compares text with NULL.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster } from '#test/harness/cluster.ts';

const search = "SELECT rowid FROM v WHERE e MATCH '[1,1]' AND k = 1 AND label >= ?";
const schema = [
  'CREATE VIRTUAL TABLE v USING vec0(e float[2], label text)',
  "INSERT INTO v(e, label) VALUES ('[1,1]', 'longer than twelve bytes')",
  'CREATE TABLE t(a)',
];

test('EXT-03 a statement that crashes its process fails alone, and is told so', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  await cluster.execute(0, schema);
  const post = (path: string, ...statements: readonly unknown[]) =>
    cluster.request(0, path, { body: JSON.stringify(statements) });
  const assertCrashed = ({ status, text }: { status: number; text: string }): void => {
    assert.equal(status, 422, text);
    assert.match(text, /the statement crashed its process \(SIGSEGV\)/);
  };
  const restarts = async (): Promise<number> => {
    const { text } = await cluster.request(0, '/metrics');
    return Number(/^stockade_process_restarts_total\{.*"writer".*\} (\d+)$/m.exec(text)?.[1]);
  };
  const write = (key: number) => [`INSERT INTO t SELECT ${key} FROM (${search})`, null];

  await t.test('in a read', async () => {
    assertCrashed(await post('/db/query', [search, null]));
  });

  await t.test('in a write, with one restart', async () => {
    assertCrashed(await post('/db/execute', 'INSERT INTO t VALUES (0)', write(1)));
    await cluster.execute(0, ['INSERT INTO t VALUES (7)']);
    assert.equal(await restarts(), 1);
    assert.deepEqual(await cluster.query(0, 'SELECT a FROM t'), [[7]]);
  });

  await t.test('in a transaction', async () => {
    const { json } = await cluster.request(0, '/db/transaction', { method: 'POST' });
    assertCrashed(await post(`/db/transaction/${(json as { id: string }).id}`, write(2)));
    await cluster.execute(0, ['DELETE FROM t']);
    assert.equal(await restarts(), 2);
  });

  await t.test('in a load', async () => {
    const body = `${['BEGIN', ...schema, search.replace('?', 'NULL'), 'COMMIT'].join(';\n')};`;
    const headers = { 'content-type': 'text/plain' };
    assertCrashed(await cluster.request(0, '/db/load?replace', { headers, body }));
  });
});
