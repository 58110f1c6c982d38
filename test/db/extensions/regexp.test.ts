// The REGEXP operator, in queries, writes and the schema.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import type { RE2JS } from 're2js';
import { regexp } from '#db/extensions/regexp.ts';
import { openDatabase } from './support.ts';

test('REGEXP searches text and numbers, and gives NULL for NULL', (t) => {
  const { run } = openDatabase(t);
  const query = `SELECT 'abc' REGEXP '^a', 'abc' REGEXP '^b', 'abc' NOT REGEXP 'c$',
    'ÄB' REGEXP '(?i)^äb$', '😀' REGEXP '^.$', 42 REGEXP '^\\d+$', 1.0 REGEXP '^1\\.0$',
    '' REGEXP '', NULL REGEXP 'a', 'a' REGEXP NULL, typeof(regexp('a', 'a'))`;
  assert.deepEqual(run(query), [[1, 0, 0, 1, 1, 1, 1, 1, null, null, 'integer']]);
});

test('a pattern that takes a backtracking engine 2^10000 steps is matched', (t) => {
  const { run } = openDatabase(t);
  assert.deepEqual(run("SELECT ? REGEXP '^(a+)+$'", `${'a'.repeat(10_000)}!`), [[0]]);
});

test('patterns stay compiled until their automata fill the cache', (t) => {
  const engine: typeof RE2JS = createRequire(import.meta.url)('re2js').RE2JS;
  const compile = t.mock.method(engine, 'compile');
  // Each distinct character widens the table of every state, and the text visits 2,048 states.
  const wide = Array.from({ length: 200 }, (_, at) => String.fromCodePoint(0x100 + 2 * at)).join(
    '',
  );
  const bits = Array.from({ length: 2048 }, (_, at) => at.toString(2).padStart(11, '0')).join('');
  const matchTwice = (count: number): void => {
    for (let at = 0; at < 2 * count; at++)
      assert.equal(regexp(`1[01]{10}[${wide}]{${1 + (at % count)}}`, bits), 0n);
  };
  matchTwice(3);
  assert.equal(compile.mock.callCount(), 3);
  matchTwice(6);
  assert.ok(compile.mock.callCount() > 6);
});

test('a bad pattern fails its statement, in a query and in a write', (t) => {
  const { fails, run } = openDatabase(t);
  fails("SELECT 'a' REGEXP '(a'", /REGEXP: .*missing closing \)/);
  fails("SELECT 'aa' REGEXP '(a)\\1'", /REGEXP: .*invalid escape sequence/);
  fails(`SELECT 'a' REGEXP '${'('.repeat(5000)}${')'.repeat(5000)}'`, /nests too deeply/);
  fails("INSERT INTO log VALUES (1), ('a' REGEXP '[')", /REGEXP: .*missing closing \]/);
  assert.deepEqual(run('SELECT * FROM log'), []);
});

test('REGEXP works in constraints, indexes, generated columns and views', (t) => {
  const { succeeds, fails, run, assertCopiesMatch } = openDatabase(t);
  succeeds(
    "CREATE TABLE t(a CHECK (a REGEXP '^\\w+$'), digits AS (a REGEXP '\\d'))",
    "CREATE INDEX i ON t(a) WHERE a REGEXP '^x'",
    "CREATE VIEW v AS SELECT * FROM t WHERE a REGEXP '^x'",
    "INSERT INTO t VALUES ('x1'), ('y')",
  );
  fails("INSERT INTO t VALUES ('a b')", /CHECK constraint failed/);
  assert.deepEqual(run('SELECT * FROM v'), [['x1', 1]]);
  assertCopiesMatch();
});
