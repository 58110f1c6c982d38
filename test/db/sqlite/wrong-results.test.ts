// The table of SQLite's wrong results, and what Stockade does about them.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { nextBinding } from '#test/support/next-sqlite.ts';
import { Replicas } from '../fuzz/replicas.ts';
import { buildFromScript } from '../load/support.ts';
import { queryJson } from '../support.ts';
import { findWrongResults, wrongResults } from './wrong-results.ts';

const require = createRequire(import.meta.url);

const bindings = { default: () => 'better-sqlite3', next: nextBinding };

for (const [which, packageOf] of Object.entries(bindings)) {
  test(`the ${which} binding gets wrong exactly what the table says`, () => {
    const { version, wrong } = findWrongResults(require(packageOf()));
    const listed = Object.entries(wrongResults).filter(([, { wrongIn }]) =>
      wrongIn.includes(version),
    );
    assert.deepEqual(
      wrong,
      listed.map(([name]) => name),
    );
  });
}

const succeeds = (db: Replicas, ...texts: readonly string[]): void =>
  assert.doesNotMatch(db.send(texts), /error|refused/);

test('a rename that would damage the upsert of a trigger is refused, and the advice works', (t) => {
  const { setup, statements } = wrongResults['renaming the table that a trigger upserts into'];
  const [rename = '', insert = '', query = ''] = statements;
  const db = new Replicas(t);
  succeeds(db, setup);
  assert.match(db.send([rename]), /^refused: .*add_up.*excluded/);
  succeeds(db, 'ALTER TABLE sale RENAME TO sold', 'ALTER TABLE sold RENAME TO sale');
  const trigger = /CREATE TRIGGER.*END/s.exec(setup)?.[0].replace('INTO total', 'INTO sums') ?? '';
  succeeds(db, 'DROP TRIGGER add_up', rename, trigger, insert);
  assert.match(queryJson(db.reader, [query]), /\[\[901\]\]/);
});

test('a copy that would swap columns is refused, also in a trigger, and the advice works', (t) => {
  const { setup, statements } =
    wrongResults['copying between WITHOUT ROWID tables with different keys'];
  const [copy = '', query = ''] = statements;
  const db = new Replicas(t);
  succeeds(
    db,
    setup,
    'CREATE TABLE go(a)',
    `CREATE TRIGGER copy AFTER INSERT ON go BEGIN ${copy}; END`,
  );
  const temporary = 'CREATE TEMP TABLE t(first, last, email PRIMARY KEY) WITHOUT ROWID';
  for (const texts of [
    [copy],
    ['INSERT INTO go VALUES (1)'],
    [temporary, copy.replace('new', 't')],
  ])
    assert.match(db.send(texts), /^refused: .*wrong columns/);
  succeeds(db, copy.replace('*', 'first, last, email'));
  assert.match(queryJson(db.reader, [query]), /"Ann","Lee"/);
});

test('a loaded script that runs on a copy is refused for both, and the advice works', (t) => {
  const load = (...texts: readonly string[]) => buildFromScript(t, `${texts.join(';\n')};`);
  const refusal = (message: RegExp) => ({ code: 'statement_refused', message });
  const upsert = wrongResults['renaming the table that a trigger upserts into'];
  const rename = `/* a comment */ ${upsert.statements[0]}`;
  assert.throws(() => load(upsert.setup, rename), refusal(/add_up.*excluded/));
  load(upsert.setup, 'ALTER TABLE sale RENAME TO sold', 'DROP TRIGGER add_up', rename);
  const { setup, statements } =
    wrongResults['copying between WITHOUT ROWID tables with different keys'];
  const [copy = ''] = statements;
  const trigger = `CREATE TABLE go(a); CREATE TRIGGER copy AFTER INSERT ON go BEGIN ${copy}; END`;
  for (const texts of [[copy], [trigger, 'INSERT INTO go VALUES (1)']])
    assert.throws(() => load(setup, ...texts), refusal(/wrong columns/));
  load(setup, trigger, copy.replace('*', 'first, last, email'));
});

test('a copy between WITHOUT ROWID tables is allowed if it keeps the columns', (t) => {
  const db = new Replicas(t);
  succeeds(
    db,
    `CREATE TABLE old(id PRIMARY KEY, code NOT NULL UNIQUE) WITHOUT ROWID;
    CREATE TABLE new(id, code PRIMARY KEY) WITHOUT ROWID;
    INSERT INTO old VALUES (1, 'a')`,
    'INSERT INTO new SELECT * FROM old',
  );
  assert.match(queryJson(db.reader, ['SELECT * FROM new']), /\[\[1,"a"\]\]/);
});

test('a false SQLITE_CORRUPT fails only its statement', (t) => {
  const { setup, statements } =
    wrongResults['NULLS LAST on a column that was added to a WITHOUT ROWID table'];
  const db = new Replicas(t);
  succeeds(db, setup);
  const results = queryJson(db.reader, [...statements, 'SELECT id FROM item']);
  assert.match(results, /"error":"SQLite reports damage, but the pages.*\[\[2\.5\]\]/);
  assert.ok(db.reader.isIntact());
});
