// Runs bulk inserts on two writers, with comments that prevent merging on one. Results, rows,
// outcome chain and page layout must match. STOCKADE_MERGE_SEEDS sets the runs per table (1).
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import type { Value } from '#protocol/command.ts';
import { renderBits } from '#protocol/outcome.ts';
import { contentIn } from '#test/db/invariance/database-content.ts';
import { type Draw, drawFrom } from '#test/db/invariance/draw.ts';
import {
  executeJson,
  ManualClock,
  type TestStatement,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';
import { inspectDatabase } from './counted-log.ts';

const seeds = Number(process.env['STOCKADE_MERGE_SEEDS'] ?? 1);

const mergeableTables = [
  't(id INTEGER PRIMARY KEY, a, b)',
  't(id, a TEXT, b REAL); CREATE INDEX i ON t(a, abs(b)) WHERE b > 0',
  't(id INTEGER PRIMARY KEY DESC, a UNIQUE, b NOT NULL)',
  't(id INTEGER, a, b NUMERIC, PRIMARY KEY(id DESC))',
  't(id INT PRIMARY KEY, a CHECK(a IS NOT 0), b DEFAULT CURRENT_TIMESTAMP)',
  't(a DEFAULT -1, "ID" INTEGER PRIMARY KEY, b)',
  't(id INTEGER PRIMARY KEY, a INTEGER, b TEXT) STRICT',
  't(id INTEGER PRIMARY KEY, a UNIQUE, b); CREATE TABLE c(x REFERENCES t(a))',
];

const unmergeableTables = [
  't(id INTEGER PRIMARY KEY AUTOINCREMENT, a, b)',
  't(id, a PRIMARY KEY, b) WITHOUT ROWID',
  't(id, a UNIQUE ON CONFLICT IGNORE, b)',
  't(id INTEGER PRIMARY KEY, a REFERENCES t, b)',
  't(id, a, b DEFAULT (random()))',
  't(id, a, b REAL DEFAULT (json(1)), g AS (subtype(b)) STORED)',
  't(id, a, b REAL DEFAULT (json(1))); CREATE INDEX i ON t(subtype(b))',
  't(id, a, b DEFAULT (changes()))',
  't(id, a, b); CREATE TRIGGER r AFTER INSERT ON T BEGIN DELETE FROM t WHERE a % 3; END',
];

const texts = [
  'INSERT INTO t VALUES(?, ?, ?)',
  'insert into "T" ([b], `Id`, a) values (?,?,?); -- three',
  'INSERT INTO t(a, b) VALUES(?, ?)',
  'INSERT INTO t(a) VALUES(?)',
  "INSERT INTO t VALUES(NULL, ?, '(12')",
  "INSERT INTO t(b, id, a) VALUES('12', ?, 1.0)",
  'INSERT INTO t(id, a, b) VALUES(7, ?, ?)',
  'INSERT INTO t(a, b) VALUES(null, 2)',
  'INSERT INTO t(oid, a, b) VALUES(?, ?, ?)',
  'INSERT INTO t(id, id, b) VALUES(?, ?, ?)',
  'INSERT OR IGNORE INTO t VALUES(?, ?, ?)',
];

const edgeValues = [
  null,
  0n,
  -7n,
  2n ** 63n - 1n,
  -(2n ** 63n),
  3,
  -0,
  1.5,
  '12',
  true,
  Buffer.of(1),
];

const drawBulk = (draw: Draw, text: string): readonly (readonly Value[])[] => {
  const oddPercent = draw.pick([0, 0, 1, 3]);
  const columns = [...text.matchAll(/\?/g)].map(() => draw.below(8));
  const value = (kind: number): Value => {
    if (draw.chance(oddPercent)) return draw.pick<Value>(edgeValues);
    if (kind === 0) return null;
    return kind === 1 ? 'x'.repeat(draw.below(5000)) : BigInt(draw.below(1e6) - 1e5);
  };
  return Array.from({ length: 8 + draw.below(70) }, () =>
    columns.slice(draw.chance(oddPercent) ? 1 : 0).map(value),
  );
};

const runReplica = (t: TestContext, table: string, seed: number, merges: boolean) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { foreignKeys: seed % 2 === 1, clock: new ManualClock() });
  const draw = drawFrom(seed);
  const createResults = executeJson(writer, [`CREATE TABLE ${table}`, 'CREATE TABLE seen(a, b)']);
  assert.equal(createResults, '[{},{}]');
  const results = [...texts, ...texts, ...texts].map((text) => {
    const bulk = drawBulk(draw, text).map(
      (values, at): TestStatement => [merges ? text : `/*${at % 2}*/${text}`, ...values],
    );
    const nextStatement = draw.pick([
      'INSERT INTO seen VALUES(changes(), last_insert_rowid())',
      'DELETE FROM t WHERE a > 500000',
    ]);
    const options = {
      transaction: draw.chance(30),
      render: draw.pick([1, 1 | renderBits.associative]),
    };
    return executeJson(writer, [...bulk, nextStatement], options);
  });
  const database = inspectDatabase(directory);
  const pages = database.prepare('SELECT name, path, pageno, ncell, unused FROM dbstat').all();
  database.close();
  return { results, content: contentIn(directory), pages };
};

for (const [at, table] of [...mergeableTables, ...unmergeableTables].entries()) {
  for (let seed = at + 1; seed <= seeds * 101; seed += 101) {
    test(`merged or one by one, seed ${seed}: ${table}`, (t) => {
      const { mock } = t.mock.method(Database.prototype, 'prepare');
      const hasMerged = () => mock.calls.some((call) => call.arguments[0].includes('),(?'));
      const expected = runReplica(t, table, seed, false);
      assert.equal(hasMerged(), false);
      assert.deepEqual(runReplica(t, table, seed, true), expected);
      assert.equal(hasMerged(), mergeableTables.includes(table));
    });
  }
}

test('a row may hold literals beside its parameters', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  executeJson(writer, ['CREATE TABLE t(id INTEGER PRIMARY KEY, a, b)']);
  const { mock } = t.mock.method(Database.prototype, 'prepare');
  executeJson(
    writer,
    Array.from({ length: 20 }, (): TestStatement => ["INSERT INTO t VALUES(NULL, ?, 'b')", 1n]),
  );
  assert.ok(mock.calls.some((call) => call.arguments[0].includes("'b'),(NULL")));
});

test('a trigger that comes later ends the merging', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  const bulk = Array.from({ length: 20 }, (): TestStatement => ['INSERT INTO t VALUES(?)', 1n]);
  executeJson(writer, ['CREATE TABLE t(a)']);
  executeJson(writer, bulk);
  executeJson(writer, ['CREATE TRIGGER r BEFORE INSERT ON t BEGIN SELECT RAISE(IGNORE); END']);
  assert.equal(executeJson(writer, bulk), JSON.stringify(bulk.map(() => ({}))));
});
