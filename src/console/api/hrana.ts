// Runs SQL through libSQL's protocol, because its values keep their storage class and all 64 bits.
import { markAsOwn } from '#console/sql/own-queries.ts';
import type { Query } from '#console/sql/table.ts';
import type { Value } from '#console/sql/values.ts';
import { request } from './session.ts';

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

type WireValue =
  | { readonly type: 'null' }
  | { readonly type: 'integer' | 'text'; readonly value: string }
  | { readonly type: 'float'; readonly value: number }
  | { readonly type: 'blob'; readonly base64: string };

type CursorEntry =
  | { readonly type?: undefined; readonly baton: string | null }
  | {
      readonly type: 'step_begin';
      readonly cols: readonly { name: string; decltype?: string | null }[];
    }
  | { readonly type: 'row'; readonly row: readonly WireValue[] }
  | { readonly type: 'step_end'; readonly affected_row_count: number }
  | { readonly type: 'step_error' | 'error'; readonly error: { readonly message: string } };

const valueFrom = (value: WireValue): Value => {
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

/** Like a connection to SQLite: a transaction or a pragma lasts until it is closed. */
export class ClientStream {
  #baton: string | null = null;

  /**
   * Runs one statement, with NULL for each of its `parameters`.
   *
   * @throws Error with SQLite's or the server's message
   */
  async run(sql: string, signal: AbortSignal | null = null, parameters = 0): Promise<Outcome> {
    const args = Array.from({ length: parameters }, () => ({ type: 'null' }));
    const body = JSON.stringify({
      baton: this.#baton,
      batch: { steps: [{ stmt: { sql, args } }] },
    });
    this.#baton = null;
    const response = await request('/v3/cursor', { method: 'POST', body, signal });
    let columns: readonly string[] = [];
    let types: readonly string[] = [];
    let bytes = 0;
    let changes: number | undefined;
    const rows: Value[][] = [];
    for await (const entries of entriesOf(response)) {
      for (const entry of entries) {
        switch (entry.type) {
          case undefined:
            this.#baton = entry.baton;
            break;
          case 'step_begin':
            columns = entry.cols.map(({ name }) => name);
            types = entry.cols.map(({ decltype }) => decltype ?? '');
            break;
          case 'row': {
            if (rows.length >= resultRowsMax || bytes >= resultBytesMax)
              return { columns, types, rows, changes: 0, isTruncated: true };
            const row = entry.row.map(valueFrom);
            for (const value of row) bytes += bytesOf(value);
            rows.push(row);
            break;
          }
          case 'step_end':
            changes = entry.affected_row_count;
            break;
          case 'step_error':
          case 'error':
            throw new Error(entry.error.message);
        }
      }
    }
    if (changes === undefined) throw new Error('The response ended early.');
    return { columns, types, rows, changes, isTruncated: false };
  }

  /** Resolves to whether an open transaction was rolled back. Never rejects. */
  async close(): Promise<boolean> {
    if (this.#baton === null) return false;
    const requests = [{ type: 'get_autocommit' }, { type: 'close' }];
    const body = JSON.stringify({ baton: this.#baton, requests });
    try {
      const { results } = await (await request('/v3/pipeline', { method: 'POST', body })).json();
      return results[0].response.is_autocommit === false;
    } catch {
      // The stream expires by itself.
      return false;
    }
  }
}

/** Runs one statement by itself. @throws Error */
export const runSql = async (
  sql: string,
  signal?: AbortSignal,
  parameters = 0,
): Promise<Outcome> => {
  const stream = new ClientStream();
  try {
    return await stream.run(sql, signal, parameters);
  } finally {
    void stream.close();
  }
};

/** Runs a SELECT that the user did not write. @throws Error */
export const runOwnQuery = (select: string, signal: AbortSignal): Promise<Outcome> =>
  runSql(markAsOwn(select), signal);

/** Runs the console's own queries until `signal` aborts. Each returns all rows, or throws. */
export const queryWith =
  (signal: AbortSignal): Query =>
  async (select) => {
    const { rows, isTruncated } = await runOwnQuery(select, signal);
    if (isTruncated) throw new Error('These rows are too large for the console. Add a filter.');
    return rows;
  };
