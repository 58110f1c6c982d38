// Memory use is bounded by the size of the text cache and by forced garbage collection.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openReader } from '#db/reader/sqlite-reader.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { TextCache } from '#db/sqlite/text-cache.ts';
import { effects, executeJson, temporaryDirectory, writerIn } from '#test/db/support.ts';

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

test('garbage collection runs only after enough SQL has been authorized or prepared', (t) => {
  const directory = temporaryDirectory(t);
  executeJson(writerIn(t, directory), ['CREATE TABLE t(id INTEGER PRIMARY KEY, a)']);
  let collections = 0;
  const reader = openReader({
    dataDirectory: directory,
    ...effects,
    collect: () => {
      collections += 1;
    },
  });
  t.after(() => reader.close());
  const filler = 'x'.repeat(15_000);
  const read = (text: string): void => {
    const statements = [{ text: 0, positional: [], named: [] }];
    const request = { texts: [text], statements, transaction: false, render: 0 };
    reader.read({ ...request, rowsMax: 10, bytesMax: 1000 });
    reader.collectGarbage();
  };
  for (let run = 0; run < 100; run += 1) read(`SELECT a FROM t WHERE a = '${filler}'`);
  assert.equal(collections, 0, 'a cached text costs nothing');
  for (let run = 0; run < 80; run += 1) read(`SELECT ${run} FROM t WHERE a = '${filler}'`);
  assert.equal(collections, 1);
  for (let run = 0; run < 80; run += 1) {
    reader.authorize({ texts: [`INSERT INTO t(a) VALUES(${run}), ('${filler}')`] });
    reader.collectGarbage();
  }
  assert.equal(collections, 2);
});

test('the writer also collects the statements of distinct texts', (t) => {
  const collect = t.mock.fn();
  const writer = writerIn(t, temporaryDirectory(t), { collect });
  executeJson(writer, ['CREATE TABLE t(a)']);
  for (let run = 0; run < 80; run += 1) {
    executeJson(writer, [`DELETE FROM t WHERE a = '${run}${'x'.repeat(15_000)}'`]);
    writer.maintain();
  }
  assert.equal(collect.mock.callCount(), 1);
});
