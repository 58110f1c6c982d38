// The messages of Hrana, libSQL's protocol, and the parser of request bodies. A body is checked
// completely before any of it runs. Unknown keys are ignored, as the specification requires:
// https://github.com/tursodatabase/libsql/blob/main/docs/HRANA_3_SPEC.md
import { isUtf8 } from 'node:buffer';
import { CodedError } from '#errors.ts';
import { isTooDeep } from '#http/json-scan.ts';
import { jsonDepthMax, parametersMax, statementsMax } from '#limits.ts';
import type { Value } from '#protocol/command.ts';

/** SQL text, or the id under which the stream has stored it. */
export type SqlSource = string | number;

export interface HranaStatement {
  readonly sql: SqlSource;
  readonly args: readonly Value[];
  /** A name may lack its prefix. */
  readonly namedArgs: readonly (readonly [string, Value])[];
  readonly wantRows: boolean;
}

export type Condition =
  | { readonly type: 'ok' | 'error'; readonly step: number }
  | { readonly type: 'not'; readonly cond: Condition }
  | { readonly type: 'and' | 'or'; readonly conds: readonly Condition[] }
  | { readonly type: 'is_autocommit' };

export interface BatchStep {
  readonly condition: Condition | undefined;
  readonly statement: HranaStatement;
}

export type StreamRequest =
  | { readonly type: 'close' | 'get_autocommit' }
  | { readonly type: 'execute'; readonly statement: HranaStatement }
  | { readonly type: 'batch'; readonly steps: readonly BatchStep[] }
  | { readonly type: 'sequence' | 'describe'; readonly sql: SqlSource }
  | { readonly type: 'store_sql'; readonly id: number; readonly sql: string }
  | { readonly type: 'close_sql'; readonly id: number };

/** The protocol's Error. It is returned, not thrown: a pipeline continues after an error. */
export class Failure {
  readonly message: string;
  readonly code: string;

  constructor(code: string, message: string) {
    this.message = message;
    this.code = code;
  }
}

/** A result as JSON text, or an error. */
export type Result = string | Failure;

/** The result of a statement that returns no rows and changes none. */
export const emptyResult = '{"cols":[],"rows":[],"affected_row_count":0,"last_insert_rowid":null}';

/** Parses the body of a pipeline. @throws CodedError `bad_request` */
export const parsePipeline = (
  body: Buffer,
): { readonly baton: string | null; readonly requests: readonly StreamRequest[] } => {
  const { baton, requests } = parseJson(body);
  return {
    baton: parseBaton(baton),
    requests: requireArray(requests, 'requests', statementsMax).map(parseRequest),
  };
};

/** Parses the body of a cursor request. @throws CodedError `bad_request` */
export const parseCursor = (
  body: Buffer,
): { readonly baton: string | null; readonly steps: readonly BatchStep[] } => {
  const { baton, batch } = parseJson(body);
  return { baton: parseBaton(baton), steps: parseSteps(batch) };
};

type JsonObject = Readonly<Record<string, unknown>>;

const malformed = (subject: string, expected: string): CodedError =>
  new CodedError('bad_request', `Malformed Hrana request: ${subject} must be ${expected}`);

const tooDeep = `nested at most ${jsonDepthMax} deep`;

const parseJson = (body: Buffer): JsonObject => {
  if (!isUtf8(body)) throw malformed('the body', 'UTF-8');
  if (isTooDeep(body, jsonDepthMax)) throw malformed('the body', tooDeep);
  let json: unknown;
  try {
    json = JSON.parse(body.toString());
  } catch {
    throw malformed('the body', 'JSON');
  }
  return requireObject(json, 'the body');
};

const isAbsent = (json: unknown): boolean => json === undefined || json === null;

const requireObject = (json: unknown, subject: string): JsonObject => {
  if (typeof json === 'object' && json !== null && !Array.isArray(json)) return json as JsonObject;
  throw malformed(subject, 'an object');
};

const requireArray = (json: unknown, subject: string, lengthMax: number): readonly unknown[] => {
  if (Array.isArray(json) && json.length <= lengthMax) return json;
  throw malformed(subject, `an array of at most ${lengthMax} elements`);
};

const requireString = (json: unknown, subject: string): string => {
  if (typeof json === 'string' && json.isWellFormed()) return json;
  throw malformed(subject, 'a string of valid Unicode');
};

const requireInt32 = (json: unknown, subject: string): number => {
  if (typeof json === 'number' && json === (json | 0)) return json;
  throw malformed(subject, 'a 32-bit integer');
};

const parseBaton = (json: unknown): string | null =>
  isAbsent(json) ? null : requireString(json, 'baton');

const parseRequest = (json: unknown): StreamRequest => {
  const request = requireObject(json, 'a request');
  const { type, stmt, batch, sql, sql_id: id } = request;
  switch (type) {
    case 'close':
    case 'get_autocommit':
      return { type };
    case 'execute':
      return { type, statement: parseStatement(stmt) };
    case 'batch':
      return { type, steps: parseSteps(batch) };
    case 'sequence':
    case 'describe':
      return { type, sql: parseSqlSource(request) };
    case 'store_sql':
      return { type, id: requireInt32(id, 'sql_id'), sql: requireString(sql, 'sql') };
    case 'close_sql':
      return { type, id: requireInt32(id, 'sql_id') };
    default:
      throw malformed(
        'the type of a request',
        'execute, batch, sequence, describe, store_sql, close_sql, get_autocommit or close',
      );
  }
};

const parseSqlSource = ({ sql, sql_id: id }: JsonObject): SqlSource => {
  if (isAbsent(sql) === isAbsent(id)) throw malformed('exactly one of sql and sql_id', 'given');
  return isAbsent(id) ? requireString(sql, 'sql') : requireInt32(id, 'sql_id');
};

const parseStatement = (json: unknown): HranaStatement => {
  const statement = requireObject(json, 'stmt');
  const { args, named_args: namedArgs, want_rows: wantRows } = statement;
  return {
    sql: parseSqlSource(statement),
    args: requireArray(args ?? [], 'args', parametersMax).map(parseValue),
    namedArgs: requireArray(namedArgs ?? [], 'named_args', parametersMax).map((argument) => {
      const { name, value } = requireObject(argument, 'a named argument');
      return [requireString(name, 'the name of an argument'), parseValue(value)];
    }),
    wantRows: wantRows !== false,
  };
};

const parseValue = (json: unknown): Value => {
  const { type, value, base64 } = requireObject(json, 'a value');
  switch (type) {
    case 'null':
      return null;
    case 'text':
      return requireString(value, 'a text');
    case 'integer':
      return parseInteger(value);
    case 'float':
      if (typeof value === 'number') return value;
      throw malformed('a float', 'a number');
    case 'blob':
      // The Go client omits an empty string.
      return parseBlob(
        requireString(base64 ?? (isAbsent(value) ? '' : null), 'the base64 of a blob'),
      );
    default:
      throw malformed('the type of a value', 'null, integer, float, text or blob');
  }
};

const parseInteger = (json: unknown): bigint => {
  const integer = typeof json === 'string' && /^-?\d{1,19}$/.test(json) ? BigInt(json) : undefined;
  if (integer !== undefined && integer === BigInt.asIntN(64, integer)) return integer;
  throw malformed('an integer', 'a decimal string within 64 bits');
};

/** Padding is optional. Node's decoder would silently skip invalid characters. */
const parseBlob = (base64: string): Buffer => {
  const unpadded = base64.replace(/={1,2}$/, '');
  if (/[^A-Za-z\d+/]/.test(unpadded) || unpadded.length % 4 === 1)
    throw malformed('a blob', 'base64');
  return Buffer.from(unpadded, 'base64');
};

const parseSteps = (batch: unknown): readonly BatchStep[] =>
  requireArray(requireObject(batch, 'batch')['steps'], 'steps', statementsMax).map((step, at) => {
    const { condition, stmt } = requireObject(step, 'a step');
    return {
      condition: isAbsent(condition) ? undefined : parseCondition(condition, at, 1),
      statement: parseStatement(stmt),
    };
  });

const parseCondition = (json: unknown, currentStep: number, depth: number): Condition => {
  if (depth > jsonDepthMax) throw malformed('a condition', tooDeep);
  const { type, step, cond, conds } = requireObject(json, 'a condition');
  const parseNested = (inner: unknown): Condition => parseCondition(inner, currentStep, depth + 1);
  switch (type) {
    case 'ok':
    case 'error': {
      const referencedStep = requireInt32(step, 'the step of a condition');
      if (referencedStep >= 0 && referencedStep < currentStep)
        return { type, step: referencedStep };
      throw malformed('the step of a condition', 'an earlier one');
    }
    case 'not':
      return { type, cond: parseNested(cond) };
    case 'and':
    case 'or':
      return { type, conds: requireArray(conds, 'conds', statementsMax).map(parseNested) };
    case 'is_autocommit':
      return { type };
    default:
      throw malformed('the type of a condition', 'ok, error, not, and, or, or is_autocommit');
  }
};
