// Sums up what the chosen entries have done to each row, and finds the later writes of others that
// conflict with reversing it. Comparing values at the end would not be enough: another row may have
// taken a key, and have the same values.
import { isDeepStrictEqual } from 'node:util';
import { cannotUndo } from './report.ts';
import { type ChangedRow, type Row, valuesAt } from './row-finder.ts';
import { type ForeignKey, positionsOf, type Schema, type Table } from './schema.ts';

/** A row that an undo takes from `now` back to `old`. Undefined: the row does not exist. */
export interface Reversal {
  readonly table: Table;
  /** The first chosen entry that changed the row. */
  readonly index: number;
  readonly now: Row | undefined;
  readonly old: Row | undefined;
}

export interface Conflict {
  readonly reversal: Reversal;
  readonly reason: string;
}

/** The changed rows are held in memory. */
const heldBytesMax = 1024 * 1024 * 1024;
const rowOverheadBytes = 200;
const valueOverheadBytes = 32;

/** The positions at which two versions of a row differ; all, if one does not exist. */
export const differences = (left: Row | undefined, right: Row | undefined): readonly number[] =>
  [...(left ?? right ?? []).keys()].filter((at) => left?.[at] !== right?.[at]);

export class NetChanges {
  /** By the name of the table, then by the identity of the row. No inner map is empty. */
  readonly #reversals = new Map<string, Map<string, Reversal>>();
  readonly #conflicts: Conflict[] = [];
  /** The last entry of others that gave a row these values of a key, by `keyText`. */
  readonly #keysTaken = new Map<string, number>();
  #heldBytes = 0;

  /** The first chosen entry whose changes to this table are still to be reversed. */
  firstIndexIn(table: string): number | undefined {
    return this.#reversals.get(table)?.values().next().value?.index;
  }

  /** The tables in which the writes of others can conflict. */
  watchedTables({ tables, foreignKeys }: Schema): ReadonlySet<Table> {
    const isChanged = ({ name }: Table): boolean => this.#reversals.has(name);
    const links = foreignKeys.filter(({ child }) => isChanged(child.table));
    return new Set([
      ...tables.values().filter(isChanged),
      ...links.map(({ parent }) => parent.table),
    ]);
  }

  /** Adds the rows of an entry that is to be undone. @throws CodedError `safety_check` */
  addChosen(index: number, table: Table, rows: ReadonlyMap<string, ChangedRow>): void {
    for (const [identity, { before, after }] of rows) {
      const earlier = this.#reversals.get(table.name)?.get(identity);
      const reversal = { table, index, old: before, ...earlier, now: after };
      this.#set(table, identity, isDeepStrictEqual(reversal.old, after) ? undefined : reversal);
    }
    if (this.#heldBytes > heldBytesMax)
      throw cannotUndo(index, 'the changed rows exceed 1 GiB with it; choose fewer entries');
  }

  /** Adds the rows of an entry that is to be kept. */
  addOther(
    index: number,
    table: Table,
    rows: ReadonlyMap<string, ChangedRow>,
    { foreignKeys }: Schema,
  ): void {
    const keys = foreignKeys
      .filter(
        ({ child, parent }) => parent.table === table && this.#reversals.has(child.table.name),
      )
      .map(({ parent }) => positionsOf(parent));
    // A row with another hidden rowid has another identity, even if its primary key is the same.
    if (table.hasHiddenRowid) keys.push(table.primaryKey);
    for (const [identity, row] of rows) {
      this.#addOtherRow(index, table, identity, row);
      for (const key of keys) {
        const taken = keyText(table, key, row.after);
        if (taken !== undefined && taken !== keyText(table, key, row.before))
          this.#keysTaken.set(taken, index);
      }
    }
  }

  /** What can be reversed as far as the history shows, and what cannot. */
  result({ foreignKeys }: Schema): { reversals: Reversal[]; conflicts: Conflict[] } {
    const reversals: Reversal[] = [];
    const conflicts = [...this.#conflicts];
    for (const [name, rows] of this.#reversals) {
      const links = foreignKeys.filter(({ child }) => child.table.name === name);
      for (const reversal of rows.values()) {
        const reason = this.#findReusedKey(reversal, links);
        if (reason === undefined) reversals.push(reversal);
        else conflicts.push({ reversal, reason });
      }
    }
    return { reversals: withoutConflicts(reversals, conflicts), conflicts };
  }

  #addOtherRow(index: number, table: Table, identity: string, row: ChangedRow): void {
    const reversal = this.#reversals.get(table.name)?.get(identity);
    if (reversal === undefined) return;
    const changed = differences(row.before, row.after);
    const contested = differences(reversal.old, reversal.now).filter((at) => changed.includes(at));
    if (contested.length === 0) {
      const old = reversal.old?.map((value, at) =>
        changed.includes(at) ? (row.after?.[at] ?? value) : value,
      );
      this.#set(table, identity, { ...reversal, old, now: row.after });
      return;
    }
    const names = contested.map((at) => table.columns[at]).join(', ');
    const action = row.after === undefined ? 'deleted it' : `changed ${names}`;
    const reason = `entry ${index} has ${row.before === undefined ? 'reused its key' : action}`;
    this.#conflicts.push({ reversal, reason });
    // If a chosen entry changes the row again, that change can be reversed by itself.
    this.#set(table, identity, undefined);
  }

  /** A restored row must not become the child of a stranger that has its parent's key. */
  #findReusedKey(
    { table, index, old, now }: Reversal,
    links: readonly ForeignKey[],
  ): string | undefined {
    const takenAt = (key = ''): number => this.#keysTaken.get(key) ?? 0;
    const ownIndex = now === undefined ? takenAt(keyText(table, table.primaryKey, old)) : 0;
    if (ownIndex > index) return `entry ${ownIndex} has reused its key`;
    for (const { child, parent } of links) {
      const [oldKey, currentKey] = [old, now].map((row) =>
        keyText(parent.table, positionsOf(parent), row, positionsOf(child)),
      );
      if (oldKey !== currentKey && takenAt(oldKey) > index)
        return `entry ${takenAt(oldKey)} has reused the key of its parent in ${parent.table.name}`;
    }
    return undefined;
  }

  #set({ name }: Table, identity: string, reversal: Reversal | undefined): void {
    const rows = this.#reversals.get(name) ?? new Map<string, Reversal>();
    this.#heldBytes += bytesOf(reversal) - bytesOf(rows.get(identity));
    if (reversal === undefined) rows.delete(identity);
    else rows.set(identity, reversal);
    if (rows.size === 0) this.#reversals.delete(name);
    else this.#reversals.set(name, rows);
  }
}

/**
 * Leaves out the rows that conflict. REPLACE gives a row another hidden rowid, so the row has two
 * reversals. One alone would delete the row, or bring it back after others have deleted it.
 */
export const withoutConflicts = (
  reversals: readonly Reversal[],
  conflicts: readonly Conflict[],
): Reversal[] => {
  const leftOut = new Set(conflicts.map(({ reversal }) => reversal));
  const keyOf = ({ table, old, now }: Reversal): string | undefined =>
    table.hasHiddenRowid ? keyText(table, table.primaryKey, old ?? now) : undefined;
  const leftOutByKey = Map.groupBy(leftOut, keyOf);
  leftOutByKey.delete(undefined);
  return reversals.filter((reversal) => {
    const sameKey = leftOutByKey.get(keyOf(reversal)) ?? [];
    const isHalf = sameKey.some((other) => replaces(other, reversal) || replaces(reversal, other));
    return !leftOut.has(reversal) && !isHalf;
  });
};

const replaces = (inserted: Reversal, deleted: Reversal): boolean =>
  inserted.old === undefined && deleted.now === undefined && deleted.index <= inserted.index;

/**
 * Names a value of a table's key. Undefined if the row has none.
 *
 * @param positions where the row has the value, if it is the row of a child table
 */
const keyText = (
  table: Table,
  key: readonly number[],
  row: Row | undefined,
  positions = key,
): string | undefined => {
  if (row === undefined || key.length === 0) return undefined;
  if (positions.some((at) => (row[at] ?? 'NULL') === 'NULL')) return undefined;
  return JSON.stringify([table.name, key, valuesAt(row, positions)]);
};

const bytesOf = (reversal: Reversal | undefined): number => {
  if (reversal === undefined) return 0;
  const values = [...(reversal.old ?? []), ...(reversal.now ?? [])];
  return values.reduce((sum, { length }) => sum + length + valueOverheadBytes, rowOverheadBytes);
};
