// Row change events in rqlite's format. They are kept as JSON text so that integers stay exact. The
// row images are separate, because not every consumer wants them.
import type { SqlValue } from '#db/sqlite/connection.ts';
import { jsonReal, jsonString } from '#db/sqlite/json-text.ts';
import { eventOverheadBytes } from './limits.ts';
import type { RowChange } from './row-changes.ts';
import { rowFrom, type TableShape } from './table-shapes.ts';

/** A changed row, or a gap. */
export interface ChangeEvent {
  /** The table; '' for a gap. */
  readonly table: string;
  /** Members of the object without braces: op, table, rowids where there are any. */
  readonly head: string;
  /** The JSON members `before` and `after`, each with a leading comma. */
  readonly images: string;
}

/** The size of an event, as counted against limits. */
export const bytesOf = ({ table, head, images }: ChangeEvent): number =>
  eventOverheadBytes +
  Buffer.byteLength(table) +
  Buffer.byteLength(head) +
  Buffer.byteLength(images);

/** Why changes are missing from the stream. */
export type GapReason =
  /** This node did not apply them: a snapshot, a loaded file, a restore; or capture was off. */
  | 'missed'
  /** One entry's changes exceeded the size limit. */
  | 'too_large'
  /** This node could not read or store them. */
  | 'failed';

/** Reports that changes are missing from entry `from` up to and including the event's own. */
export const gapEvent = (from: number, reason: GapReason): ChangeEvent => ({
  table: '',
  head: `"op":"GAP","from":${from},"error":${jsonString(reason)}`,
  images: '',
});

/** Checks the operation, because '' is a valid table name. */
export const isGap = ({ head }: ChangeEvent): boolean => head.startsWith('"op":"GAP"');

const valueText = (value: SqlValue): string => {
  if (value === null) return 'null';
  if (typeof value === 'bigint') return String(value);
  if (typeof value === 'number') return jsonReal(value);
  if (typeof value === 'string') return jsonString(value);
  return `"${Buffer.from(value).toString('base64')}"`;
};

type Row = ReadonlyMap<string, SqlValue>;

const rowText = (row: Row): string =>
  `{${[...row].map(([name, value]) => `${jsonString(name)}:${valueText(value)}`).join(',')}}`;

/** Caches the last value found equal to a column's default. Both may be long and in every row. */
const equalsDefault = new WeakMap<object, SqlValue>();

/**
 * Compares a row across ALTER TABLE. A new column name is a rename if the old name at its position
 * is gone. Otherwise the column was added, and its old value is the default.
 */
const differ = (before: Row, after: Row, { columns = [] }: TableShape): boolean => {
  const names = [...before.keys()];
  const stored = columns.filter(({ at }) => at !== undefined);
  return stored.some((column, at) => {
    const { name, fallback } = column;
    const inPlace = names[at] ?? name;
    const was = before.get(before.has(name) || after.has(inPlace) ? name : inPlace);
    const [old, now] = [was === undefined ? fallback : was, after.get(name) ?? null];
    if (now === fallback && equalsDefault.get(column) === old) return false;
    if (old !== now && valueText(old) !== valueText(now)) return true;
    if (now === fallback) equalsDefault.set(column, old);
    return false;
  });
};

/** The event of a changed row; undefined when only the table's definition changed. */
export const rowEvent = (
  { rowid, before, after }: RowChange,
  was: TableShape,
  is: TableShape,
): ChangeEvent | undefined => {
  const old = before === undefined ? undefined : rowFrom(was, rowid, before);
  const now = after === undefined ? undefined : rowFrom(is, rowid, after);
  if (was !== is && old !== undefined && now !== undefined && !differ(old, now, is))
    return undefined;
  const op = old === undefined ? 'INSERT' : now === undefined ? 'DELETE' : 'UPDATE';
  const parts = [`"op":"${op}","table":${jsonString(is.name)}`];
  if (rowid !== undefined && now !== undefined) parts.push(`"new_row_id":${rowid}`);
  if (rowid !== undefined && old !== undefined) parts.push(`"old_row_id":${rowid}`);
  if (is.columns === undefined) parts.push('"error":"the columns of this table cannot be read"');
  const images: string[] = [];
  if (old !== undefined && was.columns !== undefined) images.push(`,"before":${rowText(old)}`);
  if (now !== undefined && is.columns !== undefined) images.push(`,"after":${rowText(now)}`);
  return { table: is.name, head: parts.join(','), images: images.join('') };
};
