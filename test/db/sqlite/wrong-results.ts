// SQLite's known wrong results. They decide which binding can be the default; see
// docs/internals/releasing.md#taking-a-new-sqlite.
import { isDeepStrictEqual } from 'node:util';
import type Database from 'better-sqlite3';

export interface WrongResult {
  readonly setup: string;
  /** The last statement returns the rows. */
  readonly statements: readonly string[];
  /** The right rows in any order, or the right error code. */
  readonly expected: readonly (readonly unknown[])[] | string;
  /** The versions of SQLite, among those that the tests run, that get something else. */
  readonly wrongIn: readonly string[];
}

export const wrongResults = {
  'renaming the table that a trigger upserts into': {
    setup: `CREATE TABLE total(id INTEGER PRIMARY KEY, cents);
      CREATE TABLE sale(cents);
      CREATE TRIGGER add_up AFTER INSERT ON sale BEGIN
        INSERT INTO total VALUES (1, new.cents)
        ON CONFLICT DO UPDATE SET cents = cents + excluded.cents;
      END;
      INSERT INTO sale VALUES (900)`,
    statements: [
      'ALTER TABLE total RENAME TO sums',
      'INSERT INTO sale VALUES (1)',
      'SELECT cents FROM sums',
    ],
    expected: [[901]],
    wrongIn: ['3.54.1'],
  },
  'copying between WITHOUT ROWID tables with different keys': {
    setup: `CREATE TABLE old(first, last, email NOT NULL UNIQUE, PRIMARY KEY (last, first)) WITHOUT ROWID;
      CREATE TABLE new(first, last, email PRIMARY KEY) WITHOUT ROWID;
      INSERT INTO old VALUES ('Ann', 'Lee', 'ann@example.com')`,
    statements: ['INSERT INTO new SELECT * FROM old', 'SELECT first, last FROM new'],
    expected: [['Ann', 'Lee']],
    wrongIn: ['3.54.1'],
  },
  'a generated column in a BEFORE UPDATE trigger': {
    setup: `CREATE TABLE line(price, count, total AS (price * count));
      CREATE TRIGGER cap BEFORE UPDATE ON line WHEN new.total > 100 BEGIN
        SELECT RAISE(ABORT, 'too much');
      END;
      INSERT INTO line VALUES (10, 1)`,
    statements: ['UPDATE line SET count = 50', 'SELECT total FROM line'],
    expected: 'SQLITE_CONSTRAINT_TRIGGER',
    wrongIn: ['3.54.1'],
  },
  'a cascade from a TEXT key to an untyped key': {
    setup: `CREATE TABLE parent(id TEXT PRIMARY KEY);
      CREATE TABLE child(parent REFERENCES parent ON DELETE CASCADE);
      INSERT INTO parent VALUES ('44');
      INSERT INTO child VALUES (44)`,
    statements: ['DELETE FROM parent', 'SELECT count(*) FROM child'],
    expected: [[0]],
    wrongIn: ['3.54.1'],
  },
  'OR and IN on a WITHOUT ROWID key after ANALYZE': {
    setup: `CREATE TABLE pair(a, b, PRIMARY KEY (a, b)) WITHOUT ROWID;
      INSERT INTO pair VALUES (0, 0), (1, 0), (2, 0), (3, 0), (4, 0), (5, 9), (6, 1), (7, 0), (8, 0), (9, 0);
      ANALYZE`,
    statements: ['SELECT * FROM pair WHERE a = 6 OR (a = 5 AND b IN (9, 10))'],
    expected: [
      [5, 9],
      [6, 1],
    ],
    wrongIn: ['3.54.1'],
  },
  'NULLS LAST on a column that was added to a WITHOUT ROWID table': {
    setup: `CREATE TABLE item(id PRIMARY KEY) WITHOUT ROWID;
      INSERT INTO item VALUES (2.5);
      ALTER TABLE item ADD COLUMN rank`,
    statements: ['SELECT id FROM item WHERE id IN (2.5, 9) ORDER BY rank NULLS LAST'],
    expected: [[2.5]],
    wrongIn: ['3.54.1'],
  },
  'min() with IN on an index that holds NULL': {
    setup: `CREATE TABLE bill(shop, state, due);
      CREATE INDEX by_due ON bill(shop, state, due);
      INSERT INTO bill VALUES (1, 'late', '2026-05-01'), (1, 'new', NULL), (1, 'new', '2026-02-01'),
        (2, 'new', '2026-03-01'), (2, 'paid', '2026-01-01'), (3, 'new', '2026-04-01');
      ANALYZE`,
    statements: ["SELECT min(due) FROM bill WHERE shop = 1 AND state IN ('late', 'new')"],
    expected: [['2026-02-01']],
    wrongIn: ['3.55.0'],
  },
  'FILTER on a window that starts after the current row': {
    setup: `CREATE TABLE event(day, kind, n);
      INSERT INTO event VALUES (1, 'a', 1), (2, 'b', 10), (3, 'b', 100)`,
    statements: [
      `SELECT sum(n) FILTER (WHERE kind = 'b')
        OVER (ORDER BY day ROWS BETWEEN 1 FOLLOWING AND UNBOUNDED FOLLOWING) FROM event`,
    ],
    expected: [[110], [100], [null]],
    wrongIn: ['3.55.0'],
  },
} satisfies Readonly<Record<string, WrongResult>>;

const byText = (a: unknown, b: unknown): number => String(a).localeCompare(String(b));

const resultOf = (Binding: typeof Database, { setup, statements }: WrongResult): unknown => {
  const database = new Binding(':memory:').exec(setup);
  try {
    for (const statement of statements.slice(0, -1)) database.exec(statement);
    return database
      .prepare(statements.at(-1) ?? '')
      .raw()
      .all()
      .toSorted(byText);
  } catch (error) {
    if (error instanceof Binding.SqliteError) return error.code;
    throw error;
  } finally {
    database.close();
  }
};

const expectedOf = ({ expected }: WrongResult): unknown =>
  typeof expected === 'string' ? expected : expected.toSorted(byText);

/** The version of a binding's SQLite, and the names of the cases that it gets wrong. */
export const findWrongResults = (Binding: typeof Database) => {
  const database = new Binding(':memory:');
  const version = String(database.prepare('SELECT sqlite_version()').pluck().get());
  database.close();
  const wrong = Object.entries(wrongResults)
    .filter(([, known]) => !isDeepStrictEqual(resultOf(Binding, known), expectedOf(known)))
    .map(([name]) => name);
  return { version, wrong };
};
