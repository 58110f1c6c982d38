// Columns such as `updated_at`, which an undo neither compares nor restores in an update. Every
// edit changes them, so they would make every edited row a conflict.
import { CodedError } from '#base/errors.ts';
import { foldCase } from '#db/sql/names.ts';
import type { Conflict, Reversal } from './net-changes.ts';
import { positionsNamed, positionsOf, type Schema, type Table } from './schema.ts';

/** More than these are unlikely to be bookkeeping. */
const suggestedColumnsMax = 3;

export class KeptColumns {
  readonly #names: readonly string[];
  readonly #positions = new WeakMap<Table, readonly number[]>();

  /** @param names each `column` for all tables that have it, or `table.column` */
  constructor(names: readonly string[]) {
    this.#names = names;
  }

  positionsIn(table: Table): readonly number[] {
    let positions = this.#positions.get(table);
    positions ??= [...new Set(this.#names.flatMap((name) => positionsNamed(name, table)))];
    this.#positions.set(table, positions);
    return positions;
  }

  /**
   * @param changed the tables that the chosen entries have changed
   * @throws CodedError `not_found` for an unknown name, `safety_check` for a key
   */
  check(changed: readonly Table[], schema: Schema): void {
    for (const name of this.#names) {
      if (!schema.tables.values().some((table) => positionsNamed(name, table).length > 0)) {
        throw new CodedError('not_found', `no table has a column ${name} that can be kept`, {
          hint: 'Give --keep-columns the names of columns that are not generated, as COLUMN or TABLE.COLUMN.',
        });
      }
      const table = findKeyTable(name, changed, schema);
      if (table === undefined) continue;
      throw new CodedError(
        'safety_check',
        `${name} cannot be kept: it is part of a key or a foreign key of ${table.name}`,
        {
          hint: 'Remove it from --keep-columns. To keep it in another table only, write TABLE.COLUMN.',
        },
      );
    }
  }

  /** The same update, without its kept columns. An insert or a delete is returned as it is. */
  without(reversal: Reversal): Reversal {
    const { table, old, now } = reversal;
    if (old === undefined || now === undefined) return reversal;
    const kept = this.positionsIn(table).filter((at) => old[at] !== now[at]);
    if (kept.length === 0) return reversal;
    return {
      ...reversal,
      kept,
      old: old.map((value, at) => (kept.includes(at) ? (now[at] ?? value) : value)),
    };
  }

  /** For each kept column of these tables, the rows that keep the value of a chosen entry. */
  count(tables: readonly Table[], reversals: readonly Reversal[]) {
    return tables.flatMap((table) =>
      this.positionsIn(table).map((at) => ({
        table: table.name,
        column: table.columns[at] ?? '',
        rows: reversals.filter((one) => one.table.name === table.name && one.kept?.includes(at))
          .length,
      })),
    );
  }
}

/**
 * The few columns that most conflicts share, if keeping them would let an undo restore the other
 * columns of such a row. Otherwise none.
 */
export const suggestColumns = (
  conflicts: readonly Conflict[],
  changed: readonly Table[],
  schema: Schema,
): readonly string[] => {
  const byColumn = Map.groupBy(
    conflicts.flatMap(({ columns }) => columns?.contested ?? []),
    foldCase,
  );
  const shared = [...byColumn]
    .filter(([, all]) => all.length > conflicts.length / 2)
    .map(([name]) => name);
  const isShared = (name: string): boolean => shared.includes(foldCase(name));
  const helps = conflicts.some(
    ({ columns }) => columns?.contested.every(isShared) === true && !columns.undone.every(isShared),
  );
  const hasKey = shared.some((name) => findKeyTable(name, changed, schema) !== undefined);
  return helps && !hasKey && shared.length <= suggestedColumnsMax ? shared : [];
};

/** The first table in which the column identifies a row, or links it to another. */
const findKeyTable = (
  name: string,
  tables: readonly Table[],
  { foreignKeys }: Schema,
): Table | undefined =>
  tables.find((table) => {
    const keys = [
      ...table.identity,
      ...table.uniqueKeys.flat().map(({ at }) => at),
      ...foreignKeys
        .flatMap(({ child, parent }) => [child, parent])
        .filter((end) => end.table.name === table.name)
        .flatMap(positionsOf),
    ];
    return positionsNamed(name, table).some((at) => keys.includes(at));
  });
