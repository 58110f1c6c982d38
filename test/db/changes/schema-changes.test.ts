// Capture across schema changes: reused pages, and cost limited to the affected tables.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type FileSystem, systemFiles } from '#base/io/file-system.ts';
import { drawFrom } from '../invariance/draw.ts';
import { captureSettings, executeJson, temporaryDirectory, writerIn } from '../support.ts';
import { storedEvents } from './events.ts';
import { eventsBetween, tablesIn } from './net-changes.ts';

const numbers = (count: number): string =>
  `WITH RECURSIVE c(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM c WHERE i < ${count})`;

test('long rows are reported correctly in pages reused from dropped tables', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: captureSettings });
  const draw = drawFrom(7);
  const recreateTable = (name: string): readonly string[] => [
    `DROP TABLE IF EXISTS ${name}`,
    `CREATE TABLE ${name}(id INTEGER PRIMARY KEY, a)${draw.pick(['', ' WITHOUT ROWID'])}`,
    `${numbers(draw.pick([1, 4, 12]))} INSERT INTO ${name} SELECT i, printf('%.*c', i * i * 60, 'x') || '0' FROM c`,
  ];
  const names = ['t', 'u', 'v'];
  executeJson(writer, names.flatMap(recreateTable), { transaction: true, changesSchema: true });
  // The last character is in an overflow page, so the row's own page is not written.
  const change = (name: string, round: number): string =>
    `UPDATE ${name} SET a = substr(a, 1, length(a) - 1) || '${round % 10}'`;
  for (let round = 1; round <= 40; round++) {
    const parts = [
      recreateTable(draw.pick(names)),
      [change(draw.pick(names), round + 5)],
      recreateTable(draw.pick(names)),
    ];
    executeJson(writer, parts.slice(draw.pick([0, 1, 2])).flat(), {
      transaction: true,
      changesSchema: true,
    });
    const before = tablesIn(directory);
    executeJson(
      writer,
      names.map((name) => change(name, round)),
    );
    const events = storedEvents(directory).filter(
      ({ entry }) => entry === writer.state.appliedIndex,
    );
    assert.deepEqual(
      events.map(({ text }) => text).toSorted(),
      eventsBetween(before, tablesIn(directory)),
    );
  }
});

test('a schema change reads no rows of other tables, even when some rows are long', (t) => {
  let reads = 0;
  const files: FileSystem = {
    ...systemFiles,
    open: (path, access) => {
      const file = systemFiles.open(path, access);
      const read: typeof file.read = (into, position) => {
        reads += 1;
        return file.read(into, position);
      };
      return { ...file, read };
    },
  };
  const writer = writerIn(t, temporaryDirectory(t), { changes: captureSettings, files });
  executeJson(writer, ['CREATE TABLE t(a)']);
  executeJson(writer, [`${numbers(500)} INSERT INTO t SELECT zeroblob(5000) FROM c`]);
  reads = 0;
  for (const text of ['CREATE VIEW v AS SELECT 1', 'CREATE TABLE u(a)', 'DROP TABLE u']) {
    executeJson(writer, [text]);
  }
  assert.ok(reads > 0 && reads < 100, `${reads} reads`);
});

test('a table rewrite gives no events, or a gap above the comparison limit', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: captureSettings });
  const columns = Array.from({ length: 1000 }, (_none, at) => `c${at} DEFAULT 0`);
  const rewriteWideTable = (name: string, rows: number): readonly string[] => {
    executeJson(writer, [`CREATE TABLE ${name}(a, b, ${columns.join()})`]);
    executeJson(writer, [`${numbers(rows)} INSERT INTO ${name}(a) SELECT i FROM c`]);
    executeJson(writer, [`ALTER TABLE ${name} DROP COLUMN b`]);
    const events = storedEvents(directory).filter(
      ({ entry }) => entry === writer.state.appliedIndex,
    );
    return events.map(({ text }) => text.replace(/\d+/, 'N'));
  };
  assert.deepEqual(rewriteWideTable('t', 10), []);
  assert.deepEqual(rewriteWideTable('u', 2100), ['{"op":"GAP","from":N,"error":"too_large"}']);
});
