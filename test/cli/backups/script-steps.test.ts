// Where `restore --in-steps` cuts a script, and what it sends.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { stepsOf } from '#cli/backups/script-steps.ts';
import { readScript } from '#db/load/read-script.ts';

const cut = (script: string, start = 0) => [
  ...stepsOf(readScript([Buffer.from(script)]), true, start),
];

/** The first words of each step's statements. */
const outlineOf = (script: string): readonly string[] =>
  cut(script)
    .map(({ statements }) => statements.map(({ text }) => text.replace(/ VALUES.*/, '')).join('; '))
    .filter((outline) => outline !== '');

/** Two of these fit a step. */
const row = (table: string): string => `INSERT INTO ${table} VALUES('${'x'.repeat(800_000)}');`;

test('each step repeats the pragmas in effect, and has no transaction control', () => {
  const script = `BEGIN; PRAGMA foreign_keys=ON; PRAGMA defer_foreign_keys=ON; DELETE FROM sqlite_sequence;
    ${row('a')}${row('b')}${row('c')} COMMIT; PRAGMA foreign_keys=OFF; ${row('d')}${row('e')}${row('f')}`;
  assert.deepEqual(outlineOf(script), [
    'PRAGMA defer_foreign_keys=ON; INSERT INTO a; INSERT INTO b',
    'PRAGMA defer_foreign_keys=ON; INSERT INTO c',
    'PRAGMA foreign_keys=OFF; INSERT INTO d; INSERT INTO e',
    'PRAGMA foreign_keys=OFF; INSERT INTO f',
  ]);
});

test('no step writes both with and without foreign keys', () => {
  const [off, on] = ['PRAGMA foreign_keys=OFF', 'PRAGMA foreign_keys=ON'];
  const script = `${off}; DROP TABLE a; ${off}; DROP TABLE b; ${on}; DELETE FROM parent`;
  assert.deepEqual(outlineOf(script), [
    `${off}; DROP TABLE a; ${off}; DROP TABLE b`,
    `${off}; ${on}; DELETE FROM parent`,
  ]);
  assert.deepEqual(cut(script, 4), cut(script).slice(1));
});

test('a transaction that fits a step is not cut, and any start gives the same later steps', () => {
  const script = `${row('a')} BEGIN; ${row('b')}${row('c')} COMMIT; ${row('d')}`;
  assert.deepEqual(outlineOf(script), [
    'INSERT INTO a',
    'INSERT INTO b; INSERT INTO c',
    'INSERT INTO d',
  ]);
  const steps = cut(script);
  for (const [at, { start }] of steps.entries())
    assert.deepEqual(cut(script, start), steps.slice(at));
});

test('an index on a table that may be large is a step of its own', () => {
  const [small, large] = ['CREATE INDEX i ON new(a)', 'CREATE INDEX j ON old(a)'];
  assert.deepEqual(outlineOf(`CREATE TABLE new(a); ${small}; ${large}; DELETE FROM t`), [
    `CREATE TABLE new(a); ${small}`,
    large,
    'DELETE FROM t',
  ]);
});

test('a statement stays with the INSERT whose rowid it uses', () => {
  const child = row('child').replace('VALUES(', 'VALUES(last_insert_rowid(), ');
  assert.deepEqual(outlineOf(row('a') + row('parent') + child + row('b')), [
    'INSERT INTO a; INSERT INTO parent; INSERT INTO child',
    'INSERT INTO b',
  ]);
});

test('what would mean something else in steps is refused', () => {
  const update = `UPDATE t SET a = '${'x'.repeat(800_000)}';`;
  for (const [statements, reason] of [
    ['ROLLBACK', /ROLLBACK/],
    ['ROLLBACK TO s', /ROLLBACK/],
    ['CREATE TEMP TABLE t(a)', /TEMP/],
    ['CREATE TABLE IF NOT EXISTS "temp".t(a)', /TEMP/],
    [`${row('a')}${row('b')}${update} DELETE FROM t WHERE a = last_insert_rowid()`, /rowid/],
  ] as const) {
    assert.throws(() => cut(`SELECT 1;\n${statements}`), { message: reason });
  }
});
