// Carries the rows of an undo across a migration that adds columns to their table, either with
// ALTER TABLE, or as ORMs do: by copying the table to a new one in one transaction.
import { CodedError } from '#base/errors.ts';
import { exactLiteral } from '#db/backup/dump-sql.ts';
import { defaultClauseOf } from '#db/changes/table-shapes.ts';
import { foldCase } from '#db/sql/names.ts';
import { type Engine, noBindings } from '#db/sqlite/connection.ts';
import type { Fill } from './report.ts';
import type { Row } from './row-finder.ts';
import { positionsNamed, type Table } from './schema.ts';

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
const notNullSql = 'SELECT name FROM temp.pragma_table_info(?) WHERE "notnull"';

/**
 * The values of returning rows in added columns. Some ORMs, such as Django's, keep a default out of
 * the schema. The other rows do not reveal it, because a migration may compute a value for each.
 */
export class AddedValues {
  readonly #fills: readonly Fill[];
  readonly #unused: Set<string>;
  /** As `table.column`. */
  readonly #added = new Set<string>();

  constructor(fills: readonly Fill[]) {
    this.#fills = fills;
    this.#unused = new Set(fills.map(({ name }) => name));
  }

  /**
   * Returns a function that gives the fills, or else what an INSERT would store, at the positions
   * of the added columns. Call it for each row, because a default may be random.
   */
  prepare(engine: Engine, scratch: Engine, table: Table, sources: ColumnSources): () => Row {
    const definitions = table.columns.map((name, at) => {
      if (sources[at] !== -1) return `c${at}`;
      this.#added.add(`${table.name}.${name}`);
      const fills = this.#fills.filter((fill) => positionsNamed(fill.name, table).includes(at));
      for (const fill of fills) this.#unused.delete(fill.name);
      const [row] = engine.prepare(defaultSql).all({ anonymous: [table.name, name] }, false);
      const value = fills.at(-1)?.value ?? String(row?.[0] ?? 'NULL');
      return `c${at} ${table.affinities[at]} ${defaultClauseOf(value)}`;
    });
    scratch.execute(`CREATE TABLE defaults(${definitions.join()})`);
    const select = scratch.prepare('SELECT * FROM defaults');
    return () => {
      scratch.execute('DELETE FROM defaults; INSERT INTO defaults DEFAULT VALUES');
      return (select.all(noBindings, true)[0] ?? []).map((value) => exactLiteral(value));
    };
  }

  /** Call it after the replay. @throws CodedError `not_found` for a fill that had no column */
  check(): void {
    const [name] = this.#unused;
    if (name === undefined) return;
    throw new CodedError('not_found', `no column ${name} was added after the chosen entries`, {
      hint: `Give --fill only added columns of the tables that they changed: ${[...this.#added].join(', ') || 'there are none'}.`,
    });
  }

  /** See `UndoReport.unfilledColumns`. `reversals` are those that conflict. */
  findUnfilled(
    engine: Engine,
    reversals: readonly { readonly table: Table; readonly old: Row | undefined }[],
  ): readonly string[] {
    const unfilled = [...Map.groupBy(reversals, ({ table }) => table.name)].flatMap(
      ([name, rows]) =>
        engine
          .prepare(notNullSql)
          .all({ anonymous: [name] }, false)
          .map(([column]) => String(column))
          .filter((column) =>
            rows.some(({ table, old }) => old?.[table.columns.indexOf(column)] === 'NULL'),
          )
          .map((column) => `${name}.${column}`),
    );
    return unfilled.filter((name) => this.#added.has(name));
  }
}
