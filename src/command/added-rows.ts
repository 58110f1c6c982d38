// A bound on cost follows from the rows that tables have when a request is judged. The request
// itself may add more: forty times `INSERT INTO t SELECT * FROM t` are one turn each by that count.
import type { Allowed } from './verdict.ts';

/** Rows that a table may gain while a verdict on it still holds `awhile`. */
export const addedRowsMax = 1000;

/** Follows the statements of a request, or of a text. */
export class AddedRows {
  readonly #byTable = new Map<string, number>();

  /** The next statement; true when its bound is worth nothing behind those before. */
  run({ scans, fills, holds, steps, access }: Allowed): boolean {
    for (const table of scans) {
      const added = this.#byTable.get(table);
      if (added === undefined) continue;
      // To build an index takes about as long as it took to add the rows.
      const isLong = added > addedRowsMax && access !== 'schema';
      if (holds === 'once' || fills.length > 0 || isLong) return true;
    }
    for (const table of fills) {
      this.#byTable.set(table, (this.#byTable.get(table) ?? 0) + Math.max(1, steps));
    }
    return false;
  }
}
