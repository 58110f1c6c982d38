// Draws a small database and one write on it. The rows are those that make loops long: keys that
// are all equal, all different or NULL, parents in a chain, and tables that are empty.
import { type Draw, drawFrom } from '../invariance/draw.ts';
import { Queries, type Scope } from './queries.ts';

/** What is run first, and the write that is measured. */
export interface Case {
  readonly setup: readonly string[];
  readonly write: string;
}

const tables = ['t0', 't1', 't2', 't3'];
const fillings = ['1', '1', 'id', 'id', 'id % 2', 'nullif(id % 3, 0)', 'NULL'];
const indexes = ['a', 'b', 'a, b', 'b, a', 'a, u'];
const actions = ['DELETE CASCADE', 'DELETE CASCADE ON UPDATE CASCADE', 'DELETE SET NULL'];

const tableFrom = (draw: Draw, name: string, hasParents: boolean): readonly string[] => {
  const parent = hasParents ? ` REFERENCES ${draw.pick([name, ...tables])}` : '';
  const b = hasParents ? `b${parent} ON ${draw.pick(actions)}` : 'b';
  const kind = draw.chance(20) ? ' WITHOUT ROWID' : '';
  const count = draw.pick([0, 1, 5, 5, 12, 12, 24, 40]);
  const ids = JSON.stringify(Array.from({ length: count }, (_, at) => at + 1));
  const parents = draw.pick(hasParents ? ['max(1, id - 1)', '1', 'id'] : fillings);
  return [
    `CREATE TABLE ${name} (id INTEGER PRIMARY KEY, a, ${b}, u UNIQUE)${kind}`,
    `INSERT INTO ${name} SELECT id, ${draw.pick(fillings)}, ${parents}, id
      FROM (SELECT value id FROM json_each('${ids}'))`,
    ...indexes.flatMap((columns, at) =>
      draw.chance(25) ? [`CREATE INDEX ${name}_${at} ON ${name} (${columns})`] : [],
    ),
  ];
};

/** A write; `outer` is not empty in a trigger, where less is allowed. */
const writeFrom = (draw: Draw, queries: Queries, outer: Scope, depth: number): string => {
  const table = draw.pick(outer.length > 0 || draw.chance(90) ? tables : ['v']);
  const scope = [...outer, table];
  const value = (seen: Scope): string => queries.value(seen, depth);
  const key = (): string => draw.pick(['fresh()', 'fresh()', '1', '2']);
  const where = (): string => (draw.chance(25) ? 'true' : queries.condition(scope, depth));
  const rows = (): string =>
    draw.chance(35)
      ? `VALUES ${queries.several(() => `(${key()}, ${value(outer)}, 1, ${key()})`)}`
      : `SELECT ${key()}, ${value(['q'])}, 1, ${key()} FROM (${queries.query(outer, depth)}) q WHERE true`;
  const set = (): string => `SET a = ${value(scope)}${draw.pick(['', '', ', id = fresh()'])}`;
  const write = draw.pick([
    () => `INSERT OR ${draw.pick(['IGNORE', 'REPLACE'])} INTO ${table} ${rows()}`,
    () => `INSERT INTO ${table} ${rows()} ON CONFLICT DO UPDATE ${set()}`,
    () => `UPDATE ${table} ${set()} WHERE ${where()}`,
    () => `UPDATE ${table} ${set()} FROM (${queries.query(outer, depth - 1)}) q WHERE ${where()}`,
    () => `DELETE FROM ${table} WHERE ${where()}`,
  ])();
  return outer.length === 0 && draw.chance(20) ? `${write} RETURNING ${value(scope)}` : write;
};

const triggerFrom = (draw: Draw, queries: Queries, at: number): string => {
  const event = draw.pick(['INSERT', 'UPDATE', 'DELETE']);
  const row = [event === 'DELETE' ? 'old' : 'new'];
  const when = draw.chance(12)
    ? `INSTEAD OF ${event} ON v`
    : `${draw.pick(['BEFORE', 'AFTER', 'AFTER'])} ${event} ON ${draw.pick(tables)}`;
  const steps = Array.from({ length: 1 + draw.below(3) }, () =>
    draw.chance(30) ? queries.query(row, 0) : writeFrom(draw, queries, row, 0),
  );
  return `CREATE TRIGGER g${at} ${when} BEGIN SELECT ${queries.value(row, 0)}; ${steps.join('; ')}; END`;
};

/** The case of a seed: a query into a plain table, or a write among triggers and foreign keys. */
export const caseFrom = (seed: number): Case => {
  const draw = drawFrom(seed);
  const queries = new Queries(draw, tables);
  const isQuery = draw.chance(60);
  const hasParents = !isQuery && draw.chance(40);
  const setup = tables.flatMap((name) => tableFrom(draw, name, hasParents));
  if (draw.chance(40)) setup.push('ANALYZE');
  if (isQuery) {
    setup.push('CREATE TABLE o (id, a, b, u)');
    return { setup, write: `INSERT INTO o ${queries.query([], draw.below(3))}` };
  }
  setup.push(`CREATE VIEW v AS ${queries.query([], 0)}`);
  for (let at = draw.below(7); at > 0; at -= 1) setup.push(triggerFrom(draw, queries, at));
  return { setup, write: writeFrom(draw, queries, [], draw.below(2)) };
};
