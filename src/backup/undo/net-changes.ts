// Sums up what the chosen entries have done to each row, and finds the later writes of others that
// conflict with reversing it. Comparing values at the end would not be enough: another row may have
// taken a key, and have the same values.
import { isDeepStrictEqual } from 'node:util';
import type { Engine } from '#db/sqlite/connection.ts';
import type { ColumnSources } from './added-columns.ts';
import { keyText, parentKeyText } from './keys.ts';
import { cannotUndo } from './report.ts';
import type { ChangedRow, Row } from './row-finder.ts';
import { type ForeignKey, positionsOf, type Schema, type Table } from './schema.ts';

/** A row that an undo takes from `now` back to `old`. Undefined: the row does not exist. */
export interface Reversal {
  readonly table: Table;
  /** The first chosen entry that changed the row. */
  readonly index: number;
  readonly now: Row | undefined;
  readonly old: Row | undefined;
  /** The kept columns that still have the value of a chosen entry. `old` then has it too. */
  readonly kept?: readonly number[];
}

export interface Conflict {
  readonly reversal: Reversal;
  readonly reason: string;
  /** If two updates conflict: the columns that the undo would restore, and those of both. */
  readonly columns?: { readonly undone: readonly string[]; readonly contested: readonly string[] };
}

/** The changed rows are held in memory. */
const heldBytesMax = 1024 * 1024 * 1024;
const rowOverheadBytes = 200;
const valueOverheadBytes = 32;

/** The positions at which two versions of a row differ; all, if one does not exist. */
export const differences = (left: Row | undefined, right: Row | undefined): readonly number[] =>
  [...(left ?? right ?? []).keys()].filter((at) => left?.[at] !== right?.[at]);

/** See kept-columns.ts. */
interface KeptColumns {
  without(reversal: Reversal): Reversal;
}

export class NetChanges {
  /** By the name of the table, then by the identity of the row. No inner map is empty. */
  readonly #reversals = new Map<string, Map<string, Reversal>>();
  readonly #conflicts: Conflict[] = [];
  /** The last entry of others that gave a row these values of a key, by `keyText`. */
  readonly #keysTaken = new Map<string, number>();
  /** The last entry of others that may have given a row of this table another parent key. */
  readonly #parentsChanged = new Map<string, number>();
  /** The last entry of others whose rows are not known. */
  #uncomparedIndex: number | undefined;
  #heldBytes = 0;
  readonly #kept: KeptColumns;
  /** By name, even if none of their rows is left to reverse. */
  readonly #changedTables = new Set<string>();

  constructor(kept: KeptColumns) {
    this.#kept = kept;
  }

  /** The tables that the chosen entries have changed. */
  changedTables({ tables }: Schema): readonly Table[] {
    return [...tables.values()].filter(({ name }) => this.#changedTables.has(name));
  }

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
    if (rows.size > 0) this.#changedTables.add(table.name);
    for (const [identity, { before, after }] of rows) {
      this.#catchUp(table, identity, before);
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
    const hasGeneratedKey = keys.flat().includes(-1);
    // A row with another hidden rowid, or with 'a' for 'A', has another identity but the same key.
    if (this.#reversals.has(table.name) && table.uniqueKeys.length > 0) keys.push(table.primaryKey);
    for (const [identity, row] of rows) {
      this.#catchUp(table, identity, row.before);
      this.#addOtherRow(index, table, identity, row);
      for (const key of keys) {
        const taken = keyText(table, key, row.after);
        if (taken === undefined || taken === keyText(table, key, row.before)) continue;
        this.#keysTaken.set(taken, index);
        this.#parentsChanged.set(table.name, index);
      }
      if (hasGeneratedKey && row.after !== undefined) this.#parentsChanged.set(table.name, index);
    }
  }

  /** The rows of a table that are still to be reversed, by their identities. */
  reversalsIn({ name }: Table): ReadonlyMap<string, Reversal> {
    return this.#reversals.get(name) ?? new Map();
  }

  /**
   * Adds an entry that is to be kept, and that has added columns to a table. A row that exists
   * keeps its values in them, and one that will return gets the defaults.
   *
   * @param current the rows of `reversalsIn` as the entry has left them
   */
  addColumns(
    index: number,
    table: Table,
    { sources, defaults }: { readonly sources: ColumnSources; readonly defaults: () => Row },
    current: ReadonlyMap<string, Row>,
    schema: Schema,
  ): void {
    const rows = new Map<string, ChangedRow>();
    for (const [identity, reversal] of this.reversalsIn(table)) {
      const after = current.get(identity);
      const added = after ?? defaults();
      const widen = (row: Row | undefined): Row | undefined =>
        row && sources.map((source, at) => row[source] ?? added[at] ?? 'NULL');
      const now = widen(reversal.now);
      this.#set(table, identity, { ...reversal, table, now, old: widen(reversal.old) });
      if (!isDeepStrictEqual(now, after)) rows.set(identity, { before: now, after });
    }
    this.addOther(index, table, rows, schema);
  }

  /** Adds an entry that is to be kept, and whose rows are not known. */
  addUncompared(index: number): void {
    this.#uncomparedIndex = index;
  }

  /** Describes the foreign keys with a generated column whose parents may have been replaced. */
  findUncomparedKeys(reversals: readonly Reversal[], { foreignKeys }: Schema): readonly string[] {
    return foreignKeys.flatMap(({ child, parent }) => {
      const key = positionsOf(child);
      if (![...key, ...positionsOf(parent)].includes(-1)) return [];
      const changedIndex = this.#parentsChanged.get(parent.table.name) ?? 0;
      const mayGetOtherParent = ({ table, index, old, now }: Reversal): boolean =>
        table.name === child.table.name &&
        index < changedIndex &&
        old !== undefined &&
        key.some((at) => at < 0 || old[at] !== now?.[at]);
      if (!reversals.some(mayGetOtherParent)) return [];
      return `rows of ${child.table.name} may get another parent: entry ${changedIndex} has changed ${parent.table.name}, and generated keys cannot be compared`;
    });
  }

  /**
   * What can be reversed as far as the history shows, and what cannot. An update of only kept
   * columns is among the former, and changes nothing.
   */
  result(
    { foreignKeys }: Schema,
    engine: Engine,
  ): { reversals: Reversal[]; conflicts: Conflict[] } {
    const reversals: Reversal[] = [];
    const conflicts = [...this.#conflicts];
    for (const [name, rows] of this.#reversals) {
      const links = foreignKeys.filter(({ child }) => child.table.name === name);
      for (const reversal of rows.values()) {
        const reason = this.#findReusedKey(reversal, links, engine);
        if (reason === undefined) reversals.push(this.#kept.without(reversal));
        else conflicts.push({ reversal, reason });
      }
    }
    return { reversals: withoutConflicts(reversals, conflicts), conflicts };
  }

  /** A row that is not as it was last seen has changed in an entry that was not compared. */
  #catchUp(table: Table, identity: string, current: Row | undefined): void {
    if (this.#uncomparedIndex === undefined) return;
    const before = this.#reversals.get(table.name)?.get(identity)?.now;
    this.#addOtherRow(this.#uncomparedIndex, table, identity, { before, after: current });
  }

  #addOtherRow(index: number, table: Table, identity: string, row: ChangedRow): void {
    const reversal = this.#reversals.get(table.name)?.get(identity);
    if (reversal === undefined) return;
    const changed = differences(row.before, row.after);
    const undone = differences(this.#kept.without(reversal).old, reversal.now);
    const contested = undone.filter((at) => changed.includes(at));
    if (contested.length === 0) {
      const old = reversal.old?.map((value, at) =>
        changed.includes(at) ? (row.after?.[at] ?? value) : value,
      );
      // If only kept columns differ, the row may even be deleted.
      const isSettled =
        undone.length === 0 && (row.after === undefined || isDeepStrictEqual(old, row.after));
      this.#set(table, identity, isSettled ? undefined : { ...reversal, old, now: row.after });
      return;
    }
    const nameOf = (at: number): string => table.columns[at] ?? '';
    const columns = { undone: undone.map(nameOf), contested: contested.map(nameOf) };
    const action =
      row.after === undefined ? 'deleted it' : `changed ${columns.contested.join(', ')}`;
    const reason = `entry ${index} has ${row.before === undefined ? 'reused its key' : action}`;
    const areUpdates = ![reversal.old, row.before, row.after].includes(undefined);
    this.#conflicts.push({ reversal, reason, ...(areUpdates && { columns }) });
    // If a chosen entry changes the row again, that change can be reversed by itself.
    this.#set(table, identity, undefined);
  }

  /** A restored row must not become the child of another row that has its parent's key. */
  #findReusedKey(
    { table, index, old, now }: Reversal,
    links: readonly ForeignKey[],
    engine: Engine,
  ): string | undefined {
    const takenAt = (key = ''): number => this.#keysTaken.get(key) ?? 0;
    const ownIndex = now === undefined ? takenAt(keyText(table, table.primaryKey, old)) : 0;
    if (ownIndex > index) return `entry ${ownIndex} has reused its key`;
    for (const link of links) {
      const { parent } = link;
      if (!this.#parentsChanged.has(parent.table.name)) continue;
      const oldKey = parentKeyText(link, old, engine);
      if (takenAt(oldKey) > index && oldKey !== parentKeyText(link, now, engine))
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

const bytesOf = (reversal: Reversal | undefined): number => {
  if (reversal === undefined) return 0;
  const values = [...(reversal.old ?? []), ...(reversal.now ?? [])];
  return values.reduce((sum, { length }) => sum + length + valueOverheadBytes, rowOverheadBytes);
};
