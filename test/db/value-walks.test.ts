// What functions, loops and queries do again and again with one long value is what a write costs,
// however short it is itself.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Allowed } from '#command/verdict.ts';
import { executed, readerIn, temporaryFolder, verdict, writerIn } from './support.ts';

const many = (count: number, text: string, between = ', '): string =>
  Array.from({ length: count }, () => text).join(between);

const nested = (times: number, first: string, of: (inner: string) => string): string =>
  Array.from({ length: times }).reduce<string>(of, first);

const numbers = (count: number): string =>
  `WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT ${count}) SELECT x FROM c`;

/** Judges texts over a few small tables, one of a thousand rows and one full-text index. */
const judging = (t: TestContext): ((text: string) => Allowed) => {
  const folder = temporaryFolder(t);
  executed(writerIn(t, folder), [
    'CREATE TABLE t(id INTEGER PRIMARY KEY, a, b)',
    "INSERT INTO t(a) VALUES('a')",
    'CREATE TABLE rows(id INTEGER PRIMARY KEY, x, t_id)',
    `INSERT INTO rows(x) ${numbers(1500)}`,
    'CREATE VIRTUAL TABLE ft USING fts5(a)',
    "INSERT INTO ft VALUES('a b')",
  ]);
  const reader = readerIn(t, folder);
  return (text) => {
    const found = verdict(reader, text);
    assert.ok(found.kind === 'allowed', text.slice(0, 90));
    return found;
  };
};

test('PILL-04 what takes the square of a length is tried out: 20 kB of text took eleven seconds', (t) => {
  const judged = judging(t);
  for (const text of [
    "UPDATE t SET a = (SELECT snippet(ft, 0, '', '', '', 9) FROM ft('a'))",
    "DELETE FROM t WHERE id IN (SELECT rowid FROM ft WHERE ft MATCH 'NEAR(a a a)')",
    'INSERT INTO t(a) VALUES(geopoly_overlap(?, ?))',
    'INSERT INTO t(a) VALUES(geopoly_within(?, ?))',
    'INSERT INTO t(a) VALUES(geopoly_json(geopoly_regular(0, 0, 1, 1000)))',
    'INSERT INTO t(a) VALUES(rtreenode(1, randomblob(9999)))',
  ]) {
    assert.equal(judged(text).cost, 'large', text);
  }
  for (const text of [
    'DELETE FROM ft WHERE rowid = ?',
    'UPDATE ft SET a = ? WHERE rowid = ?',
    "INSERT INTO ft(ft, rowid, a) VALUES('delete', 1, 'a b')",
    'INSERT INTO t(a) VALUES(geopoly_area(?))',
  ]) {
    assert.equal(judged(text).cost, 'small', text);
  }
  // What is stored may be long: a parameter that is looked for in it has 256 bytes.
  const searchedFor = ({ searches }: Allowed): number => Math.sqrt((64 * 1024 * 1024) / searches);
  assert.equal(searchedFor(judged('DELETE FROM t WHERE a LIKE ?')), 256);
  assert.ok(searchedFor(judged('INSERT INTO t(a) VALUES(instr(?, ?))')) > 8000);
});

test('PILL-04 functions that put one value into their result many times lengthen it', (t) => {
  const judged = judging(t);
  const paths = many(900, "'$'");
  for (const text of [
    `INSERT INTO t(a) VALUES(length(${nested(3, "'[1]'", (x) => `json_extract(${x}, ${paths})`)}))`,
    `INSERT INTO t(a) VALUES(${nested(25, "'a'", (x) => `jsonb_array('' || ${x})`)})`,
    `INSERT INTO t(a) VALUES(${nested(3, "'[1]'", (x) => `jsonb_extract(${x}, ${paths})`)})`,
    `UPDATE t SET b = ${nested(3, 'a', (x) => `json_extract(${x}, ${paths})`)} WHERE id = 1`,
  ]) {
    const { cost, moves } = judged(text);
    assert.ok(cost === 'large' || moves.some(({ growth }) => growth > 1000), text.slice(0, 90));
  }
  const columns = many(30, "json_extract(?1, '$.a')");
  assert.ok(judged(`INSERT INTO t(a) VALUES(concat(${columns}))`).copies <= 60);
});

test('a parameter that many functions go through counts as copies of it', (t) => {
  const judged = judging(t);
  const calls = many(800, 'length(upper(?1))', ' + ');
  assert.ok(judged(`INSERT INTO t(a) VALUES(${calls})`).copies >= 100);
  assert.ok(
    judged(`INSERT INTO t(a) VALUES(${nested(80, '?', (x) => `upper(${x})`)})`).copies >= 10,
  );
  const changes = many(400, "'$[#-1]', 1");
  assert.ok(judged(`INSERT INTO t(a) VALUES(json_set(?, ${changes}))`).copies >= 100);
  // Each of many rows has a parameter of its own.
  assert.ok(judged(`INSERT INTO t(a) VALUES ${many(300, '(lower(?))')}`).copies <= 300);
  assert.equal(judged('INSERT INTO t(a, b) VALUES(lower(trim(?)), upper(?))').copies, 1);
});

test('a write counts as many statements when it goes through one stored value again and again', (t) => {
  const judged = judging(t);
  for (const text of [
    `UPDATE t SET b = ${many(5, `(${many(500, 'length(upper(a))', ' + ')})`, ' + ')}`,
    'UPDATE rows SET x = (SELECT a FROM t WHERE t.id = t_id)',
    'UPDATE rows SET x = (SELECT a FROM t)',
    'UPDATE t SET b = (SELECT count(*) FROM rows WHERE upper(t.a) > x) WHERE id = 1',
    'INSERT INTO t(a) SELECT t.a FROM t, rows',
    'INSERT INTO t(a) SELECT big.a FROM rows, (SELECT a FROM t LIMIT 1) AS big',
  ]) {
    assert.ok(judged(text).touches > 1000, text.slice(0, 90));
  }
  for (const text of [
    'UPDATE rows SET x = upper(x)',
    'DELETE FROM rows WHERE lower(x) LIKE ?',
    'INSERT INTO t(a) SELECT lower(x) FROM rows ORDER BY x',
    'UPDATE t SET a = lower(trim(a)) WHERE id = ?',
    'UPDATE t SET b = (SELECT max(x) FROM rows WHERE t_id = t.id) WHERE id = ?',
  ]) {
    assert.ok(judged(text).touches <= 2, text);
  }
});

test('what shows one value very often is tried out, a query beside a write too: rows are in memory', (t) => {
  const judged = judging(t);
  const shown = many(1900, 'a');
  assert.equal(judged(`SELECT ${shown} FROM t`).cost, 'large');
  assert.equal(judged(`SELECT ${shown} FROM (SELECT a FROM t LIMIT 1)`).cost, 'large');
  assert.equal(judged(`UPDATE t SET b = 1 WHERE id = 1 RETURNING ${shown}`).cost, 'large');
  assert.equal(judged('SELECT *, upper(a) FROM t WHERE a > 1 ORDER BY a').cost, 'small');
  assert.equal(judged('UPDATE t SET b = ? WHERE id = ? RETURNING *, a AS again').cost, 'small');
});

test('functions that go through what the statement has made itself count by its length', (t) => {
  const judged = judging(t);
  const costOf = (times: number): string => {
    const value = nested(times, 'hex(randomblob(250000))', (inner) => `upper(${inner})`);
    return judged(`INSERT INTO t(a) VALUES(${value})`).cost;
  };
  assert.deepEqual([costOf(3), costOf(700)], ['small', 'large']);
});
