// Writes the calls of `createClient` as the JSON of libSQL's protocol.

import { isAnyArrayBuffer, isDate } from 'node:util/types';
import type { BatchStatement, InArgs, TransactionMode } from './api.ts';

/** A statement whose arguments are encoded, so that the caller may go on to change them. */
export interface Statement {
  readonly sql: string;
  /** Members of the protocol's Stmt, each with a leading comma. */
  readonly args: string;
}

/** The requests for a batch, and where their results will be. */
export interface BatchRequests {
  readonly json: string;
  /** The index of the batch among the requests. */
  readonly position: number;
  /** The index of the caller's first statement among the steps. */
  readonly firstStep: number;
  readonly count: number;
}

/** What surrounds the statements of a batch. */
export interface Frame {
  /** From `beginOf`. Without it, the batch continues a transaction. */
  readonly begin?: string | undefined;
  readonly commits?: boolean;
  readonly disablesForeignKeys?: boolean;
}

/** A text that a batch repeats is sent once, within these bounds on what a stream stores. */
const [storedTextsMax, storedLengthMax] = [30, 5000];

const invalid = (Kind: ErrorConstructor, message: string): Error =>
  Object.assign(new Kind(message), { code: 'ARGS_INVALID' });

const begins: ReadonlyMap<TransactionMode, string> = new Map([
  ['write', 'BEGIN IMMEDIATE'],
  ['read', 'BEGIN TRANSACTION READONLY'],
  ['deferred', 'BEGIN DEFERRED'],
  ['concurrent', 'BEGIN CONCURRENT'],
]);

/** @throws RangeError with the code `ARGS_INVALID` */
export const beginOf = (mode: TransactionMode): string => {
  const begin = begins.get(mode);
  if (begin !== undefined) return begin;
  const modes = '"write", "read", "deferred" or "concurrent"';
  throw invalid(RangeError, `The mode of a transaction must be ${modes}`);
};

/** @throws TypeError or RangeError with the code `ARGS_INVALID` */
export const statementFrom = (given: BatchStatement, separateArgs?: InArgs): Statement => {
  if (typeof given !== 'object' || given === null)
    return { sql: sqlFrom(given), args: argsJson(separateArgs) };
  if ('sql' in given) return { sql: sqlFrom(given.sql), args: argsJson(given.args) };
  return { sql: sqlFrom(given[0]), args: argsJson(given[1]) };
};

const sqlFrom = (sql: unknown): string => {
  if (typeof sql === 'string') return sql;
  throw invalid(TypeError, 'SQL must be a string');
};

const argsJson = (args: InArgs | undefined): string => {
  if (args === undefined || args === null) return '';
  // Unlike `map`, `from` visits the holes of an array.
  if (Array.isArray(args)) return `,"args":[${Array.from(args, valueJson).join()}]`;
  if (typeof args !== 'object') throw invalid(TypeError, 'Arguments must be an array or an object');
  const named = Object.entries(args).map(
    ([name, value]) => `{"name":${JSON.stringify(name)},"value":${valueJson(value)}}`,
  );
  return `,"named_args":[${named.join()}]`;
};

const valueJson = (value: unknown): string => {
  if (value === null) return '{"type":"null"}';
  if (typeof value === 'string') return `{"type":"text","value":${JSON.stringify(value)}}`;
  if (typeof value === 'number') return floatJson(value);
  if (typeof value === 'bigint' || typeof value === 'boolean') return integerJson(BigInt(value));
  // `instanceof` would miss the objects of another realm, as under Jest.
  if (isDate(value)) return floatJson(value.getTime());
  if (isAnyArrayBuffer(value)) return blobJson(Buffer.from(value));
  if (ArrayBuffer.isView(value))
    return blobJson(Buffer.from(value.buffer, value.byteOffset, value.byteLength));
  throw invalid(TypeError, `A value of type ${typeof value} cannot be passed as an argument`);
};

const floatJson = (value: number): string => {
  if (!Number.isFinite(value)) throw invalid(RangeError, 'A number as an argument must be finite');
  return `{"type":"float","value":${Object.is(value, -0) ? '-0.0' : value}}`;
};

const integerJson = (value: bigint): string => {
  if (BigInt.asIntN(64, value) === value) return `{"type":"integer","value":"${value}"}`;
  throw invalid(RangeError, 'A bigint as an argument must fit into 64 bits');
};

const blobJson = (bytes: Buffer): string =>
  `{"type":"blob","base64":"${bytes.toString('base64')}"}`;

export const executeRequest = ({ sql, args }: Statement): string =>
  `{"type":"execute","stmt":{"sql":${JSON.stringify(sql)}${args}}}`;

/** @throws TypeError with the code `ARGS_INVALID` */
export const scriptRequest = (script: string): string =>
  `{"type":"sequence","sql":${JSON.stringify(sqlFrom(script))}}`;

const inTransaction = '{"type":"not","cond":{"type":"is_autocommit"}}';

/** Each step runs only if the one before has succeeded. The server knows this form as a whole. */
export const batchRequests = (
  statements: readonly Statement[],
  { begin, commits = false, disablesForeignKeys = false }: Frame,
): BatchRequests => {
  const ids = idsOfRepeatedTexts(statements);
  const steps: string[] = [];
  const success = (): string => `{"type":"ok","step":${steps.length - 1}}`;
  const add = (members: string, condition = 'null'): void => {
    steps.push(`{"stmt":{${members}},"condition":${condition}}`);
  };
  if (disablesForeignKeys) add('"sql":"PRAGMA foreign_keys=off"');
  if (begin !== undefined) add(`"sql":"${begin}"`);
  const firstStep = steps.length;
  let mayHaveEnded = false;
  // After a ROLLBACK among the statements, the next one would commit by itself.
  const goesOn = (): string =>
    mayHaveEnded ? `{"type":"and","conds":[${success()},${inTransaction}]}` : success();
  for (const { sql, args } of statements) {
    const id = ids.get(sql);
    const source = id === undefined ? `"sql":${JSON.stringify(sql)}` : `"sql_id":${id}`;
    add(source + args, steps.length === 0 ? undefined : goesOn());
    mayHaveEnded = /\bROLLBACK\b/i.test(sql);
  }
  if (commits) {
    add('"sql":"COMMIT"', success());
    add('"sql":"ROLLBACK"', `{"type":"not","cond":${success()}}`);
  }
  if (disablesForeignKeys) add('"sql":"PRAGMA foreign_keys=on"');
  const requests = [
    ...Array.from(ids, ([sql, id]) => JSON.stringify({ type: 'store_sql', sql_id: id, sql })),
    `{"type":"batch","batch":{"steps":[${steps.join()}]}}`,
    ...Array.from(commits ? [] : ids.values(), (id) => `{"type":"close_sql","sql_id":${id}}`),
  ];
  return { json: requests.join(), position: ids.size, firstStep, count: statements.length };
};

const idsOfRepeatedTexts = (statements: readonly Statement[]): ReadonlyMap<string, number> => {
  const seen = new Set<string>();
  const ids = new Map<string, number>();
  for (const { sql } of statements) {
    if (sql.length > storedLengthMax || ids.has(sql)) continue;
    if (!seen.has(sql)) seen.add(sql);
    else if (ids.size < storedTextsMax) ids.set(sql, ids.size);
  }
  return ids;
};
