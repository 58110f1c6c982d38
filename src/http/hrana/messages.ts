// The messages of Hrana, libSQL's protocol, and the schemas of request bodies. A body is checked
// completely before any of it runs. Unknown keys are ignored, as the specification requires:
// https://github.com/tursodatabase/libsql/blob/main/docs/HRANA_3_SPEC.md

import * as Type from 'typebox';
import { CodedError, type ErrorCode } from '#base/errors.ts';
import { unreachable } from '#base/invariant.ts';
import { count, nullable, taggedUnion } from '#base/json/shapes.ts';
import { headerBytesMax, parametersMax, statementsMax } from '#base/limits.ts';
import { Pace, type Sliced } from '#base/sliced.ts';
import { deferredList, validated } from '#http/plugins/schemas.ts';
import type { Value } from '#protocol/command.ts';

/** SQL text, or the id under which the stream has stored it. */
export type SqlSource = string | number;

/** Hrana's Stmt, with decoded values: an integer is a bigint, and a float is a number. */
export interface HranaStatement {
  readonly sql: SqlSource;
  readonly args: readonly Value[];
  /** Names and their values. A client may omit a name's prefix (`:`, `@` or `$`). */
  readonly namedArgs: readonly (readonly [string, Value])[];
  readonly wantRows: boolean;
}

/** Whether a step of a batch runs. `step` is the index of an earlier one, counted from 0. */
export type Condition =
  | { readonly type: 'ok' | 'error'; readonly step: number }
  | { readonly type: 'not'; readonly cond: Condition }
  | { readonly type: 'and' | 'or'; readonly conds: readonly Condition[] }
  | { readonly type: 'is_autocommit' };

export interface BatchStep {
  readonly condition: Condition | undefined;
  readonly statement: HranaStatement;
}

/** A validated request on a stream, from either transport. */
export type StreamRequest =
  | { readonly type: 'close' }
  | { readonly type: 'get_autocommit' }
  | { readonly type: 'execute'; readonly statement: HranaStatement }
  | { readonly type: 'batch'; readonly steps: readonly BatchStep[] }
  | { readonly type: 'sequence' | 'describe'; readonly sql: SqlSource }
  | { readonly type: 'store_sql'; readonly id: number; readonly sql: string }
  | { readonly type: 'close_sql'; readonly id: number };

/** The protocol's Error. It is returned, not thrown: a pipeline continues after an error. */
export class Failure {
  readonly message: string;
  readonly code: string;
  /** SQLite's extended result code, if it is more specific than `code`. Not part of Hrana. */
  readonly extended_code: string | undefined;

  constructor(code: string, message: string, extendedCode?: string) {
    this.message = message;
    this.code = code;
    this.extended_code = extendedCode;
  }
}

/** Converts an error that fails a request as a whole, such as a bad login or a malformed body. */
export const requestFailure = ({ code, message }: { code: ErrorCode; message: string }): Failure =>
  new Failure(code === 'unauthenticated' ? 'UNAUTHORIZED' : code.toUpperCase(), message);

/** A piece of a response as JSON text, or the error that takes its place. */
export type JsonOrFailure = string | Failure;

/** Clients send null for an absent field, or omit it. */
const optional = <Schema extends Type.TSchema & { readonly type: string }>(schema: Schema) =>
  Type.Optional(nullable(schema));

const text = Type.String({ format: 'unicode', title: 'a string of valid Unicode' });
const int32 = Type.Integer({ minimum: -(2 ** 31), maximum: 2 ** 31 - 1 });
const sqlSource = { sql: optional(text), sql_id: optional(int32) };

const value = taggedUnion([
  Type.Object({ type: Type.Literal('null') }),
  Type.Object({ type: Type.Literal('text'), value: Type.String() }),
  // Django's backend sends `real`. JSON has no infinity, so that is a string, as in ProtoJSON.
  Type.Object({
    type: Type.Enum(['float', 'real']),
    value: Type.Union([Type.Number(), Type.Enum(['Infinity', '-Infinity'])]),
  }),
  Type.Object({
    type: Type.Literal('integer'),
    value: Type.String({ format: 'int64', title: 'a decimal string within 64 bits' }),
  }),
  // The Go client omits an empty `base64`, so that is optional. `value` is declared for `valueFrom`
  // to refuse it: a blob that was sent under that key would silently be stored as an empty one.
  Type.Object({
    type: Type.Literal('blob'),
    base64: optional(Type.String()),
    value: Type.Optional(Type.Unknown()),
  }),
]);

const statement = Type.Object({
  ...sqlSource,
  args: optional(Type.Array(value, { maxItems: parametersMax })),
  named_args: optional(Type.Array(Type.Object({ name: text, value }), { maxItems: parametersMax })),
  want_rows: optional(Type.Boolean()),
});

const innerCondition = Type.Ref('condition');
const condition = Type.Unsafe<Condition>({
  $id: 'condition',
  ...taggedUnion([
    Type.Object({ type: Type.Enum(['ok', 'error']), step: count() }),
    Type.Object({ type: Type.Literal('not'), cond: innerCondition }),
    Type.Object({
      type: Type.Enum(['and', 'or']),
      conds: Type.Array(innerCondition, { maxItems: statementsMax }),
    }),
    Type.Object({ type: Type.Literal('is_autocommit') }),
  ]),
});

// A union reports the errors of its first alternative. With null first, the error for any malformed
// condition would be that it is not null.
const step = Type.Object({
  condition: Type.Optional(Type.Union([condition, Type.Null()])),
  stmt: statement,
});

/** `stepsFrom` validates the steps in slices. All at once, they would stall other requests. */
const batch = Type.Object({ steps: deferredList(step, statementsMax) });

/** The requests of both transports. `stream` has the fields that name a stream. */
const commonRequests = <Fields extends Type.TProperties>(stream: Fields) =>
  [
    Type.Object({ type: Type.Literal('execute'), stmt: statement, ...stream }),
    Type.Object({ type: Type.Literal('batch'), batch, ...stream }),
    Type.Object({ type: Type.Enum(['sequence', 'describe']), ...sqlSource, ...stream }),
    Type.Object({ type: Type.Literal('get_autocommit'), ...stream }),
    Type.Object({ type: Type.Literal('store_sql'), sql_id: int32, sql: text }),
    Type.Object({ type: Type.Literal('close_sql'), sql_id: int32 }),
  ] as const;

const request = taggedUnion([...commonRequests({}), Type.Object({ type: Type.Literal('close') })]);

/** The `request` of a message on a WebSocket. */
export const socketRequest = taggedUnion([
  ...commonRequests({ stream_id: int32 }),
  Type.Object({ type: Type.Enum(['open_stream', 'close_stream']), stream_id: int32 }),
  Type.Object({ type: Type.Literal('open_cursor'), stream_id: int32, cursor_id: int32, batch }),
  Type.Object({ type: Type.Literal('fetch_cursor'), cursor_id: int32, max_count: count() }),
  Type.Object({ type: Type.Literal('close_cursor'), cursor_id: int32 }),
]);

/**
 * A message on a WebSocket. One that fails this schema closes the socket, so its request is checked
 * separately, with `socketRequest`: a malformed one then gets an error under its `request_id`.
 */
export const socketMessage = taggedUnion([
  Type.Object({
    type: Type.Literal('hello'),
    // A pattern gives up at the limit. `maxLength` would count all characters of a huge string.
    jwt: optional(Type.String({ pattern: `^[^]{0,${headerBytesMax}}$`, title: 'a shorter token' })),
  }),
  Type.Object({
    type: Type.Literal('request'),
    request_id: int32,
    request: Type.Object({ stream_id: Type.Optional(int32) }),
  }),
]);

const baton = optional(Type.String({ description: 'Continues a stream.' }));

export const pipelineBody = Type.Object({
  baton,
  requests: deferredList(request, statementsMax),
});
export const cursorBody = Type.Object({ baton, batch });
export const executeBody = Type.Object({ stmt: statement });
export const batchBody = Type.Object({ batch });

/**
 * Returns a text that a WebSocket has stored. Over HTTP the stream looks IDs up when they are used,
 * because the same pipeline may store the text first. It also reports unknown IDs for both.
 */
type LookUp = (id: number) => string | undefined;

const malformed = (subject: string, expected: string): CodedError =>
  new CodedError('bad_request', `Malformed Hrana request: ${subject} must be ${expected}`);

/**
 * Converts a request that has passed its schema.
 *
 * @param path the request's place in the body, as a JSON pointer, for error messages
 * @throws CodedError `bad_request` for a malformed step or blob, a condition that names no earlier
 *   step, or a statement without exactly one of `sql` and `sql_id`
 */
export function* requestFrom(
  json: Type.Static<typeof request>,
  lookUp?: LookUp,
  path = '',
): Sliced<StreamRequest> {
  switch (json.type) {
    case 'execute':
      return { type: json.type, statement: statementFrom(json.stmt, lookUp) };
    case 'batch':
      return { type: json.type, steps: yield* stepsFrom(json.batch, lookUp, path) };
    case 'sequence':
    case 'describe':
      return { type: json.type, sql: sqlSourceFrom(json, lookUp) };
    case 'store_sql':
      return { type: json.type, id: json.sql_id, sql: json.sql };
    case 'close_sql':
      return { type: json.type, id: json.sql_id };
    case 'get_autocommit':
    case 'close':
      return { type: json.type };
    default:
      return unreachable(json);
  }
}

/** Validates and converts the requests of a pipeline. @throws CodedError `bad_request` */
export function* requestsFrom(list: readonly unknown[]): Sliced<readonly StreamRequest[]> {
  const requests: StreamRequest[] = [];
  const pace = new Pace();
  for (const item of list) {
    const path = `/requests/${requests.length}`;
    const converted = yield* requestFrom(validated(request, item, path), undefined, path);
    requests.push(converted);
    if (pace.isDue(itemsOfRequest(converted))) yield;
  }
  return requests;
}

/** Validates and converts the steps of a batch. @throws CodedError `bad_request` */
export function* stepsFrom(
  json: Type.Static<typeof batch>,
  lookUp?: LookUp,
  path = '',
): Sliced<readonly BatchStep[]> {
  const steps: BatchStep[] = [];
  const pace = new Pace();
  for (const item of json.steps) {
    const { condition = null, stmt } = validated(step, item, `${path}/batch/steps/${steps.length}`);
    if (condition !== null && !refersToStepsBefore(steps.length, condition))
      throw malformed('the step of a condition', 'an earlier one');
    const converted = { condition: condition ?? undefined, statement: statementFrom(stmt, lookUp) };
    steps.push(converted);
    if (pace.isDue(itemsOfStep(converted))) yield;
  }
  return steps;
}

/** The work of converting a request, for a `Pace`. */
const itemsOfRequest = (converted: StreamRequest): number => {
  if (converted.type === 'execute') return itemsOfStatement(converted.statement);
  if (converted.type !== 'batch') return 1;
  return converted.steps.reduce((sum, one) => sum + itemsOfStep(one), 1);
};

const itemsOfStep = ({ condition, statement }: BatchStep): number =>
  itemsOfStatement(statement) + (condition === undefined ? 0 : itemsOfCondition(condition));

const itemsOfStatement = ({ args, namedArgs }: HranaStatement): number =>
  1 + args.length + namedArgs.length;

const itemsOfCondition = (json: Condition): number => {
  if (json.type === 'not') return 1 + itemsOfCondition(json.cond);
  if (json.type !== 'and' && json.type !== 'or') return 1;
  return json.conds.reduce((sum, inner) => sum + itemsOfCondition(inner), 1);
};

const refersToStepsBefore = (index: number, json: Condition): boolean => {
  switch (json.type) {
    case 'ok':
    case 'error':
      return json.step < index;
    case 'not':
      return refersToStepsBefore(index, json.cond);
    case 'and':
    case 'or':
      return json.conds.every((inner) => refersToStepsBefore(index, inner));
    case 'is_autocommit':
      return true;
    default:
      return unreachable(json);
  }
};

const statementFrom = (json: Type.Static<typeof statement>, lookUp?: LookUp): HranaStatement => ({
  sql: sqlSourceFrom(json, lookUp),
  args: json.args?.map(valueFrom) ?? [],
  namedArgs: json.named_args?.map((named) => [named.name, valueFrom(named.value)]) ?? [],
  wantRows: json.want_rows !== false,
});

const sqlSourceFrom = (
  { sql = null, sql_id: id = null }: Type.Static<typeof statement>,
  lookUp?: LookUp,
): SqlSource => {
  if (sql !== null && id === null) return sql;
  if (sql === null && id !== null) return lookUp?.(id) ?? id;
  throw malformed('exactly one of sql and sql_id', 'given');
};

const valueFrom = (json: Type.Static<typeof value>): Value => {
  if (json.type === 'null') return null;
  if (json.type === 'integer') return BigInt(json.value);
  // `slice` in JavaScript can cut a character in half. A local database stores U+FFFD for that.
  if (json.type === 'text') return json.value.toWellFormed();
  if (json.type !== 'blob') return Number(json.value);
  const isMisplaced = typeof json.base64 !== 'string' && (json.value ?? null) !== null;
  const unpadded = (json.base64 ?? '').replace(/={1,2}$/, '');
  const blob = Buffer.from(unpadded, 'base64');
  if (isMisplaced || !isWholeOf(blob, unpadded))
    throw malformed('the base64 of a blob', 'valid base64');
  return blob;
};

/**
 * Node's decoder skips an invalid character and an incomplete byte, so a damaged blob would be
 * stored. It also accepts base64url, and ignores the high byte of a character. A regular expression
 * would take ten times as long as decoding.
 */
const isWholeOf = (blob: Buffer, base64: string): boolean => {
  const { length } = base64;
  const isComplete = length % 4 !== 1 && blob.length === Math.floor((3 * length) / 4);
  const isAscii = Buffer.byteLength(base64) === length;
  return isComplete && isAscii && !base64.includes('-') && !base64.includes('_');
};
