// The messages of /db/pipeline, which are those of libSQL's protocol, Hrana.
import { isUtf8 } from 'node:buffer';
import type { SqlValue } from '#db/sqlite/connection.ts';
import { encodeValue } from '#db/sqlite/results.ts';
import type { TransactionStatus } from '#http/hrana/stream.ts';
import { type Cell, NumberText, parseExactJson, type StatementResult } from './results.ts';

type HranaValue =
  | { readonly type: 'null' }
  | { readonly type: 'integer' | 'text'; readonly value: string }
  | { readonly type: 'float'; readonly value: number }
  | { readonly type: 'blob'; readonly base64: string };

interface HranaError {
  readonly code: string;
  readonly message: string;
}

interface HranaResult {
  readonly cols: readonly { readonly name: string; readonly decltype: string | null }[];
  readonly rows: readonly (readonly HranaValue[])[];
  readonly affected_row_count: number;
  readonly last_insert_rowid: string | null;
}

interface BatchResult {
  readonly step_results: readonly (HranaResult | null)[];
  readonly step_errors: readonly (HranaError | null)[];
}

export interface PipelineResponse {
  /** Null if the stream is closed. */
  readonly baton: string | null;
  readonly transaction: TransactionStatus;
  readonly results: readonly (
    | { readonly type: 'ok'; readonly response: { readonly result: HranaResult | BatchResult } }
    | { readonly type: 'error'; readonly error: HranaError }
  )[];
}

const statementOf = (sql: string, values: readonly string[]): object => ({
  sql,
  args: values.map((value) => ({ type: 'text', value })),
});

export const executeRequest = (sql: string, values: readonly string[] = []): object => ({
  type: 'execute',
  stmt: statementOf(sql, values),
});

/** The server runs a batch of this form as one write, without the permission `transaction`. */
export const atomicRequest = (sql: string, values: readonly string[]): object => {
  const succeeded = (step: number): object => ({ type: 'ok', step });
  const steps = [
    { stmt: { sql: 'BEGIN' } },
    { stmt: statementOf(sql, values), condition: succeeded(0) },
    { stmt: { sql: 'COMMIT' }, condition: succeeded(1) },
    { stmt: { sql: 'ROLLBACK' }, condition: { type: 'not', cond: succeeded(2) } },
  ];
  return { type: 'batch', batch: { steps } };
};

/** The result of the only request of a pipeline. */
export const resultFrom = (
  { results: [first] }: PipelineResponse,
  rawValues: boolean,
): StatementResult => {
  if (first === undefined) return { kind: 'nothing' };
  if (first.type === 'error') return { kind: 'failed', ...first.error };
  const { result } = first.response;
  if ('cols' in result) return convertResult(result, rawValues);
  const error = result.step_errors.find((candidate) => candidate !== null);
  if (error !== undefined) return { kind: 'failed', ...error };
  const [, written] = result.step_results;
  return written ? convertResult(written, rawValues) : { kind: 'nothing' };
};

const convertResult = (result: HranaResult, rawValues: boolean): StatementResult => {
  const { cols, rows, affected_row_count: changes, last_insert_rowid: rowid } = result;
  if (cols.length === 0) {
    if (changes === 0) return { kind: 'nothing' };
    return { kind: 'changed', rows: String(changes), lastInsertId: rowid ?? '0' };
  }
  const types = cols.map(({ decltype }) => decltype?.toLowerCase() ?? '');
  const convert = rawValues ? storedCell : apiCell;
  return {
    kind: 'rows',
    columns: cols.map(({ name }) => name),
    // Each cell is already in its final form.
    types: [],
    rows: rows.map((row) => row.map((value, at) => convert(sqlValueOf(value), types[at] ?? ''))),
  };
};

const sqlValueOf = (value: HranaValue): SqlValue => {
  if (value.type === 'null') return null;
  if (value.type === 'blob') return Buffer.from(value.base64, 'base64');
  return value.type === 'integer' ? BigInt(value.value) : value.value;
};

const apiCell = (value: SqlValue, type: string): Cell =>
  parseExactJson(encodeValue(value, type)) as Cell;

const textType = /text|json|char|clob/;

const storedCell = (value: SqlValue, type: string): Cell => {
  if (value === null || typeof value === 'string') return value;
  if (typeof value === 'bigint') return new NumberText(String(value));
  // As in sqlite3, a real does not look like an integer.
  if (typeof value === 'number')
    return new NumberText(encodeValue(value, '').replace(/^-?\d+$/, '$&.0'));
  const bytes = Buffer.from(value);
  return textType.test(type) && isUtf8(bytes) ? bytes.toString() : `x'${bytes.toString('hex')}'`;
};
