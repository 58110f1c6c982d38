// Runs SQL through libSQL's protocol, because its values keep their storage class and all 64 bits.
import type { Value } from '#console/sql/values.ts';
import { request } from './session.ts';

export interface Rows {
  readonly columns: readonly string[];
  readonly rows: readonly (readonly Value[])[];
}

export interface Outcome extends Rows {
  readonly changes: number;
  /** There were more than `rowsMax` rows. */
  readonly isTruncated: boolean;
}

/** More would exhaust the memory of a tab, and the height that browsers allow an element. */
const rowsMax = 250_000;

type WireValue =
  | { readonly type: 'null' }
  | { readonly type: 'integer' | 'text'; readonly value: string }
  | { readonly type: 'float'; readonly value: number }
  | { readonly type: 'blob'; readonly base64: string };

type CursorEntry =
  | { readonly type?: undefined; readonly baton: string | null }
  | { readonly type: 'step_begin'; readonly cols: readonly { name: string }[] }
  | { readonly type: 'row'; readonly row: readonly WireValue[] }
  | { readonly type: 'step_end'; readonly affected_row_count: number }
  | { readonly type: 'step_error' | 'error'; readonly error: { readonly message: string } };

const valueFrom = (value: WireValue): Value => {
  if (value.type === 'null') return null;
  if (value.type === 'integer') return BigInt(value.value);
  if (value.type !== 'blob') return value.value;
  return Uint8Array.from(atob(value.base64), (byte) => byte.charCodeAt(0));
};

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
export class Stream {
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
    let changes: number | undefined;
    const rows: Value[][] = [];
    for await (const entries of entriesOf(response)) {
      for (const entry of entries) {
        if (entry.type === undefined) this.#baton = entry.baton;
        else if (entry.type === 'step_begin') columns = entry.cols.map(({ name }) => name);
        else if (entry.type === 'step_end') changes = entry.affected_row_count;
        else if (entry.type !== 'row') throw new Error(entry.error.message);
        else if (rows.length < rowsMax) rows.push(entry.row.map(valueFrom));
        else return { columns, rows, changes: 0, isTruncated: true };
      }
    }
    if (changes === undefined) throw new Error('The response ended early.');
    return { columns, rows, changes, isTruncated: false };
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
  const stream = new Stream();
  try {
    return await stream.run(sql, signal, parameters);
  } finally {
    void stream.close();
  }
};
