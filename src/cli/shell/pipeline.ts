// The messages of /db/repeatable, which are those of libSQL's protocol, Hrana.
import type { SqlError, SqlValue } from '#db/sqlite/connection.ts';
import type { TransactionStatus } from '#http/hrana/stream.ts';
import type { BoundValue } from './connection.ts';
import type { ShellResult } from './results.ts';

type HranaValue =
  | { readonly type: 'null' }
  | { readonly type: 'integer' | 'text'; readonly value: string }
  | { readonly type: 'float'; readonly value: number }
  | { readonly type: 'blob'; readonly base64: string };

/** See `plain_values` in docs/reference/libsql.md. */
type ResultValue = HranaValue | null | string | number;

interface HranaResult {
  readonly cols: readonly { readonly name: string; readonly decltype: string | null }[];
  readonly rows: readonly (readonly ResultValue[])[];
  readonly affected_row_count: number;
}

interface BatchResult {
  readonly step_results: readonly (HranaResult | null)[];
  readonly step_errors: readonly (SqlError | null)[];
}

export interface PipelineResponse {
  /** The token with which the next request continues the stream. Null if the stream is closed. */
  readonly baton: string | null;
  /** Absent after a COMMIT that was looked up. */
  readonly transaction?: TransactionStatus;
  /** The pragmas and counters outside a transaction, or after it. If absent, the last ones hold. */
  readonly state?: string;
  readonly results: readonly (
    | { readonly type: 'ok'; readonly response: { readonly result: HranaResult | BatchResult } }
    | { readonly type: 'error'; readonly error: SqlError }
  )[];
}

const hranaValueOf = (value: BoundValue): HranaValue => {
  if (value === null) return { type: 'null' };
  if (typeof value === 'string') return { type: 'text', value };
  if (typeof value === 'number') return { type: 'float', value };
  return { type: 'blob', base64: value.toBase64() };
};

const statementOf = (sql: string, values: readonly BoundValue[]): object => ({
  sql,
  args: values.map(hranaValueOf),
});

/** A request that runs one statement. `values` are bound to its `?` parameters. */
export const executeRequest = (sql: string, values: readonly BoundValue[] = []): object => ({
  type: 'execute',
  stmt: statementOf(sql, values),
});

/** The positions of the steps of an `atomicRequest`. */
const atomicStep = { begin: 0, statement: 1, commit: 2 };

/**
 * Like `executeRequest`, in a transaction of its own. The server recognizes this form and runs it
 * as one write. Separate requests for BEGIN and COMMIT would need the permission `transaction`.
 */
export const atomicRequest = (sql: string, values: readonly BoundValue[]): object => {
  const succeeded = (step: number): object => ({ type: 'ok', step });
  const steps = [
    { stmt: { sql: 'BEGIN' } },
    { stmt: statementOf(sql, values), condition: succeeded(atomicStep.begin) },
    { stmt: { sql: 'COMMIT' }, condition: succeeded(atomicStep.statement) },
    { stmt: { sql: 'ROLLBACK' }, condition: { type: 'not', cond: succeeded(atomicStep.commit) } },
  ];
  return { type: 'batch', batch: { steps } };
};

/** The result of the only request of a pipeline. */
export const resultFrom = ({ results: [first] }: PipelineResponse): ShellResult => {
  if (first?.type === 'error') return { kind: 'failed', ...first.error };
  const result = first?.response.result;
  if (result === undefined || 'cols' in result) return convertResult(result);
  const error = result.step_errors.find((candidate) => candidate !== null);
  if (error !== undefined) return { kind: 'failed', ...error };
  return convertResult(result.step_results[atomicStep.statement]);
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

const sqlValueOf = (value: ResultValue): SqlValue => {
  if (typeof value === 'number' && Number.isInteger(value)) return BigInt(value);
  if (typeof value !== 'object' || value === null) return value;
  if (value.type === 'null') return null;
  if (value.type === 'blob') return Buffer.from(value.base64, 'base64');
  return value.type === 'integer' ? BigInt(value.value) : value.value;
};
