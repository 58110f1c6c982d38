// The messages of /db/pipeline, which are those of libSQL's protocol, Hrana.
import type { SqlError, SqlValue } from '#db/sqlite/connection.ts';
import type { TransactionStatus } from '#http/hrana/stream.ts';
import type { ShellResult } from './results.ts';

type HranaValue =
  | { readonly type: 'null' }
  | { readonly type: 'integer' | 'text'; readonly value: string }
  | { readonly type: 'float'; readonly value: number }
  | { readonly type: 'blob'; readonly base64: string };

interface HranaResult {
  readonly cols: readonly { readonly name: string; readonly decltype: string | null }[];
  readonly rows: readonly (readonly HranaValue[])[];
  readonly affected_row_count: number;
}

interface BatchResult {
  readonly step_results: readonly (HranaResult | null)[];
  readonly step_errors: readonly (SqlError | null)[];
}

export interface PipelineResponse {
  /** Null if the stream is closed. */
  readonly baton: string | null;
  readonly transaction: TransactionStatus;
  readonly results: readonly (
    | { readonly type: 'ok'; readonly response: { readonly result: HranaResult | BatchResult } }
    | { readonly type: 'error'; readonly error: SqlError }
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
export const resultFrom = ({ results: [first] }: PipelineResponse): ShellResult => {
  if (first?.type === 'error') return { kind: 'failed', ...first.error };
  const result = first?.response.result;
  if (result === undefined || 'cols' in result) return convertResult(result);
  const error = result.step_errors.find((candidate) => candidate !== null);
  return error === undefined ? convertResult(result.step_results[1]) : { kind: 'failed', ...error };
};

const convertResult = (result: HranaResult | null | undefined): ShellResult => {
  if (!result?.cols.length) return { kind: 'done', changes: result?.affected_row_count ?? 0 };
  return {
    kind: 'rows',
    columns: result.cols.map(({ name }) => name),
    types: result.cols.map(({ decltype }) => decltype?.toLowerCase() ?? ''),
    rows: result.rows.map((row) => row.map(sqlValueOf)),
  };
};

const sqlValueOf = (value: HranaValue): SqlValue => {
  if (value.type === 'null') return null;
  if (value.type === 'blob') return Buffer.from(value.base64, 'base64');
  return value.type === 'integer' ? BigInt(value.value) : value.value;
};
