// Carries the rows of an undo across a migration that adds columns to their table, either with
// ALTER TABLE, or as ORMs do: by copying the table to a new one in one transaction.
import { exactLiteral } from '#db/backup/dump-sql.ts';
import { defaultClauseOf } from '#db/changes/table-shapes.ts';
import { foldCase } from '#db/sql/names.ts';
import { type Engine, noBindings } from '#db/sqlite/connection.ts';
import type { Row } from './row-finder.ts';
import type { Table } from './schema.ts';

/** For each column of the new table, its position in the old one, or -1 if it was added. */
export type ColumnSources = readonly number[];

/**
 * Returns undefined unless every column keeps its name and affinity, and every row its key.
 *
 * @param isInPlace the table has kept its pages
 */
export const findColumnSources = (
  old: Table,
  table: Table,
  isInPlace: boolean,
): ColumnSources | undefined => {
  const names = old.columns.map(foldCase);
  const sources = table.columns.map((name) => names.indexOf(foldCase(name)));
  const keepsColumns = old.affinities.every(
    (affinity, at) => table.affinities[sources.indexOf(at)] === affinity,
  );
  const keepsKey =
    old.hasHiddenRowid === table.hasHiddenRowid &&
    old.identity.join() === table.identity.map((at) => sources[at]).join();
  // In place, a column that has moved was renamed or dropped, and another has taken its name.
  // A copy renumbers hidden rowids, so only a primary key still tells its rows apart.
  const isAddition = isInPlace
    ? names.every((_, at) => sources[at] === at)
    : sources.includes(-1) && table.primaryKey.length > 0;
  return keepsColumns && keepsKey && isAddition ? sources : undefined;
};

const defaultSql = 'SELECT dflt_value FROM temp.pragma_table_info(?) WHERE name = ?';

/**
 * Returns a function that gives what an INSERT would store in the added columns, at their
 * positions. Call it for each row, because a default may be random.
 */
export const prepareDefaults = (
  engine: Engine,
  scratch: Engine,
  table: Table,
  sources: ColumnSources,
): (() => Row) => {
  const definitions = table.columns.map((name, at) => {
    if (sources[at] !== -1) return `c${at}`;
    const [row] = engine.prepare(defaultSql).all({ anonymous: [table.name, name] }, false);
    return `c${at} ${table.affinities[at]} ${defaultClauseOf(String(row?.[0] ?? 'NULL'))}`;
  });
  scratch.execute(`CREATE TABLE defaults(${definitions.join()})`);
  const select = scratch.prepare('SELECT * FROM defaults');
  return () => {
    scratch.execute('DELETE FROM defaults; INSERT INTO defaults DEFAULT VALUES');
    return (select.all(noBindings, true)[0] ?? []).map((value) => exactLiteral(value));
  };
};
