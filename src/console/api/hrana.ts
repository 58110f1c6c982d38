// Reads through libSQL's protocol, because its values keep their storage class and all 64 bits.
// A cursor delivers rows as they come, so that a result can be cut off. stream.ts runs writes.
import { markAsOwn } from '#console/sql/own-queries.ts';
import type { Query } from '#console/sql/table.ts';
import type { Value } from '#console/sql/values.ts';
import { ApiError, request } from './session.ts';

export interface Rows {
  readonly columns: readonly string[];
  readonly rows: readonly (readonly Value[])[];
}

export interface Outcome extends Rows {
  /** The declared type of each column, or empty. */
  readonly types: readonly string[];
  readonly changes: number;
  /** The result exceeded `resultRowsMax` or `resultBytesMax`. */
  readonly isTruncated: boolean;
}

/** More would exhaust the memory of a tab, and the height that browsers allow an element. */
export const resultRowsMax = 250_000;
export const resultBytesMax = 128 * 1024 * 1024;

export type WireValue =
  | { readonly type: 'null' }
  | { readonly type: 'integer' | 'text'; readonly value: string }
  | { readonly type: 'float'; readonly value: number }
  | { readonly type: 'blob'; readonly base64: string };

export type WireColumns = readonly { readonly name: string; readonly decltype?: string | null }[];

export interface WireError {
  readonly message: string;
  readonly code: string;
}

type CursorEntry =
  | { readonly type?: undefined }
  | { readonly type: 'step_begin'; readonly cols: WireColumns }
  | { readonly type: 'row'; readonly row: readonly WireValue[] }
  | { readonly type: 'step_end'; readonly affected_row_count: number }
  | { readonly type: 'step_error' | 'error'; readonly error: WireError };

export const columnsFrom = (cols: WireColumns): Pick<Outcome, 'columns' | 'types'> => ({
  columns: cols.map(({ name }) => name),
  types: cols.map(({ decltype }) => decltype ?? ''),
});

export const valueFromWire = (value: WireValue): Value => {
  if (value.type === 'null') return null;
  if (value.type === 'integer') return BigInt(value.value);
  if (value.type !== 'blob') return value.value;
  return Uint8Array.from(atob(value.base64), (byte) => byte.charCodeAt(0));
};

/** An estimate, which counts a character as one byte. */
const bytesOf = (value: Value): number =>
  typeof value === 'string' || value instanceof Uint8Array ? value.length : 8;

async function* entriesOf({ body }: Response): AsyncGenerator<readonly CursorEntry[]> {
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  try {
    for (let chunk = await reader?.read(); chunk?.done === false; chunk = await reader?.read()) {
      const lines = chunk.value.split('\n');
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? '';
      yield lines.map((line) => JSON.parse(line));
    }
  } finally {
    await reader?.cancel();
  }
}

interface ReadOptions {
  /** How many the statement has. Each is NULL. */
  readonly parameters?: number;
  /** The pragmas and counters of a script. See stream.ts. */
  readonly state?: string;
}

/**
 * Runs one statement that only reads, outside a transaction.
 *
 * @throws Error with SQLite's or the server's message
 */
export const runRead = async (
  sql: string,
  signal: AbortSignal,
  { parameters = 0, state }: ReadOptions = {},
): Promise<Outcome> => {
  const args = Array.from({ length: parameters }, () => ({ type: 'null' }));
  const body = JSON.stringify({
    baton: state ?? null,
    batch: { steps: [{ stmt: { sql, args } }] },
  });
  const response = await request('/v3/cursor', { method: 'POST', body, signal });
  let heading = columnsFrom([]);
  let bytes = 0;
  let isComplete = false;
  const rows: Value[][] = [];
  for await (const entries of entriesOf(response)) {
    for (const entry of entries) {
      switch (entry.type) {
        case undefined:
          break;
        case 'step_begin':
          heading = columnsFrom(entry.cols);
          break;
        case 'row': {
          if (rows.length >= resultRowsMax || bytes >= resultBytesMax)
            return { ...heading, rows, changes: 0, isTruncated: true };
          const row = entry.row.map(valueFromWire);
          for (const value of row) bytes += bytesOf(value);
          rows.push(row);
          break;
        }
        case 'step_end':
          isComplete = true;
          break;
        case 'step_error':
        case 'error':
          throw new ApiError(response.status, entry.error.message, { code: entry.error.code });
      }
    }
  }
  if (!isComplete) throw new Error('The response ended early.');
  return { ...heading, rows, changes: 0, isTruncated: false };
};

/** Runs a SELECT that the user did not write. @throws Error */
export const runOwnQuery = (select: string, signal: AbortSignal): Promise<Outcome> =>
  runRead(markAsOwn(select), signal);

/** Runs the console's own queries until `signal` aborts. Each returns all rows, or throws. */
export const queryWith =
  (signal: AbortSignal): Query =>
  async (select) => {
    const { rows, isTruncated } = await runOwnQuery(select, signal);
    if (isTruncated) throw new Error('These rows are too large for the console. Add a filter.');
    return rows;
  };
