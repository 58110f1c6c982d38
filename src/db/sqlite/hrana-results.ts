// Results in the JSON of libSQL's protocol, Hrana (`renderBits.hrana`). Every value keeps its
// storage class. Each result ends with a newline, which JSON text has nowhere else, so that the API
// server can separate results without parsing them.
import type { SqlValue } from './connection.ts';

/** Integers must have been read as bigint. */
export const hranaValue = (value: SqlValue): string => {
  if (value === null) return '{"type":"null"}';
  if (typeof value === 'bigint') return `{"type":"integer","value":"${value}"}`;
  if (typeof value === 'string') return `{"type":"text","value":${JSON.stringify(value)}}`;
  if (typeof value === 'number') {
    // Infinity as SQLite's JSON functions write it.
    const text = Number.isFinite(value) ? String(value) : `${9 * Math.sign(value)}.0e+999`;
    return `{"type":"float","value":${Object.is(value, -0) ? '-0.0' : text}}`;
  }
  // The Go client rejects padding.
  const base64 = Buffer.from(value.buffer, value.byteOffset, value.length).toString('base64');
  return `{"type":"blob","base64":"${base64.slice(0, Math.ceil((value.length * 4) / 3))}"}`;
};

/**
 * Undefined if JSON has no exact form for the value. A whole number stands for an integer, so a
 * whole real has none. Nor have infinity, a BLOB, and an integer that a double would round.
 */
const plainValueOf = (value: SqlValue): null | string | number | undefined => {
  if (value === null || typeof value === 'string') return value;
  if (typeof value === 'number')
    return Number.isFinite(value) && !Number.isInteger(value) ? value : undefined;
  const integer = typeof value === 'bigint' ? Number(value) : undefined;
  return Number.isSafeInteger(integer) ? integer : undefined;
};

/** A row for `plain_values`, in which only the values that need it have libSQL's form. */
export const plainRow = (row: readonly SqlValue[]): string => {
  const values = row.map(plainValueOf);
  // One call for the row takes a fraction of the time of one for each value.
  if (!values.includes(undefined)) return JSON.stringify(values);
  return `[${row.map((value, at) => JSON.stringify(values[at]) ?? hranaValue(value)).join()}]`;
};

/** A StmtResult up to its first row. `columns` is a JSON array. */
export const hranaHead = (columns: string): string => `{"cols":${columns},"rows":[`;

/** A StmtResult after its last row. */
export const hranaTail = (rowsAffected = 0, lastInsertId = 0n): string => {
  const rowid = lastInsertId === 0n ? 'null' : `"${lastInsertId}"`;
  return `],"affected_row_count":${rowsAffected},"last_insert_rowid":${rowid}}\n`;
};

/**
 * An Error whose `code` is SQLite's primary result code, or `RESPONSE_TOO_LARGE`. If SQLite has a
 * more specific one, that is its `extended_code`.
 */
export const hranaError = (message: string, fullCode: string): string => {
  const [, code = 'SQLITE_ERROR', suffix] =
    /^(SQLITE_[A-Z]+|RESPONSE_TOO_LARGE)(_\w+)?/.exec(fullCode) ?? [];
  return `${JSON.stringify({ message, code, extended_code: suffix && code + suffix })}\n`;
};
