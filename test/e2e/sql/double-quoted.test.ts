// Double-quoted string literals on a real node. Committed writes must not depend on the setting.
import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { test } from 'node:test';
import { Cluster } from '#test/harness/cluster.ts';

const write = JSON.stringify([['INSERT INTO t (a, b) VALUES ("text", ?)', 1]]);

test('double-quoted strings are accepted by default, and disabling them preserves earlier writes', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  const { directory, portBase } = cluster;
  const config = cluster.file.nodes[0]?.config ?? '';
  await cluster.execute(0, ['CREATE TABLE t (a, b)']);
  await cluster.execute(0, [['INSERT INTO t (a, b) VALUES ("text", ?)', 1]]);
  const query = 'SELECT "a", "b", "c" FROM t WHERE a = "text"';
  assert.deepEqual(await cluster.query(0, query), [['text', 1, 'c']]);
  await cluster.execute(0, ['ALTER TABLE t ADD c DEFAULT 3']);
  assert.deepEqual(await cluster.query(0, query), [['text', 1, 3]]);
  await cluster.stop();

  appendFileSync(config, '\ncompat:\n  doubleQuotedStrings: false\n');
  const strict = await Cluster.resume(directory, portBase, 1);
  t.after(() => strict.stop());
  assert.match((await strict.request(0, '/db/execute', { body: write })).text, /no such column/);
  assert.deepEqual(await strict.query(0, "SELECT a FROM t WHERE a = 'text'"), [['text']]);
});
