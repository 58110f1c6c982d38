// Predicts what deleting rows does to other rows. It only reads: a trial in a transaction would
// need another permission, and would make all other writes wait.
import { canFollow, type ForeignKey, joinConditionOf, readForeignKeys } from './foreign-keys.ts';
import { listTables, type Query } from './table.ts';
import { literalOf, quoteName } from './values.ts';

export interface DeleteEffect {
  readonly table: string;
  /** The key's `ON DELETE`, such as `CASCADE` or `NO ACTION`. */
  readonly action: string;
  readonly rows: number;
}

export interface DeleteEffects {
  readonly effects: readonly DeleteEffect[];
  /** False if the search stopped at `followedRowsMax`, so that more rows may be affected. */
  readonly isComplete: boolean;
  /** The triggers of the affected tables. What they do is not predicted. */
  readonly triggers: readonly string[];
  /** An SQL expression that is true for as long as this prediction is. */
  readonly stillHolds: string;
}

export const followedRowsMax = 100_000;

/** All that defines a foreign key or a trigger. As a blob, it survives text that is not UTF-8. */
const definitionsSql = `SELECT CAST(group_concat(sql ORDER BY type, name) AS BLOB) FROM sqlite_schema
  WHERE (type = 'trigger' OR sql LIKE '%REFERENCES%') AND name NOT GLOB '_stockade_*'`;

/** The effects of `DELETE FROM table WHERE condition`, apart from deleting those rows. */
export const readDeleteEffects = async (
  query: Query,
  table: string,
  condition: string,
): Promise<DeleteEffects> => {
  const sources: string[] = [];
  const readSource = async (select: string) => {
    const value = (await query(select))[0]?.[0] ?? null;
    sources.push(`(${select}) IS ${literalOf(value)}`);
    return value;
  };
  // This comes first, so that a change of the schema during the other queries is noticed too.
  await readSource(definitionsSql);
  const tables = (await listTables(query)).map(({ name }) => name);
  const keys = keysReachedFrom(table, await readForeignKeys(query, tables));
  const reached = reachedRowsSql(table, condition, keys, await readRowKeys(query));
  // A row that is reached in several ways counts once, with the action that decides its fate.
  // That is the first by alphabet: CASCADE, then those that refuse, then those that set a value.
  const countsJson =
    await readSource(`SELECT json_group_array(json_array(name, outcome, n, ways) ORDER BY outcome, name)
    FROM (SELECT name, outcome, count(*) AS n, sum(ways) AS ways FROM (${reached.definition}
      SELECT name, count(*) AS ways, iif(max(effect = 'SELECTED'), 'SELECTED', min(effect)) AS outcome
      FROM stockade_reached GROUP BY name, ${reached.keyColumns}) GROUP BY outcome, name)`);
  const counts: [table: string, action: string, rows: number, ways: number][] = JSON.parse(
    String(countsJson),
  );
  const isComplete = counts.reduce((sum, [, , , ways]) => sum + ways, 0) < followedRowsMax;
  const affected = counts.map(([name]) => literalOf(name));
  const triggers = await query(`SELECT name FROM sqlite_schema
    WHERE type = 'trigger' AND tbl_name COLLATE NOCASE IN (${affected.join(', ')}) ORDER BY name`);
  return {
    effects: counts
      .map(([name, action, rows]) => ({ table: name, action, rows }))
      .filter(({ action }) => action !== 'SELECTED'),
    isComplete,
    // Counts that stopped at the limit promise nothing.
    stillHolds: sources.slice(0, isComplete ? 2 : 1).join(' AND '),
    triggers: triggers.map(([name]) => String(name)),
  };
};

/** The keys that refer to `table`, or to a table that a delete from it cascades to. */
const keysReachedFrom = (table: string, all: readonly ForeignKey[]): readonly ForeignKey[] => {
  const keys = all.filter(canFollow);
  const losingRows = new Set([table]);
  // The loop also visits the tables that it adds.
  for (const name of losingRows) {
    for (const { parent, child, onDelete } of keys)
      if (parent === name && onDelete === 'CASCADE') losingRows.add(child);
  }
  return keys.filter(({ parent }) => losingRows.has(parent));
};

/** Returns the quoted columns that identify a row of a table. */
type RowKeyOf = (table: string) => readonly string[];

const readRowKeys = async (query: Query): Promise<RowKeyOf> => {
  const rows = await query(`SELECT l.name, c.name
    FROM pragma_table_list l, pragma_table_info(iif(l.wr, l.name, '')) c WHERE c.pk > 0`);
  const withoutRowid = Map.groupBy(rows, ([table]) => table);
  return (table) =>
    withoutRowid.get(table)?.map(([, column]) => quoteName(String(column))) ?? ['_rowid_'];
};

/**
 * Defines `stockade_reached`, which has the table, the action and the key of each affected row.
 * UNION drops a row that was already found, so a cycle of references ends.
 */
const reachedRowsSql = (
  table: string,
  condition: string,
  keys: readonly ForeignKey[],
  rowKeyOf: RowKeyOf,
) => {
  const tables = [table, ...keys.map(({ child }) => child)];
  const length = Math.max(...tables.map((name) => rowKeyOf(name).length));
  const slots = Array.from({ length }, (_, at) => `key${at}`);
  const select = (name: string, action: string): string => {
    // The keys of all tables share the slots, so these must have no affinity or collation.
    const columns = rowKeyOf(name).map((column) => `+child.${column} COLLATE BINARY`);
    const padded = slots.map((_, at) => columns[at] ?? 'NULL');
    return `SELECT ${literalOf(name)}, ${literalOf(action)}, ${padded.join(', ')}`;
  };
  const steps = keys.map((key) => {
    const isParent = rowKeyOf(key.parent).map((name, at) => `parent.${name} = found.${slots[at]}`);
    return `UNION ${select(key.child, key.onDelete)} FROM stockade_reached found
      CROSS JOIN ${quoteName(key.parent)} parent ON ${isParent.join(' AND ')}
      CROSS JOIN ${quoteName(key.child)} child ON ${joinConditionOf(key)}
      WHERE found.name = ${literalOf(key.parent)} AND found.effect IN ('SELECTED', 'CASCADE')`;
  });
  const keyColumns = slots.join(', ');
  const definition = `WITH RECURSIVE stockade_reached(name, effect, ${keyColumns}) AS (
    ${select(table, 'SELECTED')} FROM ${quoteName(table)} child WHERE ${condition}
    ${steps.join('\n')} LIMIT ${followedRowsMax})`;
  return { definition, keyColumns };
};
