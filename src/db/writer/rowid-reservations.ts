// Chooses the rowids of concurrent transactions (protocol/reserved-rowids.ts), on the leader.
//
// If another row has taken a reserved number, the INSERT fails at the next replay, which is a
// conflict. So nothing here has to survive the process: forgetting only causes conflicts.
//
// AUTOINCREMENT promises more: a number stays taken when its row is gone. A reserved number that
// the table's sequence has reached is therefore taken, unless the sequence is known to have jumped
// over it, when a later reservation committed first. Only such numbers are remembered, so ordinary
// writes need not report anything.

import { quoteName } from '#db/sql/names.ts';
import type { Engine, EngineStatement } from '#db/sqlite/connection.ts';
import { type RowidTable, reservedRowidMax } from '#protocol/reserved-rowids.ts';

/** Numbers that one INSERT has used, and the table's sequence before it. */
export interface UsedRowids {
  readonly table: string;
  readonly first: bigint;
  readonly count: number;
  readonly sequence: bigint;
}

/** Reservations this far above the rows follow a huge rowid that is gone, and are not continued. */
const gapMax = 1_000_000n;
/** The numbers that are remembered as skipped, in all tables together. */
const skippedMax = 65_536;

const sequenceSql = `SELECT coalesce(max(CAST(seq AS INTEGER)), 0) FROM main.sqlite_sequence
  WHERE name = ? COLLATE NOCASE`;

const larger = (left: bigint, right: bigint): bigint => (left > right ? left : right);

const keyOf = (table: string, rowid: bigint): string => `${rowid} ${table}`;

export class RowidReservations {
  readonly #engine: Engine;
  readonly #statements = new Map<string, EngineStatement>();
  /** The last number that was reserved, by table. */
  readonly #last = new Map<string, bigint>();
  /** Numbers that a sequence has passed, and that no row has had. Oldest first. */
  readonly #skipped = new Set<string>();
  #schemaIndex = 0;

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** Call it before any other method. After a change of schema, a name may mean another table. */
  followSchema(schemaIndex: number): void {
    if (schemaIndex === this.#schemaIndex) return;
    this.#schemaIndex = schemaIndex;
    this.#statements.clear();
    this.#last.clear();
    this.#skipped.clear();
  }

  /** The first of `count` numbers above all rows and reservations. Undefined if none are left. */
  reserve(table: RowidTable, count: number): bigint | undefined {
    const largestSql = `SELECT max(${quoteName(table.column)}) FROM main.${quoteName(table.name)}`;
    const floor = larger(this.#integer(largestSql), this.sequenceOf(table));
    const last = this.#last.get(table.name) ?? 0n;
    const first = (last > floor && last - floor < gapMax ? last : floor) + 1n;
    if (first > reservedRowidMax) return undefined;
    this.#last.set(table.name, first + BigInt(count - 1));
    return first;
  }

  /** The largest number that AUTOINCREMENT has recorded; 0 for other tables. */
  sequenceOf({ name, isAutoincrement }: RowidTable): bigint {
    return isAutoincrement ? this.#integer(sequenceSql, name) : 0n;
  }

  /** Whether a row of a table with AUTOINCREMENT may have had one of these numbers. */
  areTaken({ table, first, count, sequence }: UsedRowids): boolean {
    for (let rowid = first; rowid < first + BigInt(count) && rowid <= sequence; rowid++)
      if (!this.#skipped.has(keyOf(table, rowid))) return true;
    return false;
  }

  /**
   * Call it when an INSERT into a table with AUTOINCREMENT has become part of an entry.
   *
   * @param isKept it is certain that the INSERT was not undone, and so has moved the sequence
   */
  noteUsed({ table, first, count, sequence }: UsedRowids, isKept: boolean): void {
    const skipped = this.#skipped;
    for (let row = 0; row < count; row++) skipped.delete(keyOf(table, first + BigInt(row)));
    if (!isKept) return;
    for (let rowid = larger(sequence, first - BigInt(skippedMax)) + 1n; rowid < first; rowid++)
      skipped.add(keyOf(table, rowid));
    if (skipped.size <= skippedMax) return;
    for (const oldest of skipped.values().take(skipped.size - skippedMax / 2))
      skipped.delete(oldest);
  }

  /** Call it when entries are rolled back. Their sequences return, and may give any number. */
  forgetSkipped(): void {
    this.#skipped.clear();
  }

  #integer(sql: string, ...anonymous: string[]): bigint {
    const statement = this.#statements.get(sql) ?? this.#engine.prepare(sql);
    this.#statements.set(sql, statement);
    const [[value] = []] = statement.all({ anonymous }, true);
    return typeof value === 'bigint' && value > 0n ? value : 0n;
  }
}
