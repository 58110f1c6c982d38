// Every kind of statement and every virtual table module of SQLite, classified. The authorizer and
// docs/reference/sql.md follow these tables.
import type { Treatment } from './pragmas.ts';

/**
 * What a statement changes.
 *
 * - `read`: nothing.
 * - `write`: rows.
 * - `schema`: the schema, or a number in the database header.
 * - `maintenance`: statistics or the storage of indexes.
 * - `connection`: the transaction state or a setting, until the request ends.
 * - `unknown`: not a statement that may run.
 */
export type StatementAccess =
  'read' | 'write' | 'schema' | 'maintenance' | 'connection' | 'unknown';

/** Statements, functions or modules that are treated alike. */
export interface Rule {
  readonly names: readonly string[];
  readonly treatment: Treatment;
  /** For the reference page and, where refused, the reason in the error. */
  readonly note: string;
}

/** By the statement's verb. PRAGMA has its own table, and EXPLAIN makes any statement a read. */
export const statementRules: readonly (Rule & { readonly access: StatementAccess })[] = [
  {
    names: ['SELECT', 'VALUES'],
    access: 'read',
    treatment: 'read',
    note: 'so are EXPLAIN and EXPLAIN QUERY PLAN',
  },
  {
    names: ['INSERT', 'REPLACE', 'UPDATE', 'DELETE'],
    access: 'write',
    treatment: 'replicated',
    note: 'including WITH, upserts, RETURNING and every conflict clause',
  },
  {
    names: ['CREATE', 'ALTER', 'DROP'],
    access: 'schema',
    treatment: 'replicated',
    note: 'TEMP objects last until the request ends',
  },
  {
    names: ['ANALYZE', 'REINDEX'],
    access: 'maintenance',
    treatment: 'replicated',
    note: 'statistics are the same on every node',
  },
  {
    names: ['VACUUM'],
    // It does nothing in its own log entry. The API server proposes the maintenance entry.
    access: 'read',
    treatment: 'replicated',
    note: 'runs after the rest of its request; VACUUM INTO is refused because it writes a file',
  },
  {
    names: ['BEGIN', 'COMMIT', 'END', 'ROLLBACK', 'SAVEPOINT', 'RELEASE'],
    access: 'connection',
    treatment: 'request',
    note: 'a transaction that is open when the request ends is rolled back',
  },
  {
    names: ['ATTACH', 'DETACH'],
    access: 'unknown',
    treatment: 'refused',
    note: 'it reaches outside the replicated database',
  },
];

/** By the name after USING, or the name of a table-valued function. */
export const moduleRules: readonly Rule[] = [
  {
    names: ['fts3', 'fts4', 'fts5', 'geopoly', 'rtree', 'rtree_i32', 'vec0'],
    treatment: 'replicated',
    note: 'their shadow tables can be read in queries only',
  },
  {
    names: ['json_each', 'json_tree', 'jsonb_each', 'jsonb_tree', 'vec_each'],
    treatment: 'replicated',
    note: 'the rows depend only on the arguments',
  },
  {
    names: ['fts3tokenize', 'fts4aux', 'fts5vocab'],
    treatment: 'read',
    note: 'they can be created, and read in queries',
  },
  {
    names: ['dbstat'],
    treatment: 'refused',
    note: 'except after FROM or JOIN in a query, where it shows the tables that the user may read',
  },
  {
    names: ['sqlite_dbpage'],
    treatment: 'refused',
    note: "it exposes the file's pages, including those of Stockade's own tables",
  },
];

/** Indexes a table of rules by name. */
export const createLookup = <Row extends Rule>(
  rules: readonly Row[],
): ((name: string) => Row | undefined) => {
  const byName = new Map(rules.flatMap((rule) => rule.names.map((name) => [name, rule])));
  return (name) => byName.get(name);
};

/** The rule for an upper-case verb. */
export const statementRuleOf = createLookup(statementRules);

/** The rule for a lower-case module name. */
export const moduleRuleOf = createLookup(moduleRules);
