// Work of a write that its loops do not show, or that a reader's program lacks.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { executed, readerIn, temporaryFolder, verdict, writerIn } from './support.ts';

const rows = (count: number): string =>
  `WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT ${count}) SELECT x FROM c`;

/** The class of a text under a schema, or why it has none. */
const costsUnder = (t: TestContext, schema: readonly string[]): ((text: string) => string) => {
  const folder = temporaryFolder(t);
  assert.doesNotMatch(executed(writerIn(t, folder), schema), /error/);
  const reader = readerIn(t, folder);
  return (text) => {
    const found = verdict(reader, text);
    if (found.kind === 'allowed') return found.cost;
    return found.kind === 'refused' ? found.code : found.message;
  };
};

const costly = 'length(hex(zeroblob(10000000 + a)))';

test('a size that is a constant in one branch only is not known', (t) => {
  const cost = costsUnder(t, ['CREATE TABLE t(n, r)']);
  for (const size of ['coalesce(n, 1)', 'iif(r, n + 1, 1)', 'CASE WHEN r THEN rowid ELSE 1 END']) {
    assert.equal(cost(`UPDATE t SET r = length(zeroblob(${size}))`), 'large', size);
  }
  assert.equal(cost("UPDATE t SET r = printf(coalesce(n, '%d'), 1)"), 'large');
  assert.equal(cost("UPDATE t SET r = instr(r, coalesce(n, 'x'))"), 'large');
  assert.equal(cost('UPDATE t SET r = instr(r, (SELECT max(n) FROM t))'), 'large');
  assert.equal(cost("UPDATE t SET r = replace(coalesce(n, ''), 'a', 'b') || zeroblob(9)"), 'small');
});

test('what is computed within a turn counts, by its kind', (t) => {
  const cost = costsUnder(t, ['CREATE TABLE t(r)', `INSERT INTO t ${rows(10_000)}`]);
  const sumOf = (term: string, count: number): string =>
    `UPDATE t SET r = ${Array.from({ length: count }, () => term).join(' + ')}`;
  assert.equal(cost(sumOf('sin(rowid)', 2)), 'small');
  assert.equal(cost(sumOf('sin(rowid)', 10)), 'large');
  assert.equal(cost(sumOf('abs(rowid)', 10)), 'small');
  assert.equal(cost(sumOf('abs(rowid)', 400)), 'large');
  assert.equal(cost(sumOf('rowid', 900)), 'large');
  assert.equal(cost(sumOf("date(r, '+1 day', 'start of month')", 1)), 'small');
  assert.equal(cost(sumOf(`date(r, r${", '+1 day'".repeat(100)})`, 1)), 'large');
  assert.equal(cost('ALTER TABLE t ADD c CHECK (sin(r) + cos(r) < 2)'), 'small');
  const check = `ALTER TABLE t ADD c CHECK (${'sin(r) + '.repeat(10)} 1)`;
  assert.equal(cost(check), 'statement_too_expensive');
});

test('a CHECK counts in each write that computes it, also through a trigger', (t) => {
  const cost = costsUnder(t, [
    `CREATE TABLE t(a CHECK (${costly}), b)`,
    "CREATE TABLE cheap(a CHECK (a LIKE '%@%' AND length(a) < 100 AND a IN ('a@', 'b@', 'c@')))",
    'CREATE TABLE u(a)',
    'CREATE TRIGGER r AFTER INSERT ON u BEGIN INSERT INTO t(a) VALUES (1); END',
  ]);
  for (const text of [
    'INSERT INTO t(a) VALUES (1)',
    'UPDATE t SET a = 2',
    'INSERT INTO u VALUES (1)',
  ]) {
    assert.equal(cost(text), 'large', text);
  }
  for (const text of ['UPDATE t SET b = 2', 'DELETE FROM t', 'INSERT INTO cheap VALUES (?)']) {
    assert.equal(cost(text), 'small', text);
  }
});

test('REINDEX and ADD COLUMN cost what the schema has them compute, of their table alone', (t) => {
  const cost = costsUnder(t, [
    `CREATE TABLE generated(a, b AS (${costly}) UNIQUE)`,
    `CREATE TABLE checked(a CHECK (${costly}))`,
    'CREATE TABLE plain(a UNIQUE CHECK (a > 0))',
    'CREATE TABLE big(a UNIQUE)',
    `INSERT INTO big ${rows(60_000)}`,
  ]);
  const added = 'ADD COLUMN z CHECK (z > 0)';
  for (const text of [
    ...['REINDEX generated', 'REINDEX big', 'REINDEX'],
    ...[`ALTER TABLE checked ${added}`, `ALTER TABLE big ${added}`],
  ]) {
    assert.equal(cost(text), 'statement_too_expensive', text);
  }
  for (const text of ['REINDEX plain', `ALTER TABLE plain ${added}`, 'ALTER TABLE checked ADD z']) {
    assert.equal(cost(text), 'small', text);
  }
});

test('an index of another index does not fetch the number of its cursor for a write', (t) => {
  const cost = costsUnder(t, [
    'CREATE TABLE sink(a)',
    'CREATE VIRTUAL TABLE f USING fts5(x)',
    "CREATE VIRTUAL TABLE named USING fts5('F', content = 'f')",
    "CREATE VIRTUAL TABLE keyed USING fts5(x, content = 'f', content_rowid = f)",
    "CREATE VIRTUAL TABLE honest USING fts5(x, content = 'f')",
  ]);
  for (const text of [
    'INSERT INTO sink SELECT f FROM named',
    'INSERT INTO sink SELECT rowid FROM keyed',
    "INSERT INTO named(named) VALUES ('rebuild')",
  ]) {
    assert.equal(cost(text), 'statement_refused', text);
  }
  assert.equal(cost('INSERT INTO sink SELECT x FROM honest'), 'large');
});

test('a write whose failure has the schema read anew counts for the size of that', (t) => {
  const folder = temporaryFolder(t);
  const tables = Array.from({ length: 100 }, (_, at) => `CREATE TABLE t${at}(a UNIQUE, rank)`);
  executed(writerIn(t, folder), [...tables, 'CREATE VIRTUAL TABLE f USING fts5(x)']);
  const reader = readerIn(t, folder);
  const steps = (text: string): number => {
    const found = verdict(reader, text);
    return found.kind === 'allowed' ? found.steps : Number.NaN;
  };
  assert.equal(steps('INSERT INTO t0(a) VALUES (1)'), 0);
  assert.ok(steps('INSERT INTO t0(a, rank) VALUES (1, 1)') >= 200);
});

test('what would leave a full-text index different on replicas, or full, is refused', (t) => {
  const cost = costsUnder(t, [
    'CREATE TABLE o(a)',
    'CREATE VIRTUAL TABLE f USING fts5(a)',
    "CREATE VIEW v AS SELECT 1 AS rowid, bm25(f) AS a FROM f('*reads')",
    'CREATE VIRTUAL TABLE g USING fts5(a, content = v)',
  ]);
  const command = (values: string): string => `INSERT INTO f(f, rank) VALUES (${values})`;
  for (const text of [
    ...["'RANK', 'bm25(0)'", "'Pgsz', 32", "'merge', -1", "'merge', ?"].map(command),
    command("'merge', 4294967295"),
    "INSERT INTO o SELECT bm25(x.f) FROM f('x') y CROSS JOIN f(?) x",
    'INSERT INTO o SELECT a FROM g',
  ]) {
    assert.equal(cost(text), 'statement_refused', text);
  }
  for (const values of ["'rank', 'BM25(0)'", "'MERGE', 8"]) {
    assert.equal(cost(command(values)), 'small', values);
  }
  assert.equal(cost('INSERT INTO o SELECT bm25(f) FROM f(?)'), 'large');
});

test('what an index fetches, or keeps many times over, is tried out; its usual triggers are not', (t) => {
  const cost = costsUnder(t, [
    'CREATE TABLE t(a)',
    "CREATE VIRTUAL TABLE f USING fts5(a, content = t, prefix = '2 3')",
    `CREATE TRIGGER r AFTER UPDATE ON t BEGIN
      INSERT INTO f(f, rowid, a) VALUES ('delete', old.rowid, old.a);
      INSERT INTO f(rowid, a) VALUES (new.rowid, new.a); END`,
    "CREATE VIRTUAL TABLE many USING fts5(a, pre = '1 2 3', prefix = 4, prefix = 5)",
    'CREATE VIRTUAL TABLE grams USING fts5(a, tokenize = trigram, prefix = 1)',
  ]);
  for (const text of [
    ...["INSERT INTO f(f) VALUES ('rebuild')", 'DELETE FROM f', 'INSERT INTO t SELECT a FROM f'],
    ...['INSERT INTO many VALUES (?)', 'INSERT INTO grams VALUES (?)'],
  ]) {
    assert.equal(cost(text), 'large', text);
  }
  for (const text of ['UPDATE t SET a = ? WHERE rowid = ?', 'DROP TABLE f', 'DROP TABLE many']) {
    assert.equal(cost(text), 'small', text);
  }
});

test('polygons, and the default of a column that was added, count for each row', (t) => {
  const cost = costsUnder(t, [
    ...['t', 'u'].flatMap((name) => [
      `CREATE TABLE ${name}(a)`,
      `INSERT INTO ${name} ${rows(2000)}`,
    ]),
    `ALTER TABLE t ADD d DEFAULT '${'x'.repeat(15_000)}'`,
    `ALTER TABLE u ADD d DEFAULT x'${'00'.repeat(15_000)}'`,
  ]);
  assert.equal(cost('UPDATE t SET a = 1'), 'large');
  assert.equal(cost('UPDATE u SET a = 1'), 'large');
  assert.equal(cost('UPDATE t SET a = 1 WHERE rowid = 1'), 'small');
  assert.equal(cost('DELETE FROM t WHERE geopoly_regular(a, 0, 1, 1000) IS NULL'), 'large');
});
