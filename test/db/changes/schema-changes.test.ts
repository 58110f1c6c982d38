// Capture across schema changes: reused pages, and cost limited to the affected tables.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type FileSystem, systemFiles } from '#io/file-system.ts';
import { drawFrom } from '../invariance/draw.ts';
import { capturing, executed, temporaryDirectory, writerIn } from '../support.ts';
import { storedEvents } from './events.ts';
import { eventsBetween, tablesIn } from './net-changes.ts';

const numbers = (count: number): string =>
  `WITH RECURSIVE c(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM c WHERE i < ${count})`;

test('long rows are reported correctly in pages reused from dropped tables', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: capturing });
  const draw = drawFrom(7);
  const make = (name: string): readonly string[] => [
    `DROP TABLE IF EXISTS ${name}`,
    `CREATE TABLE ${name}(id INTEGER PRIMARY KEY, a)${draw.pick(['', ' WITHOUT ROWID'])}`,
    `${numbers(draw.pick([1, 4, 12]))} INSERT INTO ${name} SELECT i, printf('%.*c', i * i * 60, 'x') || '0' FROM c`,
  ];
  const names = ['t', 'u', 'v'];
  executed(writer, names.flatMap(make), { transaction: true, changesSchema: true });
  // The last character is in an overflow page, so the row's own page is not written.
  const change = (name: string, round: number): string =>
    `UPDATE ${name} SET a = substr(a, 1, length(a) - 1) || '${round % 10}'`;
  for (let round = 1; round <= 40; round++) {
    const parts = [
      make(draw.pick(names)),
      [change(draw.pick(names), round + 5)],
      make(draw.pick(names)),
    ];
    executed(writer, parts.slice(draw.pick([0, 1, 2])).flat(), {
      transaction: true,
      changesSchema: true,
    });
    const before = tablesIn(directory);
    executed(
      writer,
      names.map((name) => change(name, round)),
    );
    const reported = storedEvents(directory).filter(
      ({ entry }) => entry === writer.state.appliedIndex,
    );
    assert.deepEqual(
      reported.map(({ text }) => text).toSorted(),
      eventsBetween(before, tablesIn(directory)),
    );
  }
});

test('a change of the schema reads no rows of other tables, also when some rows are long', (t) => {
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
  const writer = writerIn(t, temporaryDirectory(t), { changes: capturing, files });
  executed(writer, ['CREATE TABLE t(a)']);
  executed(writer, [`${numbers(500)} INSERT INTO t SELECT zeroblob(5000) FROM c`]);
  reads = 0;
  for (const text of ['CREATE VIEW v AS SELECT 1', 'CREATE TABLE u(a)', 'DROP TABLE u']) {
    executed(writer, [text]);
  }
  assert.ok(reads > 0 && reads < 100, `${reads} reads`);
});

test('a table rewrite gives no events, or a gap above the comparison limit', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: capturing });
  const columns = Array.from({ length: 1000 }, (_none, at) => `c${at} DEFAULT 0`);
  const widened = (name: string, rows: number): readonly string[] => {
    executed(writer, [`CREATE TABLE ${name}(a, b, ${columns.join()})`]);
    executed(writer, [`${numbers(rows)} INSERT INTO ${name}(a) SELECT i FROM c`]);
    executed(writer, [`ALTER TABLE ${name} DROP COLUMN b`]);
    const reported = storedEvents(directory).filter(
      ({ entry }) => entry === writer.state.appliedIndex,
    );
    return reported.map(({ text }) => text.replace(/\d+/, 'N'));
  };
  assert.deepEqual(widened('t', 10), []);
  assert.deepEqual(widened('u', 2100), ['{"op":"GAP","from":N,"error":"too_large"}']);
});
