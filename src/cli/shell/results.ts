// The result of a statement, and how it is read from a response of the `/db` routes.
import type { SqlValue } from '#db/sqlite/connection.ts';

export interface RowsResult {
  readonly kind: 'rows';
  readonly columns: readonly string[];
  /** Declared types in lower case. */
  readonly types: readonly string[];
  readonly rows: readonly (readonly SqlValue[])[];
}

export type ShellResult =
  | RowsResult
  /** `changes` is 0 for a statement that is not a write. */
  | { readonly kind: 'done'; readonly changes: number }
  /** `code` is Hrana's, if the statement ran on a stream. */
  | { readonly kind: 'failed'; readonly message: string; readonly code?: string };

interface JsonResult {
  readonly error?: string;
  readonly columns?: readonly string[];
  readonly types?: readonly string[];
  readonly values?: readonly (readonly SqlValue[])[];
  readonly rows_affected?: bigint;
  readonly results?: readonly JsonResult[];
}

/** Reads integers from their source text, because a number would round those beyond 2^53. */
const reviveIntegers = (_key: string, value: unknown, context?: { source?: string }): unknown => {
  const source = context?.source ?? '';
  return /^-?\d+$/.test(source) ? BigInt(source) : value;
};

/** Parses the response to one statement that was sent with `raw_values`. @throws SyntaxError */
export const parseResult = (text: string): ShellResult => {
  const response = JSON.parse(text, reviveIntegers) as JsonResult;
  const result = response.results?.[0] ?? response;
  const { error = response.error, columns, types = [], values = [] } = result;
  if (error !== undefined) return { kind: 'failed', message: error };
  if (columns === undefined) return { kind: 'done', changes: Number(result.rows_affected ?? 0) };
  const rows = values.map((row) => row.map((value, at) => storedValue(value, types[at] ?? '')));
  return { kind: 'rows', columns, types, rows };
};

/** In JSON, only the column's type tells 2.0 from 2, and a BLOB from text that is valid base64. */
const storedValue = (value: SqlValue, type: string): SqlValue => {
  if (typeof value === 'bigint' && type === 'real') return Number(value);
  if (typeof value !== 'string' || type !== 'blob') return value;
  const bytes = Buffer.from(value, 'base64');
  // A BLOB column can also hold text, and decoding silently skips what is not base64.
  return bytes.toString('base64') === value ? bytes : value;
};
