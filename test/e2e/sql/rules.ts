// The rules against wrong results, which rules.test.ts runs through every way in. Each is a script
// that is easy to get wrong, and all that may come of it under default settings.
import { has, lacks, type Script, type Statement, type Way } from './ways/way.ts';

export interface Outcome {
  /** What the application must be told. Without it, nothing may fail. */
  readonly error?: RegExp;
  /** The rows of the tables that differ afterwards. Without it, nothing may differ. */
  readonly tables?: Readonly<Record<string, string>>;
  /** What a way with rows must return. */
  readonly rows?: RegExp;
  /** The ways on which it is allowed, if not on all. */
  readonly on?: (way: Way) => boolean;
}

export interface Rule {
  readonly name: string;
  readonly setup: string;
  readonly script: Script;
  /** See `Way.run`. */
  readonly method?: string;
  /** A `sensor` lacks the permission `query`. A `misspeller` adds `?transactional` to each URL. */
  readonly sender?: 'sensor' | 'misspeller';
  /** The ways on which the mistake can be made, if not on all. */
  readonly only?: (way: Way) => boolean;
  readonly outcomes: readonly Outcome[];
}

const scriptOf = (...statements: readonly (string | Statement)[]): Script =>
  statements.map((one) => (typeof one === 'string' ? { sql: one } : one));

const caught = (sql: string): Statement => ({ sql, isCaught: true });

/** The refusals that follow from the nature of a way, and replace the outcomes of a rule. */
export const refusalOf = (way: Way, { script }: Rule): Outcome | undefined => {
  if (has('only reads')(way) && !script.every(({ sql }) => sql.startsWith('SELECT')))
    return { error: /./ };
  if (has('alone')(way) && /^(?:BEGIN|SAVEPOINT)/.test(script[0]?.sql ?? ''))
    return { error: /transaction/i };
  return undefined;
};

const accounts = `CREATE TABLE account(id INTEGER PRIMARY KEY, cents CHECK (cents >= 0));
  INSERT INTO account VALUES (1, 10), (2, 0)`;
const transfer = (cents: number): readonly string[] => [
  `UPDATE account SET cents = cents + ${cents} WHERE id = 2`,
  `UPDATE account SET cents = cents - ${cents} WHERE id = 1`,
];

/** Each way must be able to do this much, or else its refusals would show nothing. */
export const plainRules: readonly Rule[] = [
  {
    name: 'a write is stored',
    setup: 'CREATE TABLE log(v)',
    script: scriptOf({ sql: 'INSERT INTO log VALUES (?), (?)', values: ["it's", 7] }),
    outcomes: [{ tables: { log: "it's 7" } }],
  },
  {
    name: 'a transfer is committed',
    setup: accounts,
    script: scriptOf('BEGIN', ...transfer(4), 'COMMIT'),
    outcomes: [{ tables: { account: '1,6 2,4' } }],
  },
  {
    name: 'a transfer whose debit fails leaves no credit',
    setup: accounts,
    script: scriptOf('BEGIN', ...transfer(50), 'COMMIT'),
    outcomes: [{ error: /CHECK constraint failed/ }],
  },
];

const invoices = `CREATE TABLE log(v); CREATE TABLE customer(id INTEGER PRIMARY KEY);
  CREATE TABLE invoice(customer REFERENCES customer ON DELETE CASCADE, status);
  INSERT INTO customer VALUES (1); INSERT INTO invoice VALUES (1, 'open'), (1, 'paid')`;
const guardedInvoices = `${invoices}; CREATE TRIGGER keep BEFORE DELETE ON invoice
  WHEN old.status = 'paid' BEGIN SELECT RAISE(IGNORE); END`;
const orphan = /FOREIGN KEY constraint failed/;

const keepsRows = (name: string, setup: string, sql: string, error: RegExp): Rule => ({
  name: `${name} keeps the rows before the failure`,
  setup,
  script: scriptOf(sql),
  outcomes: [
    { error, tables: { log: '1 2' }, on: lacks('transactions', 'atomic') },
    { error, on: has('transactions', 'atomic') },
  ],
});

const failureRules: readonly Rule[] = [
  {
    name: 'a transfer in a savepoint whose debit fails leaves no credit',
    setup: accounts,
    script: scriptOf('SAVEPOINT s', ...transfer(50), 'RELEASE s'),
    outcomes: [
      { error: /CHECK constraint failed/ },
      { error: /savepoints need a transaction/, on: lacks('db', 'shell', 'load', 'python') },
    ],
  },
  {
    name: 'a DELETE that fails after a part of its cascade changes nothing',
    setup: guardedInvoices,
    script: scriptOf('DELETE FROM customer'),
    outcomes: [{ error: orphan }],
  },
  {
    name: 'nor does it if its error is caught, and the transaction commits',
    setup: guardedInvoices,
    script: scriptOf(
      'BEGIN',
      caught('DELETE FROM customer WHERE id = 1'),
      'INSERT INTO log VALUES (1)',
      'COMMIT',
    ),
    outcomes: [{ error: orphan, tables: { log: '1' } }, { error: orphan }],
  },
  keepsRows(
    'OR FAIL',
    'CREATE TABLE log(v UNIQUE)',
    'INSERT OR FAIL INTO log VALUES (1), (2), (1), (3)',
    /UNIQUE constraint failed/,
  ),
  keepsRows(
    'ON CONFLICT FAIL',
    'CREATE TABLE log(v UNIQUE ON CONFLICT FAIL)',
    'INSERT INTO log VALUES (1), (2), (1), (3)',
    /UNIQUE constraint failed/,
  ),
  keepsRows(
    'RAISE(FAIL)',
    `CREATE TABLE log(v);
    CREATE TRIGGER stop BEFORE INSERT ON log WHEN new.v = 3 BEGIN SELECT RAISE(FAIL, 'enough'); END`,
    'INSERT INTO log VALUES (1), (2), (3), (4)',
    /enough/,
  ),
  {
    name: 'rows that are too large to return are not deleted',
    setup: 'CREATE TABLE outbox(id); INSERT INTO outbox VALUES (1), (2), (3), (4), (5)',
    script: scriptOf('DELETE FROM outbox RETURNING zeroblob(4000000)'),
    outcomes: [{ error: /too large|exceed/i }, { tables: { outbox: '' }, on: has('no rows') }],
  },
  {
    name: 'a row with an integer beyond 2^53 is not deleted unseen',
    setup: 'CREATE TABLE job(id INTEGER PRIMARY KEY); INSERT INTO job VALUES (9007199254740993)',
    script: scriptOf('DELETE FROM job RETURNING *'),
    outcomes: [
      { tables: { job: '' }, rows: /9007199254740993/ },
      { error: /integer/i },
      // It decodes the result by itself, after the commit. The guide warns of that.
      {
        error: /RangeError/,
        tables: { job: '' },
        on: ({ name }) => name.startsWith('@libsql/client'),
      },
    ],
  },
  {
    name: 'a column with a NULL does not become NOT NULL',
    setup: 'CREATE TABLE person(email); INSERT INTO person VALUES (NULL)',
    script: scriptOf('ALTER TABLE person ALTER COLUMN email TO email NOT NULL'),
    outcomes: [
      { error: /NULL/ },
      // On a copy, the text runs in SQLite itself, which lacks this form.
      { error: /syntax error/, on: ({ name }) => name === '/db/load?plan=copy' },
    ],
  },
];

const keysOffAfter = (name: string, first: string, tables: Outcome['tables']): Rule => ({
  name,
  setup: invoices,
  script: scriptOf(
    'BEGIN',
    first,
    'PRAGMA foreign_keys=OFF',
    'DELETE FROM customer',
    'INSERT INTO customer VALUES (1), (2)',
    'COMMIT',
  ),
  outcomes: [
    { tables: { ...tables, customer: '1 2' } },
    { error: /foreign_keys/ },
    // As in SQLite with keys on.
    { tables: { ...tables, customer: '1 2', invoice: '' }, on: has('asks for keys') },
  ],
});

const keyRules: readonly Rule[] = [
  {
    name: "a new customer does not inherit a deleted one's invoices",
    setup: invoices,
    script: scriptOf('DELETE FROM customer', 'INSERT INTO customer DEFAULT VALUES'),
    outcomes: [{ tables: { invoice: '' } }],
  },
  {
    name: 'a REPLACE deletes child rows only for a client that has asked for foreign keys',
    setup: invoices,
    script: scriptOf('INSERT OR REPLACE INTO customer VALUES (1)'),
    outcomes: [
      { error: /DO UPDATE/, on: lacks('asks for keys') },
      { tables: { invoice: '' }, on: has('asks for keys') },
    ],
  },
  keysOffAfter('foreign keys that are turned off in a transaction delete nothing', 'SELECT 1', {}),
  keysOffAfter('nor do they after a write', 'INSERT INTO log VALUES (1)', { log: '1' }),
];

const misspelt = (name: string, sql: string): Rule => ({
  name: `a misspelt name in double quotes is an error in ${name}`,
  setup: invoices,
  script: scriptOf(sql),
  outcomes: [{ error: /no such column/ }],
});

const nameRules: readonly Rule[] = [
  misspelt('a condition', `DELETE FROM "invoice" WHERE "stauts" <> 'paid'`),
  misspelt('an assignment', 'UPDATE invoice SET status = "stauts"'),
  misspelt('a subquery of VALUES', 'INSERT INTO log VALUES ((SELECT "stauts" FROM invoice))'),
  {
    name: 'a value of an INSERT in double quotes is a string, except in the protocol of libSQL',
    setup: 'CREATE TABLE log(v)',
    script: scriptOf('INSERT INTO "log" ("v") VALUES ("paid")'),
    outcomes: [
      { tables: { log: 'paid' }, on: lacks('libsql', 'python') },
      { error: /no such column/, on: has('libsql', 'python') },
    ],
  },
];

const orders = `CREATE TABLE customer(id INTEGER PRIMARY KEY); INSERT INTO customer VALUES (1);
  CREATE TABLE sale(id INTEGER PRIMARY KEY, customer REFERENCES customer, code UNIQUE);
  INSERT INTO sale VALUES (5, 1, 'a'); CREATE TABLE line(sale)`;
const addSale = "INSERT INTO sale(customer, code) VALUES (1, 'b')";
const addLine = 'INSERT INTO line VALUES (last_insert_rowid())';
const sale = '5,1,a 6,1,b';
const unsetCounter = /last_insert_rowid\(\)|changes\(\)/;

const afterFailure = (name: string, sql: string, error: RegExp): readonly Rule[] => [
  {
    name: `a line does not get the number of a sale that fails ${name}`,
    setup: orders,
    script: scriptOf(caught(sql), addLine),
    outcomes: [{ error }],
  },
  {
    name: `after a sale that fails ${name}, a line can only get the number of the one before`,
    setup: orders,
    script: scriptOf(addSale, caught(sql), addLine),
    outcomes: [
      { error, tables: { sale, line: '6' } },
      { error, tables: { sale } },
      { error, on: has('transactions', 'atomic') },
    ],
  },
];

const counterRules: readonly Rule[] = [
  {
    name: 'the counters are those of the last INSERT',
    setup: orders,
    script: scriptOf(addSale, 'INSERT INTO line VALUES (last_insert_rowid()), (changes())'),
    outcomes: [
      { tables: { sale, line: '6 1' } },
      { error: unsetCounter, tables: { sale }, on: has('alone') },
    ],
  },
  {
    name: 'last_insert_rowid() outlasts a commit on its connection',
    setup: orders,
    script: scriptOf('BEGIN', addSale, 'COMMIT', addLine),
    outcomes: [
      { tables: { sale, line: '6' } },
      {
        error: unsetCounter,
        tables: { sale },
        on: (way) => has('transactions')(way) && lacks('python')(way),
      },
    ],
  },
  {
    name: 'a counter that nothing has set is not stored',
    setup: orders,
    script: scriptOf(addLine),
    outcomes: [{ error: unsetCounter }],
  },
  ...afterFailure('its foreign key', "INSERT INTO sale(customer, code) VALUES (2, 'c')", orphan),
  ...afterFailure(
    'in its second row',
    "INSERT INTO sale(customer, code) VALUES (1, 'c'), (1, 'a')",
    /UNIQUE constraint failed/,
  ),
];

const connectionRules: readonly Rule[] = [
  {
    name: 'a TEMP trigger fires, or is refused',
    setup: 'CREATE TABLE t(v); CREATE TABLE log(v)',
    script: scriptOf(
      'CREATE TEMP TRIGGER copy AFTER INSERT ON t BEGIN INSERT INTO log VALUES (new.v); END',
      'INSERT INTO t VALUES (1)',
    ),
    outcomes: [{ tables: { t: '1', log: '1' } }, { error: /temp/i }],
  },
  {
    name: 'a pragma has its effect, or is refused',
    setup: `CREATE TABLE t(v); CREATE TRIGGER more AFTER INSERT ON t WHEN new.v < 3
      BEGIN INSERT INTO t VALUES (new.v + 1); END`,
    script: scriptOf('PRAGMA recursive_triggers=ON', 'INSERT INTO t VALUES (1)'),
    outcomes: [{ tables: { t: '1 2 3' } }, { error: /recursive_triggers/, on: has('alone') }],
  },
  {
    name: 'a user who may only write cannot read through RETURNING',
    setup: "CREATE TABLE person(name); INSERT INTO person VALUES ('Ada')",
    script: scriptOf("UPDATE person SET name = name || '!' RETURNING *"),
    sender: 'sensor',
    outcomes: [{ error: /^(?!.*Ada).*(?:permission|SQLITE_AUTH)/s }],
  },
  {
    name: 'a misspelt query parameter is refused',
    setup: accounts,
    script: scriptOf(...transfer(50)),
    sender: 'misspeller',
    only: ({ name }) => name.startsWith('/db/'),
    outcomes: [{ error: /did you mean transaction\?/ }],
  },
  {
    name: 'a default may call an unknown function, as long as no INSERT needs it',
    setup: 'CREATE TABLE log(v)',
    script: scriptOf(
      'CREATE TABLE run(id DEFAULT (gen_random_uuid()))',
      'INSERT INTO run VALUES (1)',
    ),
    outcomes: [{ tables: { run: '1' } }],
  },
];

const people = (...names: readonly string[]): string =>
  `CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT);
  INSERT INTO person(name) VALUES (${names.join('), (')})`;
const tickets = "CREATE TABLE ticket(id INTEGER PRIMARY KEY, number, state DEFAULT 'new')";
const nextTicket =
  'INSERT INTO ticket(number) VALUES ((SELECT coalesce(max(number), 0) + 1 FROM ticket))';

const valueRules: readonly Rule[] = [
  {
    name: "a parameter of the form x'...' is not stored as a BLOB",
    setup: 'CREATE TABLE log(v TEXT)',
    script: scriptOf({ sql: 'INSERT INTO log VALUES (?)', values: ["x'61646d696e'"] }),
    outcomes: [{ tables: { log: "x'61646d696e'" } }, { error: /raw_values/, on: has('db') }],
  },
  {
    name: 'a time and a date come back as they were stored',
    setup: `CREATE TABLE event(at DATETIME, day DATE);
      INSERT INTO event VALUES ('2026-03-01 10:00:00', 20260302)`,
    script: scriptOf('SELECT * FROM event'),
    // Django converts both, as on SQLite.
    outcomes: [{ rows: /2026-03-01 10:00:00.*2026-?03-?02/s }],
  },
  {
    name: "a text_factory gets a text's own bytes",
    setup: people("CAST(x'4a6f73e9' AS TEXT)"),
    script: scriptOf('SELECT name FROM person'),
    method: 'read_latin1',
    only: has('python'),
    outcomes: [{ rows: /José/ }, { error: /CAST\(.* AS BLOB\)/ }],
  },
  {
    name: "an ORM's regular expression has Python's meaning, and that of REGEXP has RE2's",
    setup: people("'José'", "'Ada'", "'?!'"),
    script: scriptOf(String.raw`DELETE FROM person WHERE name NOT REGEXP '^\w+$'`),
    method: 'delete_other_than_words',
    outcomes: [
      { tables: { person: '1,José 2,Ada' }, on: has('orm') },
      { tables: { person: '2,Ada' }, on: lacks('orm') },
    ],
  },
  {
    name: "the server's function does not run in place of one that Python has registered",
    setup: people("'ÉVA'"),
    script: scriptOf('UPDATE person SET name = lower(name)'),
    method: 'use_own_lower',
    only: has('python'),
    outcomes: [{ error: /lower/ }],
  },
  {
    name: 'each new row sees those that were added before it',
    setup: tickets,
    script: scriptOf(nextTicket, nextTicket, nextTicket),
    method: 'add_tickets',
    only: has('python'),
    outcomes: [{ tables: { ticket: '1,1,new 2,2,new 3,3,new' } }],
  },
  {
    name: 'integer keys may be given as texts',
    setup: tickets,
    script: scriptOf("INSERT INTO ticket(id, number) VALUES ('7', 1), ('8', 2), ('9', 3)"),
    method: 'add_tickets_with_text_keys',
    only: has('python'),
    outcomes: [{ tables: { ticket: '7,1,new 8,2,new 9,3,new' } }],
  },
];

export const rules: readonly Rule[] = [
  ...failureRules,
  ...keyRules,
  ...nameRules,
  ...counterRules,
  ...connectionRules,
  ...valueRules,
];
