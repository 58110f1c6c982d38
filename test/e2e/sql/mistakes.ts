// Generates the scripts of a careless application: failing statements, misspelt names in double
// quotes, odd parameters, counters, triggers that raise errors, foreign keys and their pragmas.
import type { Draw } from '#test/db/invariance/draw.ts';
import type { Parameter, Script, Statement } from './ways/way.ts';

/** The message of the only error that keeps the earlier rows of its statement. */
export const keptMessage = 'the rows so far are kept';

export const setup = [
  'CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE, cents CHECK (cents >= 0), born DATETIME)',
  'CREATE TABLE note(id INTEGER PRIMARY KEY, person REFERENCES person ON DELETE CASCADE ON UPDATE CASCADE, body, day DATE)',
  'CREATE TABLE loan(person REFERENCES person DEFERRABLE INITIALLY DEFERRED)',
  'CREATE TABLE log(id INTEGER PRIMARY KEY, v)',
  "INSERT INTO person VALUES (1, 'ada', 10, '1815-12-10 08:00:00'), (2, 'bob', 0, NULL), (3, 'cy', 5, 60)",
  "INSERT INTO note VALUES (1, 1, 'first', 20260301), (2, 3, 'second', '2026-03-01'), (3, 2, 'third', NULL), (4, 2, 'pinned', NULL)",
  // The cascade leaves this note, so the DELETE of its person fails after it has deleted rows.
  "CREATE TRIGGER pin BEFORE DELETE ON note WHEN old.body = 'pinned' BEGIN SELECT RAISE(IGNORE); END",
  `CREATE TRIGGER vet BEFORE INSERT ON log BEGIN SELECT CASE new.v
    WHEN 2 THEN RAISE(IGNORE) WHEN 3 THEN RAISE(ABORT, 'aborted')
    WHEN 4 THEN RAISE(FAIL, '${keptMessage}') WHEN 5 THEN RAISE(ROLLBACK, 'rolled back') END; END`,
];

/** Whether the trigger may fail it after a row that is kept. */
export const keepsRows = ({ sql, values = [] }: Statement): boolean =>
  sql.startsWith('INSERT INTO log(v) VALUES (1), ') && values.includes(4);

/** Times are read without `quote`, as an application reads them. */
export const contentQueries = [
  'SELECT id, quote(name), cents, typeof(born), born FROM person ORDER BY id',
  'SELECT id, person, quote(body), typeof(day), day FROM note ORDER BY id',
  'SELECT person FROM loan ORDER BY rowid',
  'SELECT id, v FROM log ORDER BY id',
];

/** The only double-quoted text that is meant as a string. */
export const quotedString = '"a string"';

/** It comes before all writes of its transaction that a foreign key concerns. */
export const keysOff = 'PRAGMA foreign_keys=OFF';

const oddValues: readonly Parameter[] = [
  'ada',
  "x'616461'",
  " X'00' ",
  "it's; --",
  '"name"',
  '',
  '007',
  '2026-03-01 10:00:00',
  '2026-03-01T10:00:00.5+02:00',
  20260301,
  -1,
  1.5,
  [97, 100, 97],
  null,
];

type Maker = () => readonly [sql: string, ...values: Parameter[]];

const pickFrom = (draw: Draw, makers: readonly Maker[]): Statement => {
  const [sql, ...values] = draw.pick(makers)();
  return { sql, values };
};

/** It often fails, but is never refused, and ends no transaction. */
const riskyOf = (draw: Draw): Statement => {
  const id = (): number => 1 + draw.below(4);
  return pickFrom(draw, [
    () => ['INSERT INTO log(v) VALUES (1), (?), (?)', id(), id()],
    () => ['INSERT INTO log(v) VALUES (?)', id()],
    () => ['INSERT INTO note(person) VALUES (?)', 1 + id()],
    () => ["INSERT INTO person(name) VALUES (NULL), (iif(? > 1, 'ada', NULL))", id()],
    () => ['DELETE FROM person WHERE id = ?', draw.pick([2, id()])],
    () => ['UPDATE person SET cents = cents - 7 WHERE id <= ?', id()],
    () => ['UPDATE person SET id = id + 1 WHERE id = ?', id()],
  ]);
};

const counterOf = (draw: Draw): Statement =>
  pickFrom(draw, [
    () => ['INSERT INTO note(body, day) VALUES (last_insert_rowid(), changes())'],
    () => ['INSERT INTO note(body) VALUES (last_insert_rowid())'],
    () => ['UPDATE note SET day = changes()'],
  ]);

const carelessOf = (draw: Draw): Statement => {
  const odd = (): Parameter => draw.pick(oddValues);
  const id = (): number => 1 + draw.below(5);
  const column = (name: string): string =>
    draw.pick([name, `"${name}"`, `"${name}"`, `"${name.slice(1)}"`]);
  return pickFrom(draw, [
    () => ['INSERT INTO person(name, cents, born) VALUES (?, 5, ?)', odd(), odd()],
    () => [`INSERT INTO "person"(${column('name')}) VALUES (?)`, `name ${draw.below(20)}`],
    () => ['INSERT INTO note(person, body, day) VALUES (?, ?, ?)', id(), odd(), odd()],
    () => [`INSERT INTO note(person, body) VALUES (?, upper(${quotedString}))`, id()],
    () => [`INSERT INTO note(body) VALUES ((SELECT max(${column('name')}) FROM person))`],
    () => ['INSERT OR ROLLBACK INTO person(id) VALUES (?)', id()],
    () => ['INSERT OR REPLACE INTO person(id, name) VALUES (?, ?)', id(), odd()],
    () => ['INSERT INTO loan VALUES (?)', id()],
    () => ['INSERT INTO log(v) VALUES (1), (?)', draw.pick([1, 5])],
    () => ['UPDATE person SET cents = coalesce(cents, 0) + 7 WHERE id = ?', id()],
    () => [`UPDATE note SET body = ${column('day')} WHERE ${column('person')} >= ?`, id()],
    () => [`DELETE FROM "note" WHERE ${column('body')} <> ?`, odd()],
    () => ['DELETE FROM person WHERE id = (SELECT max(id) FROM person)'],
    () => [`DELETE FROM ${draw.pick(['loan', 'loan', 'missing'])}`],
  ]);
};

const anyOf = (draw: Draw): Statement =>
  draw.pick([carelessOf, carelessOf, carelessOf, carelessOf, riskyOf, counterOf])(draw);

/** Failures whose errors are caught, and then a statement that reads the counters. */
const countedOf = (draw: Draw): Script => [
  ...Array.from({ length: 1 + draw.below(3) }, () => ({
    ...riskyOf(draw),
    isCaught: true as const,
  })),
  counterOf(draw),
];

const transactionOf = (draw: Draw): Script => {
  const opening = draw.pick([
    ...Array.from({ length: 5 }, () => []),
    ['PRAGMA defer_foreign_keys=ON'],
    ['INSERT INTO log(v) VALUES (1)', 'PRAGMA defer_foreign_keys=ON'],
    [keysOff],
    ['INSERT INTO log(v) VALUES (1)', keysOff],
  ]);
  const body = draw.chance(35)
    ? countedOf(draw)
    : Array.from({ length: 1 + draw.below(4) }, () => anyOf(draw));
  return [...['BEGIN', ...opening].map((sql) => ({ sql })), ...body, { sql: 'COMMIT' }];
};

/** What the application does on one connection. */
export const scriptOf = (draw: Draw): Script => {
  if (draw.chance(35)) return [anyOf(draw)];
  return draw.chance(25) ? countedOf(draw) : transactionOf(draw);
};
