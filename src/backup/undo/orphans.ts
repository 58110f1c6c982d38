// The SQL with which an undo script checks that it leaves no new orphan. Foreign keys are off while
// it runs, or a cascade could delete newer rows. `PRAGMA foreign_key_check` would scan whole tables
// while other writes wait, and could not say which reversal is at fault.
import { quoteName } from '#db/sql/names.ts';
import { type Batch, joinedRows, locatorSql, tableSql } from './batches.ts';
import { type ForeignKey, type KeyColumns, positionsOf } from './schema.ts';

export interface OrphanCheck {
  /** One of the batches that it checks. Any others have the same table, and insert no row. */
  readonly batch: Batch;
  /** Statements to run before any row changes. */
  readonly preparation: readonly string[];
  /** Afterwards, selects the IDs of the reversals that have left an orphan. */
  readonly query: string;
  readonly reason: string;
}

export const orphanChecks = (
  batches: readonly Batch[],
  foreignKeys: readonly ForeignKey[],
): readonly OrphanCheck[] =>
  foreignKeys.flatMap((key, number) => {
    const children = batches.filter((one) => one.action !== 'delete' && changes(one, key.child));
    const parents = batches.filter((one) => one.action !== 'insert' && changes(one, key.parent));
    const checks = children.map((batch) => checkOfChildren(batch, key));
    const [batch] = parents;
    if (batch === undefined) return checks;
    return [...checks, { batch, ...checkOfParents(parents, key, number) }];
  });

/** A generated column may change with any other. */
const changes = ({ table, changed }: Batch, columns: KeyColumns): boolean =>
  table.name === columns.table.name &&
  positionsOf(columns).some((at) => at < 0 || changed.includes(at));

const checkOfChildren = (batch: Batch, key: ForeignKey): OrphanCheck => ({
  batch,
  preparation: [],
  query: `SELECT s.id FROM ${joinedRows(batch)}\n  WHERE ${isOrphan('t', key)}`,
  reason: `its parent in ${key.parent.table.name} is missing`,
});

/** Notes the children of the rows that change. Those that remain must still have a parent. */
const checkOfParents = (
  batches: readonly Batch[],
  key: ForeignKey,
  number: number,
): Omit<OrphanCheck, 'batch'> => {
  const { child, parent } = key;
  const noted = `temp.stockade_undo_child_${number}`;
  const locator = locatorSql(child.table, 'c').join(', ');
  const columns = child.table.locator.map((_, at) => `key_${at}`);
  const children = `${tableSql(child.table)} AS c`;
  const noteChildren = (batch: Batch): string =>
    `INSERT INTO ${noted} SELECT s.id, ${locator} FROM ${joinedRows(batch)}
  JOIN ${children} ON ${rowValue('t', parent)} = ${rowValue('c', child)}`;
  return {
    preparation: [`CREATE TABLE ${noted}(id, ${columns.join(', ')})`, ...batches.map(noteChildren)],
    query: `SELECT n.id FROM ${noted} AS n CROSS JOIN ${children}
  ON (${locator}) = (${columns.map((name) => `n.${name}`).join(', ')}) WHERE ${isOrphan('c', key)}`,
    reason: `a row of ${child.table.name} depends on it`,
  };
};

/** As in SQLite, the parent's collation and affinity apply. `+` removes the child's affinity. */
const isOrphan = (alias: string, { child, parent }: ForeignKey): string => {
  const hasKey = child.names.map((name) => `${alias}.${quoteName(name)} NOTNULL`).join(' AND ');
  const isParent = `${rowValue('p', parent)} = ${rowValue(`+${alias}`, child)}`;
  return `${hasKey} AND NOT EXISTS (SELECT 1 FROM ${tableSql(parent.table)} AS p WHERE ${isParent})`;
};

const rowValue = (alias: string, { names }: KeyColumns): string =>
  `(${names.map((name) => `${alias}.${quoteName(name)}`).join(', ')})`;
