// Turns the outcome of a call into the results or the error that `createClient` gives.

import type { IntMode, ResultSet, Row, Value } from './api.ts';
import type { Outcome } from './call.ts';
import { LibsqlBatchError, LibsqlError } from './errors.ts';
import type { EncodedValue, SqlError, StatementResult, StreamResponse } from './pipeline.ts';
import type { BatchRequests } from './requests.ts';

/** `exact` gives a number where that is exact, and otherwise a bigint. */
export type Integers = IntMode | 'exact';

const incomplete: SqlError = {
  code: 'OUTCOME_UNKNOWN',
  message: 'The response lacks a result, so it is not known what was applied',
};

const rolledBackInBatch: SqlError = {
  code: 'TRANSACTION_CLOSED',
  message: 'A ROLLBACK in the batch has ended its transaction',
};

/** The response to one request of a pipeline. @throws LibsqlError */
export const responseIn = (outcome: Outcome, position = 0): StreamResponse => {
  if (!('results' in outcome)) throw new LibsqlError(outcome);
  const { error, response } = outcome.results[position] ?? {};
  if (error !== undefined || response === undefined) throw new LibsqlError(error ?? incomplete);
  return response;
};

/** The result of a pipeline that begins with one statement. @throws LibsqlError; RangeError */
export const resultIn = (outcome: Outcome, intMode: Integers): ResultSet =>
  resultSetFrom(responseIn(outcome).result, intMode);

/**
 * The results of a batch.
 *
 * @param namesStatement whether the error of a statement is a LibsqlBatchError
 * @throws LibsqlError; RangeError
 */
export const resultsIn = (
  outcome: Outcome,
  { position, firstStep, count }: BatchRequests,
  intMode: Integers,
  namesStatement = true,
): ResultSet[] => {
  const { step_results: results = [], step_errors: errors = [] } =
    responseIn(outcome, position).result ?? {};
  // The errors of what follows COMMIT say nothing about the batch.
  for (const [step, error] of errors.slice(0, firstStep + count + 1).entries()) {
    if (error === null) continue;
    const index = step - firstStep;
    const isNamed = namesStatement && index >= 0 && index < count;
    throw isNamed ? new LibsqlBatchError(error, index) : new LibsqlError(error);
  }
  // Without an error, only the end of the transaction makes the server skip a statement.
  const skipped = results.indexOf(null, firstStep) - firstStep;
  if (skipped >= 0 && skipped < count) throw new LibsqlBatchError(rolledBackInBatch, skipped);
  return Array.from({ length: count }, (_, at) => resultSetFrom(results[firstStep + at], intMode));
};

const resultSetFrom = (
  result: Partial<StatementResult> | null | undefined,
  intMode: Integers,
): ResultSet => {
  const { cols, rows, affected_row_count: changes = 0, last_insert_rowid: rowid } = result ?? {};
  if (cols === undefined || rows === undefined) throw new LibsqlError(incomplete);
  const columns = cols.map(({ name }) => name ?? '');
  return new DecodedResult(
    columns,
    cols.map(({ decltype }) => decltype ?? ''),
    rowsFrom(rows, columns, intMode),
    changes,
    typeof rowid === 'string' ? BigInt(rowid) : undefined,
  );
};

class DecodedResult implements ResultSet {
  columns: string[];
  columnTypes: string[];
  rows: Row[];
  rowsAffected: number;
  lastInsertRowid: bigint | undefined;

  constructor(
    columns: string[],
    columnTypes: string[],
    rows: Row[],
    rowsAffected: number,
    lastInsertRowid: bigint | undefined,
  ) {
    this.columns = columns;
    this.columnTypes = columnTypes;
    this.rows = rows;
    this.rowsAffected = rowsAffected;
    this.lastInsertRowid = lastInsertRowid;
  }

  toJSON(): unknown {
    const { columns, columnTypes, rowsAffected } = this;
    const rows = this.rows.map((row) => Array.from(row, jsonOf));
    const lastInsertRowid = this.lastInsertRowid?.toString() ?? null;
    return { columns, columnTypes, rows, rowsAffected, lastInsertRowid };
  }
}

const jsonOf = (value: Value): unknown => {
  if (typeof value === 'bigint') return String(value);
  return typeof value === 'object' && value ? Buffer.from(value).toString('base64') : value;
};

/** The name under which a row has each column. Of two columns with one name, the first has it. */
const keysOf = (names: readonly string[]): readonly (string | undefined)[] => {
  const taken = new Set(['length']);
  return names.map((name, at) => {
    const key = taken.add(String(at)).has(name) ? undefined : name;
    taken.add(name);
    return key;
  });
};

/** As in `@libsql/client`, a row also has its length and its values by position, but hides them. */
const rowsFrom = (rows: StatementResult['rows'], names: readonly string[], intMode: Integers) => {
  const keys = keysOf(names);
  // A copy is faster than adding each key, and has a column called `__proto__` as its own.
  const blank = Object.fromEntries(
    keys.filter((key) => key !== undefined).map((key) => [key, null]),
  );
  return rows.map((values): Row => {
    const row: Record<string, Value> = { ...blank };
    for (let at = 0; at < values.length; at++) {
      const key = keys[at];
      const value = valueFrom(values[at] ?? null, intMode);
      if (key !== undefined) row[key] = value;
      Reflect.defineProperty(row, at, { value });
    }
    return Object.defineProperty(row, 'length', { value: values.length }) as Row;
  });
};

const valueFrom = (encoded: EncodedValue, intMode: Integers): Value => {
  if (typeof encoded === 'number' && Number.isInteger(encoded))
    return integerFrom(encoded, intMode);
  if (typeof encoded !== 'object' || encoded === null) return encoded;
  if (encoded.type === 'null') return null;
  // A small Buffer is a view of a pool, which holds other data too.
  if (encoded.type === 'blob') return new Uint8Array(Buffer.from(encoded.base64, 'base64')).buffer;
  return encoded.type === 'integer' ? integerFrom(encoded.value, intMode) : encoded.value;
};

const integerFrom = (integer: number | string, intMode: Integers): Value => {
  if (intMode === 'string') return String(integer);
  if (intMode === 'bigint') return BigInt(integer);
  const number = Number(integer);
  if (Number.isSafeInteger(number)) return number;
  if (intMode === 'exact') return BigInt(integer);
  const message = `The result has an integer that is too large for a number; set intMode to 'bigint'`;
  throw Object.assign(new RangeError(message), { code: 'INTEGER_TOO_LARGE' });
};
