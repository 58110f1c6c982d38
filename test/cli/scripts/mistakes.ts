// Generates the calls of a careless application: failing statements, misspelt names in double
// quotes, odd parameters, counters and foreign keys.
import type { Draw } from '#test/db/invariance/draw.ts';

export type Parameter = string | bigint | number | Uint8Array | null;

export interface Statement {
  readonly sql: string;
  readonly values: readonly Parameter[];
}

export const setup = [
  'CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE, cents CHECK (cents >= 0), born DATETIME)',
  'CREATE TABLE note(id INTEGER PRIMARY KEY, person REFERENCES person ON DELETE CASCADE, body, day DATE)',
  'CREATE TABLE loan(person REFERENCES person DEFERRABLE INITIALLY DEFERRED)',
  "INSERT INTO person VALUES (1, 'ada', 10, '1815-12-10 08:00:00'), (2, 'bob', 0, NULL), (3, 'cy', 5, 60)",
  "INSERT INTO note VALUES (1, 1, 'first', 20260301), (2, 3, 'second', '2026-03-01')",
];

/** Times are read without `quote`, as an application reads them. */
export const contentQueries = [
  'SELECT id, quote(name), cents, typeof(born), born FROM person ORDER BY id',
  'SELECT id, person, quote(body), typeof(day), day FROM note ORDER BY id',
  'SELECT person FROM loan ORDER BY rowid',
];

/** The only double-quoted text that is meant as a string. */
export const quotedString = '"a string"';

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
  20260301n,
  -1n,
  1.5,
  Uint8Array.of(97, 100, 97),
  null,
];

const statementOf = (draw: Draw): Statement => {
  const odd = (): Parameter => draw.pick(oddValues);
  const id = (): bigint => BigInt(1 + draw.below(5));
  const column = (name: string): string =>
    draw.pick([name, `"${name}"`, `"${name}"`, `"${name.slice(1)}"`]);
  const [sql, ...values] = draw.pick<() => readonly [string, ...Parameter[]]>([
    () => ['INSERT INTO person(name, cents, born) VALUES (?, 5, ?)', odd(), odd()],
    () => [`INSERT INTO "person"(${column('name')}) VALUES (?)`, `name ${draw.below(20)}`],
    () => ['INSERT INTO note(person, body, day) VALUES (?, ?, ?)', id(), odd(), odd()],
    () => [`INSERT INTO note(person, body) VALUES (?, upper(${quotedString}))`, id()],
    () => [`INSERT INTO note(body) VALUES ((SELECT max(${column('name')}) FROM person))`],
    () => ['INSERT INTO note(body, day) VALUES (last_insert_rowid(), changes())'],
    () => ['INSERT OR ROLLBACK INTO person(id) VALUES (?)', id()],
    () => ['INSERT OR REPLACE INTO person(id, name) VALUES (?, ?)', id(), odd()],
    () => ['INSERT INTO loan VALUES (?)', id()],
    () => ['UPDATE person SET cents = coalesce(cents, 0) + 7 WHERE id = ?', id()],
    () => ['UPDATE person SET cents = cents - 7 WHERE id <= ?', id()],
    () => [`UPDATE note SET body = ${column('day')} WHERE ${column('person')} >= ?`, id()],
    () => ['UPDATE note SET body = changes()'],
    () => [`DELETE FROM "note" WHERE ${column('body')} <> ?`, odd()],
    () => ['DELETE FROM person WHERE id = (SELECT max(id) FROM person)'],
    () => [`DELETE FROM ${draw.pick(['loan', 'loan', 'missing'])}`],
  ])();
  return { sql, values };
};

/** The statements of one call. Several are meant as a transaction. */
export const callOf = (draw: Draw): readonly Statement[] =>
  Array.from({ length: draw.pick([1, 1, 2, 3, 4]) }, () => statementOf(draw));
