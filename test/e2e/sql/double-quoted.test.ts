// Double-quoted string literals on a real node. Committed writes must not depend on the settings.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { Cluster } from '#test/harness/cluster.ts';

const write = JSON.stringify([['INSERT INTO t (a, b) VALUES ("text", ?)', 1]]);
const query = 'SELECT "a", "b", "c", "d" FROM t WHERE a = "text"';

test('the settings decide where double quotes make a string, and earlier writes stay', async (t) => {
  const first = await Cluster.start(1);
  let cluster = first;
  t.after(() => cluster.stop().then(() => first.remove()));
  const config = first.file.nodes[0]?.config ?? '';
  const defaults = readFileSync(config, 'utf8');
  const restartWith = async (compat: string): Promise<void> => {
    await cluster.stop();
    writeFileSync(config, `${defaults}\ncompat: { ${compat} }\n`);
    cluster = await Cluster.resume(first.directory, first.portBase, 1);
  };
  const send = async (path: string, body: string) =>
    (await cluster.request(0, path, { body })).text;

  await cluster.execute(0, ['CREATE TABLE t (a, b, d TIMESTAMP DEFAULT 60)']);
  assert.doesNotMatch(await send('/db/execute', write), /error/);
  assert.match(await send('/db/query', JSON.stringify([query])), /no such column.*compat\.rqlite/);

  await restartWith('rqlite: true');
  assert.deepEqual(await cluster.query(0, query), [['text', 1, 'c', '1970-01-01T00:01:00Z']]);
  assert.match((await cluster.request(0, '/status')).text, /compat\.rqlite/);
  await cluster.execute(0, ['UPDATE t SET b = "new"']);

  await restartWith('doubleQuotedStrings: true');
  assert.deepEqual(await cluster.query(0, query), [['text', 'new', 'c', 60]]);
  await cluster.execute(0, ['ALTER TABLE t ADD c DEFAULT 3']);
  assert.deepEqual(await cluster.query(0, query), [['text', 'new', 3, 60]]);

  await restartWith('rqlite: true, doubleQuotedStrings: false');
  assert.match(await send('/db/execute', write), /no such column/);
  assert.deepEqual(await cluster.query(0, "SELECT b FROM t WHERE a = 'text'"), [['new']]);
});
