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
