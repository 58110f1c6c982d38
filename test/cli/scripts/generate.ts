// Random small databases with foreign keys, and scripts that migrate them.
import { type Draw, drawFrom } from '#test/db/invariance/draw.ts';
import { expectationOf } from './oracle.ts';

export interface ScriptCase {
  /** The cluster's setting. */
  readonly foreignKeys: boolean;
  /** Runs without foreign keys. */
  readonly setup: readonly string[];
  readonly script: readonly string[];
}

const statementsMax = 15;
const actions = ['CASCADE', 'CASCADE', 'SET NULL', 'SET DEFAULT', 'RESTRICT', 'NO ACTION'];

/** Any table may refer to any, which makes chains, cycles and keys to the table itself. */
const drawColumns = (draw: Draw, tables: readonly string[]): string => {
  const key = [
    `REFERENCES ${draw.pick(tables)} ON DELETE ${draw.pick(actions)} ON UPDATE ${draw.pick(actions)}`,
    draw.chance(25) ? 'DEFERRABLE INITIALLY DEFERRED' : '',
  ].join(' ');
  const options = draw.chance(25) ? ' WITHOUT ROWID' : '';
  return `(id INTEGER PRIMARY KEY, ref DEFAULT 1 ${draw.chance(85) ? key : ''}, v)${options}`;
};

export const caseOf = (seed: number): ScriptCase => {
  const draw = drawFrom(seed);
  const tables = ['a', 'b', 'c', 'd'].slice(0, 3 + draw.below(2));
  const columns = new Map(tables.map((table) => [table, drawColumns(draw, tables)]));
  const setup = [
    'CREATE TABLE log(v); CREATE TABLE tag(name PRIMARY KEY) WITHOUT ROWID',
    ...tables.flatMap((table) => [
      `CREATE TABLE ${table}${columns.get(table)}`,
      `INSERT INTO ${table} VALUES ${[1, 2, 3].map((id) => `(${id}, ${draw.pick(['NULL', 1, 2, 3])}, ${id})`).join()}`,
      ...(draw.chance(20) ? [drawTrigger(draw, table)] : []),
    ]),
  ];
  const foreignKeys = draw.chance(80);
  const options = { foreignKeys, hasLastingDeferral: true };
  const script: string[] = [];
  for (let tries = 2 + draw.below(12); tries > 0; tries--) {
    const next = drawStatements(draw, columns, 0);
    const { ending } = expectationOf(setup, [...script, ...next], options);
    const isWanted = ending === 'success' || draw.chance(ending === 'cascade' ? 50 : 8);
    if (!isWanted || script.length + next.length > statementsMax) continue;
    script.push(...next);
    if (ending !== 'success') break;
  }
  return { foreignKeys, setup, script: script.length > 0 ? script : ['DELETE FROM log'] };
};

const drawTrigger = (draw: Draw, table: string): string =>
  `CREATE TRIGGER on_${table} AFTER ${draw.pick(['DELETE', 'UPDATE'])} ON ${table} BEGIN INSERT INTO log VALUES(old.id); END`;

const drawStatements = (
  draw: Draw,
  columns: ReadonlyMap<string, string>,
  depth: number,
): readonly string[] => {
  const [table, other] = [0, 1].map(() => draw.pick([...columns.keys()]));
  const id = () => 1 + draw.below(6);
  const inner = () =>
    Array.from({ length: 1 + draw.below(2) }, () =>
      drawStatements(draw, columns, depth + 1),
    ).flat();
  const keys = (value: string) => `PRAGMA foreign_keys=${value}`;
  const defer = (value: string) => `PRAGMA defer_foreign_keys=${value}`;
  const rebuild = (name = '') => [
    `CREATE TABLE new_${name}${columns.get(name)}`,
    `INSERT INTO new_${name} SELECT * FROM ${name}`,
    `DROP TABLE ${name}`,
    `ALTER TABLE new_${name} RENAME TO ${name}`,
  ];
  const simple = [
    () => [`INSERT INTO ${table} VALUES(${3 + id()}, ${id()}, 'new')`],
    // A child comes before its parent, which only a deferred key allows.
    () => [`INSERT INTO ${table} VALUES(10, 11, 0)`, `INSERT INTO ${other} VALUES(11, NULL, 0)`],
    () => [`INSERT INTO log VALUES(${id()})`],
    () => [
      `UPDATE ${table} SET ${draw.pick(['id = id + 20', 'ref = 5', 'v = v || 1'])} WHERE id = ${id()}`,
    ],
    () => [`DELETE FROM ${table}${draw.chance(80) ? ` WHERE id = ${id()}` : ''}`],
    () => [`INSERT OR REPLACE INTO ${table} VALUES(${id()}, NULL, 'replaced')`],
    () => [
      'INSERT INTO log VALUES(0)',
      `INSERT OR IGNORE INTO tag VALUES(${id()})`,
      `INSERT INTO log VALUES(${draw.pick(['last_insert_rowid()', 'changes()'])})`,
    ],
    () => [`DROP TABLE ${draw.pick(['', 'IF EXISTS '])}${table}`],
    () => [`ALTER TABLE ${table} RENAME TO old_${table}`],
    () => [`CREATE TABLE copy_${table} AS SELECT * FROM ${table}`],
    () => [
      `DELETE FROM ${table} WHERE id = 3`,
      `CREATE UNIQUE INDEX i_${table} ON ${table}(${draw.pick(['v', 'v IS NULL'])})`,
    ],
    () => rebuild(table),
    // As drizzle-kit writes it.
    () => [keys('OFF'), ...rebuild(table), keys('ON'), ...rebuild(other)],
    () => [draw.pick([keys, defer])(draw.pick(['ON', 'OFF']))],
  ];
  const nesting = [
    () => ['BEGIN', ...inner(), draw.chance(80) ? 'COMMIT' : 'ROLLBACK'],
    () => ['BEGIN', defer('ON'), ...inner(), 'COMMIT'],
    () => ['SAVEPOINT s', ...inner(), ...(draw.chance(30) ? ['ROLLBACK TO s'] : []), 'RELEASE s'],
    () => [keys('OFF'), ...inner(), keys('ON')],
    () => [defer('ON'), ...inner(), ...(draw.chance(60) ? [defer('OFF')] : [])],
  ];
  return draw.pick(draw.chance(50 - 20 * depth) ? nesting : simple)();
};
