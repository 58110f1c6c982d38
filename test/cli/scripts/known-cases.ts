// Scripts that 1.5 got wrong, or that one write easily would, each with the ways that matter.
import type { ScriptCase } from './generate.ts';
import { cut } from './ways.ts';

const setup = [
  'CREATE TABLE log(v); CREATE TABLE tag(name PRIMARY KEY) WITHOUT ROWID',
  'CREATE TABLE parent(id INTEGER PRIMARY KEY); CREATE TABLE other(id INTEGER PRIMARY KEY)',
  'CREATE TABLE child(id REFERENCES parent ON DELETE CASCADE)',
  'CREATE TABLE late(id REFERENCES parent DEFERRABLE INITIALLY DEFERRED)',
  'INSERT INTO other VALUES(1); INSERT INTO parent VALUES(1); INSERT INTO child VALUES(1), (1)',
];

const rebuild = (table: string): string =>
  `CREATE TABLE new(id INTEGER PRIMARY KEY); INSERT INTO new SELECT * FROM ${table}; DROP TABLE ${table}; ALTER TABLE new RENAME TO ${table}`;

const [defer, undefer] = ['ON', 'OFF'].map((value) => `PRAGMA defer_foreign_keys=${value}`);
const [orphan, late, parent, note] = ['child', 'late', 'parent', 'log'].map(
  (table) => `INSERT INTO ${table} VALUES(2)`,
);
const loads = /^(?:restore|load on a copy|steps)$/;

const cases: readonly (readonly [name: string, only: RegExp, script: string])[] = [
  [
    "drizzle-kit's file for two rebuilt tables",
    /sequence|shell/,
    `PRAGMA foreign_keys=OFF; ${rebuild('other')}; PRAGMA foreign_keys=ON; ${rebuild('parent')}`,
  ],
  [
    'a pragma that SQLite ignores, because a savepoint has begun a transaction',
    /ends its stream/,
    `SAVEPOINT a; SAVEPOINT b; ROLLBACK TO A; PRAGMA foreign_keys=OFF; DELETE FROM parent; RELEASE a`,
  ],
  [
    'a pragma after the release of nested savepoints',
    /ends its stream/,
    `SAVEPOINT a; SAVEPOINT b; ${note}; RELEASE a; PRAGMA foreign_keys=OFF; DELETE FROM parent`,
  ],
  ['a rebuild in a long script', /long|copy/, `BEGIN; ${rebuild('parent')}; COMMIT`],
  ['a rebuild with a probe after each statement', /probes/, rebuild('parent')],
  [
    'a small transaction that fails at an index',
    loads,
    `BEGIN; DELETE FROM other; ${cut}; CREATE UNIQUE INDEX i ON child(id); COMMIT`,
  ],
  [
    'last_insert_rowid() after an insert without a rowid',
    loads,
    `${parent}; ${cut}; INSERT OR IGNORE INTO tag VALUES(1); INSERT INTO log VALUES(last_insert_rowid())`,
  ],
  ['a file that is edited and resumed', /resumed/, `${`${note}; ${cut}; `.repeat(4)}${note}`],
  ['a deferred key outside a transaction', loads, `${late}; ${parent}`],
  ['a deferred key in two transactions', loads, `BEGIN; ${late}; COMMIT; BEGIN; ${parent}; COMMIT`],
  ['a deferred key in a savepoint', loads, `SAVEPOINT s; ${late}; RELEASE s; ${parent}`],
  [
    'a deferral that ends with its transaction',
    loads,
    `BEGIN; ${defer}; COMMIT; BEGIN; ${orphan}; ${parent}; COMMIT`,
  ],
  ['a deferral that is turned off too early', loads, `${defer}; ${orphan}; ${undefer}; ${note}`],
  [
    'a deferral around a transaction',
    loads,
    `${defer}; ${orphan}; BEGIN; DELETE FROM child; ROLLBACK; ${parent}; ${undefer}`,
  ],
];

export const knownCases: readonly (ScriptCase & {
  readonly name: string;
  readonly only: RegExp;
})[] = cases.map(([name, only, text]) => ({
  name,
  only,
  foreignKeys: true,
  setup,
  script: text.split('; '),
}));
