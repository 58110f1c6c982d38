// Rows of tables WITHOUT ROWID: their primary key says which row of before is which row of now. An
// UPDATE that gives a row another key is a removal and an addition, as one of the rowid is.
import type { SqlValue } from '#db/sqlite/connection.ts';
import { valuesOf } from './record.ts';
import type { RowChange } from './row-changes.ts';
import type { TableShape } from './table-shapes.ts';

/** Values by SQLite's order of kinds: NULL, numbers, texts, BLOBs. */
const rankOf = (value: SqlValue): number => {
  if (value === null) return 0;
  if (typeof value === 'bigint' || typeof value === 'number') return 1;
  return typeof value === 'string' ? 2 : 3;
};

const compare = (a: SqlValue, b: SqlValue): number => {
  const ranks = rankOf(a) - rankOf(b);
  if (ranks !== 0 || a === null || b === null) return ranks;
  if (a instanceof Uint8Array && b instanceof Uint8Array) return Buffer.compare(a, b);
  return a < b ? -1 : a > b ? 1 : 0;
};

interface Keyed {
  readonly key: readonly SqlValue[];
  before: Buffer | undefined;
  after: Buffer | undefined;
}

const byKey = (a: Keyed, b: Keyed): number => {
  for (const [at, value] of a.key.entries()) {
    const order = compare(value, b.key[at] ?? null);
    if (order !== 0) return order;
  }
  return 0;
};

/** A text for each key; values of two kinds never have the same. */
const nameOf = (key: readonly SqlValue[]): string =>
  JSON.stringify(
    key.map((value) =>
      value instanceof Uint8Array
        ? [Buffer.from(value).toString('base64')]
        : `${typeof value} ${value}`,
    ),
  );

/** The values that tell a row from all others; all of them where the columns are not known. */
const keyOf = ({ keyValues, columns }: TableShape, payload: Buffer): readonly SqlValue[] => {
  // Byte by byte: keys that are no UTF-8 differ as well.
  const values = valuesOf(payload, (bytes) => bytes.toString('latin1'));
  if (columns === undefined) return values;
  return values.slice(0, keyValues).map((value, at) => {
    const { real = false } = columns.find((column) => column.at === at) ?? {};
    return real && typeof value === 'bigint' ? Number(value) : value;
  });
};

/** Removed rows first, then the others, each by key; rows that only moved are left out. */
export const pairedByKey = (
  changes: Iterable<RowChange>,
  was: TableShape,
  is: TableShape,
): readonly RowChange[] => {
  const rows = new Map<string, Keyed>();
  const rowOf = (shape: TableShape, payload: Buffer): Keyed => {
    const key = keyOf(shape, payload);
    const name = nameOf(key);
    const row = rows.get(name) ?? { key, before: undefined, after: undefined };
    rows.set(name, row);
    return row;
  };
  for (const { before, after } of changes) {
    if (before !== undefined) rowOf(was, before).before = before;
    if (after !== undefined) rowOf(is, after).after = after;
  }
  const changed = [...rows.values()].filter(
    ({ before, after }) => before === undefined || after?.equals(before) !== true,
  );
  const isGone = ({ after }: Keyed): boolean => after === undefined;
  return [
    ...changed.filter(isGone).toSorted(byKey),
    ...changed.filter((row) => !isGone(row)).toSorted(byKey),
  ].map(({ before, after }) => ({ rowid: undefined, before, after }));
};
