// Row change events in rqlite's format. They are kept as JSON text so that integers stay exact. The
// row images are separate, because not every consumer wants them.
import type { SqlValue } from '#db/sqlite/connection.ts';
import { jsonReal, jsonString } from '#db/sqlite/json-text.ts';
import { eventOverheadBytes } from './limits.ts';
import type { RowChange } from './row-changes.ts';
import { decodeRow, type TableShape } from './table-shapes.ts';

/** A changed row, or a gap. */
export interface ChangeEvent {
  /** The table; '' for a gap in all tables. */
  readonly table: string;
  /** Members of the object without braces: op, table, rowids where there are any. */
  readonly head: string;
  /** The JSON members `before` and `after`, each with a leading comma. */
  readonly images: string;
}

/** The size of an event, as counted against limits. */
export const eventBytes = ({ table, head, images }: ChangeEvent): number =>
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

/** Reports that rows of one table have gone or come without events, in the entry `index`. */
export const tableGapEvent = (index: number, table: string): ChangeEvent => ({
  table,
  head: `"op":"GAP","table":${jsonString(table)},"from":${index},"error":"table_replaced"`,
  images: '',
});

const formatValue = (value: SqlValue): string => {
  if (value === null) return 'null';
  if (typeof value === 'bigint') return String(value);
  if (typeof value === 'number') return jsonReal(value);
  if (typeof value === 'string') return jsonString(value);
  return `"${Buffer.from(value).toString('base64')}"`;
};

type Row = ReadonlyMap<string, SqlValue>;

const formatRow = (row: Row): string =>
  `{${[...row].map(([name, value]) => `${jsonString(name)}:${formatValue(value)}`).join(',')}}`;

/** Caches the last value found equal to a column's default. Both may be long and in every row. */
const equalsDefault = new WeakMap<object, SqlValue>();

/**
 * Compares a row across ALTER TABLE. A new column name is a rename if the old name at its position
 * is gone. Otherwise the column was added, and its old value is the default.
 */
const rowsDiffer = (before: Row, after: Row, { columns = [] }: TableShape): boolean => {
  const names = [...before.keys()];
  const stored = columns.filter(({ at }) => at !== undefined);
  return stored.some((column, at) => {
    const { name, defaultValue } = column;
    const nameAtPosition = names[at] ?? name;
    const storedValue = before.get(
      before.has(name) || after.has(nameAtPosition) ? name : nameAtPosition,
    );
    const [oldValue, newValue] = [
      storedValue === undefined ? defaultValue : storedValue,
      after.get(name) ?? null,
    ];
    if (newValue === defaultValue && equalsDefault.get(column) === oldValue) return false;
    if (oldValue !== newValue && formatValue(oldValue) !== formatValue(newValue)) return true;
    if (newValue === defaultValue) equalsDefault.set(column, oldValue);
    return false;
  });
};

/** The event of a changed row; undefined when only the table's definition changed. */
export const rowEvent = (
  { rowid, before, after }: RowChange,
  oldShape: TableShape,
  newShape: TableShape,
): ChangeEvent | undefined => {
  const oldRow = before === undefined ? undefined : decodeRow(oldShape, rowid, before);
  const newRow = after === undefined ? undefined : decodeRow(newShape, rowid, after);
  if (
    oldShape !== newShape &&
    oldRow !== undefined &&
    newRow !== undefined &&
    !rowsDiffer(oldRow, newRow, newShape)
  )
    return undefined;
  const op = oldRow === undefined ? 'INSERT' : newRow === undefined ? 'DELETE' : 'UPDATE';
  const parts = [`"op":"${op}","table":${jsonString(newShape.name)}`];
  if (rowid !== undefined && newRow !== undefined) parts.push(`"new_row_id":${rowid}`);
  if (rowid !== undefined && oldRow !== undefined) parts.push(`"old_row_id":${rowid}`);
  if (newShape.columns === undefined)
    parts.push('"error":"the columns of this table cannot be read"');
  const images: string[] = [];
  if (oldRow !== undefined && oldShape.columns !== undefined)
    images.push(`,"before":${formatRow(oldRow)}`);
  if (newRow !== undefined && newShape.columns !== undefined)
    images.push(`,"after":${formatRow(newRow)}`);
  return { table: newShape.name, head: parts.join(','), images: images.join('') };
};
