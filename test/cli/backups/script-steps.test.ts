// Where `restore --in-steps` cuts a script, and what it sends.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { planSteps } from '#cli/backups/script-steps.ts';
import { readScript } from '#db/load/read-script.ts';

const cut = (script: string, resumeAt = 0) => [
  ...planSteps(() => readScript([Buffer.from(script)]), resumeAt).steps(),
];

/** The first words of each step's statements. */
const outlineOf = (script: string, resumeAt = 0): readonly string[] =>
  cut(script, resumeAt)
    .map(({ statements }) => statements.map(({ text }) => text.replace(/ VALUES.*/, '')).join('; '))
    .filter((outline) => outline !== '');

/** Two of these fit a step. */
const row = (table: string): string => `INSERT INTO ${table} VALUES('${'x'.repeat(800_000)}');`;
const rows = row('a') + row('b') + row('c');

const defer = 'PRAGMA defer_foreign_keys=ON';

test('each step repeats the pragmas in effect, and reopens the transaction', () => {
  const script = `BEGIN; ${defer}; SAVEPOINT s; ${rows} COMMIT; PRAGMA foreign_keys=OFF; ${rows}`;
  assert.deepEqual(outlineOf(script), [
    `BEGIN; ${defer}; SAVEPOINT s; INSERT INTO a; INSERT INTO b; COMMIT`,
    `BEGIN; SAVEPOINT s; ${defer}; INSERT INTO c; COMMIT; PRAGMA foreign_keys=OFF`,
    'PRAGMA foreign_keys=0; INSERT INTO a; INSERT INTO b',
    'PRAGMA foreign_keys=0; INSERT INTO c',
  ]);
  assert.deepEqual(outlineOf(`${defer}; ${rows}`), [
    `${defer}; INSERT INTO a; INSERT INTO b`,
    `${defer}; INSERT INTO c`,
  ]);
});

test('no step writes both with and without foreign keys', () => {
  const [off, on] = ['PRAGMA foreign_keys=0', 'PRAGMA foreign_keys=1'];
  assert.deepEqual(outlineOf(`${off}; DROP TABLE a; ${off}; DROP TABLE b; ${on}; DELETE FROM c`), [
    `${off}; DROP TABLE a; ${off}; DROP TABLE b; ${on}`,
    `${on}; DELETE FROM c`,
  ]);
});

test('a transaction that fits a step is not cut, and any start gives the same steps', () => {
  const script = `${row('a')} BEGIN; ${row('b')}${row('c')} COMMIT; ${row('d')}`;
  assert.deepEqual(outlineOf(script), [
    'INSERT INTO a',
    'BEGIN; INSERT INTO b; INSERT INTO c; COMMIT',
    'INSERT INTO d',
  ]);
  for (const { start } of cut(script)) assert.deepEqual(cut(script, start), cut(script));
});

test('a small transaction or deferral is not cut, however slow its statements may be', () => {
  const slow = `${'DELETE FROM t;'.repeat(300)} CREATE UNIQUE INDEX i ON t(a);`;
  for (const script of [
    `BEGIN; ${slow} ROLLBACK`,
    `SAVEPOINT s; ${slow} RELEASE s`,
    `${defer}; ${slow}`,
  ])
    assert.equal(outlineOf(script).length, 1);
});

test('a step has 10,000 rows, or 100 statements that may scan a table', () => {
  for (const [statement, count] of [
    ["INSERT INTO t VALUES('SELECT');", 10_000],
    ['UPDATE t SET a = 1;', 100],
    ['INSERT INTO t SELECT * FROM u;', 100],
    ['INSERT INTO t VALUES((SELECT max(a) FROM u));', 100],
  ] as const) {
    assert.deepEqual(
      cut(statement.repeat(count + 1)).map(({ end }) => end),
      [count, count + 1],
    );
  }
});

test('an index on a table that may be large is a step of its own', () => {
  const [small, large] = ['CREATE INDEX i ON new(a)', 'CREATE INDEX j ON old(a)'];
  assert.deepEqual(outlineOf(`CREATE TABLE new(a); ${small}; ${large}; DELETE FROM t`), [
    `CREATE TABLE new(a); ${small}`,
    large,
    'DELETE FROM t',
  ]);
});

test('counters may be used in one step, or stored by a trigger that nothing fires', () => {
  const counters = 'INSERT INTO a VALUES(1); INSERT INTO b VALUES(last_insert_rowid())';
  assert.equal(cut(`PRAGMA foreign_keys=OFF; ${counters}`).length, 2);
  assert.throws(() => cut(counters, 1), /earlier step/);
  cut(`${rows} CREATE TRIGGER r AFTER UPDATE ON a BEGIN SELECT changes(); END`);
});

test('what would mean something else in steps is refused', () => {
  for (const [statements, reason] of [
    [`BEGIN; ${rows} ROLLBACK`, /too large/],
    [`SAVEPOINT s; ${rows} ROLLBACK TO s; RELEASE s`, /too large/],
    [`BEGIN; DELETE FROM t; ${rows} COMMIT`, /too large/],
    [`BEGIN; ${rows} INSERT OR REPLACE INTO t VALUES(1); COMMIT`, /too large/],
    [`BEGIN; ${rows} INSERT INTO t VALUES(1) ON CONFLICT DO UPDATE SET a = 2; COMMIT`, /too large/],
    ['CREATE TEMP TABLE t(a)', /TEMP/],
    ['CREATE /**/ TABLE IF NOT EXISTS "temp".t(a)', /TEMP/],
    [`${rows} DELETE FROM t WHERE a = last_insert_rowid()`, /earlier step/],
    [`${rows} DELETE FROM t WHERE a = total_changes()`, /earlier step/],
    [`CREATE VIEW v AS SELECT changes(); ${rows}`, /earlier step/],
  ] as const) {
    const message = new RegExp(`^line 2 .*${reason.source}.*without --in-steps`);
    assert.throws(() => cut(`SELECT 1;\n${statements}`), { message });
  }
  cut(`BEGIN; ${rows} INSERT INTO t VALUES(replace('DELETE', 'a', 'b')); COMMIT`);
});

test('a script that no load can run gets no advice to do without steps', () => {
  assert.throws(() => cut("CREATE TEMP TABLE t(a); ATTACH 'x' AS y"), /cannot run.*ATTACH$/);
});
