// Data requests that a follower forwards to the leader, their responses, and the codec
// (forward.proto). The leader authorizes the user again. Administrative requests are not forwarded
// this way.
import { invariant } from '#invariant.ts';
import { commandStatementsMax } from '#limits.ts';
import { isIdempotencyKey, isTransactionId, type Statement } from './command.ts';
import { checkStatementTable, readStatement, writeStatement } from './statement-codec.ts';
import {
  checkFormat,
  formatVersion,
  malformedMessage,
  noBytes,
  pushBounded,
  tagOf,
  WireReader,
  WireWriter,
  wireType,
} from './wire.ts';

/** Consistency of a read; `auto` is resolved before anything is forwarded. */
export type Level = 'none' | 'weak' | 'linearizable' | 'strong';

/** In the order of ForwardRequest.Kind in forward.proto, which starts at 1. Append only. */
export const forwardKinds = [
  'execute',
  'query',
  'request',
  'load',
  'load-step',
  'transaction-open',
  'transaction-run',
  'transaction-commit',
  'transaction-rollback',
  'describe',
  'stream-save',
  'stream-resume',
] as const;

export type ForwardKind = (typeof forwardKinds)[number];

/** Replace `db.foreignKeys` and `compat.doubleQuotedStrings` for one request. */
export interface SqlOverrides {
  foreignKeys?: boolean | undefined;
  doubleQuotedStrings?: boolean | undefined;
}

/** A request on behalf of a user that the follower has authenticated. */
export interface ForwardRequest extends SqlOverrides {
  readonly kind: ForwardKind;
  readonly user: string;
  readonly requestId: string;
  readonly clientAddress: string;
  readonly level: Level;
  /** `renderBits`. */
  readonly render: number;
  readonly transaction: boolean;
  readonly texts: readonly string[];
  readonly statements: readonly Statement[];
  readonly timeoutMs: number;
  /** Empty if the request has none. */
  readonly idempotencyKey: string;
  /** Whole milliseconds. 0 selects the leader's default. */
  readonly linearizableTimeoutMs: number;
  readonly dbTimeoutMs: number;
  /** Empty unless this is a step of an open interactive transaction. */
  readonly transactionId: string;
}

/** The leader's response, from which the follower builds the HTTP response. */
export interface ForwardReply {
  /** The HTTP status. */
  readonly status: number;
  /**
   * UTF-8. For status 200, the elements of `results`, or the whole body when a transaction is
   * opened or ended. Otherwise the error body.
   */
  readonly json: Uint8Array;
  /** The top-level `error` of a 200 response, or empty. */
  readonly error: string;
  /** The index of the log entry, or 0 if the request was not logged. */
  readonly raftIndex: number;
  /** host:port of the leader's peer address: the value of X-RQLITE-SERVED-BY. */
  readonly servedBy: string;
  readonly microseconds: number;
  /** The value of the warning header, or empty. */
  readonly warning: string;
}

const { varint, bytes } = wireType;

/** In the order of ForwardRequest.Level in forward.proto, which starts at 1. */
const levels: readonly Level[] = ['none', 'weak', 'linearizable', 'strong'];

/** `render` is one byte. */
const renderMax = 255;
const timeoutMsMax = 2 ** 32 - 1;
const statusMin = 100;
const statusMax = 599;
/** Prevents header injection by another node. */
const headerValuePattern = /^[ -~]{0,500}$/;

const writer = new WireWriter();

/**
 * Encodes a request.
 * @throws CodedError `bad_request`, as `encodeCommand`
 */
export const encodeForwardRequest = (request: ForwardRequest): Buffer => {
  checkStatementTable(request);
  invariant(request.render <= renderMax, 'render is one byte');
  const { timeoutMs, linearizableTimeoutMs, dbTimeoutMs, idempotencyKey } = request;
  const longestMs = Math.max(timeoutMs, linearizableTimeoutMs, dbTimeoutMs);
  invariant(longestMs <= timeoutMsMax, 'a timeout fits 32 bits');
  const hasKey = idempotencyKey !== '';
  if (hasKey) checkKey(idempotencyKey);
  checkTransaction(request.transactionId);
  writer.start();
  writer.varintField(1, formatVersion);
  writer.varintField(2, forwardKinds.indexOf(request.kind) + 1);
  writer.varintField(3, levels.indexOf(request.level) + 1);
  if (request.render !== 0) writer.varintField(4, request.render);
  if (request.transaction) writer.varintField(5, 1);
  if (timeoutMs !== 0) writer.varintField(6, timeoutMs);
  if (request.user !== '') writer.stringField(7, request.user);
  if (request.requestId !== '') writer.stringField(8, request.requestId);
  if (request.clientAddress !== '') writer.stringField(9, request.clientAddress);
  for (const text of request.texts) writer.stringField(10, text);
  for (const statement of request.statements) writeStatement(writer, 11, statement);
  if (hasKey) writer.stringField(12, idempotencyKey);
  if (linearizableTimeoutMs !== 0) writer.varintField(13, linearizableTimeoutMs);
  if (dbTimeoutMs !== 0) writer.varintField(14, dbTimeoutMs);
  if (request.transactionId !== '') writer.stringField(16, request.transactionId);
  const { foreignKeys, doubleQuotedStrings } = request;
  if (foreignKeys !== undefined) writer.varintField(17, Number(foreignKeys));
  if (doubleQuotedStrings !== undefined) writer.varintField(18, Number(doubleQuotedStrings));
  return writer.finish();
};

const checkKey = (key: string): void => {
  if (!isIdempotencyKey(key)) throw malformedMessage('an invalid idempotency key');
};

const checkTransaction = (id: string): void => {
  if (id !== '' && !isTransactionId(id)) throw malformedMessage('an invalid transaction ID');
};

/**
 * Decodes a request, skipping unknown fields. Blobs are views into `input`.
 * @throws CodedError `bad_request` for malformed input
 */
export const decodeForwardRequest = (input: Uint8Array): ForwardRequest => {
  const reader = new WireReader(input);
  const texts: string[] = [];
  const statements: Statement[] = [];
  const overrides: SqlOverrides = {};
  const numbers = {
    format: 0,
    kind: 0,
    level: 0,
    render: 0,
    transaction: 0,
    timeoutMs: 0,
    linearizableTimeoutMs: 0,
    dbTimeoutMs: 0,
  };
  const strings = {
    user: '',
    requestId: '',
    clientAddress: '',
    idempotencyKey: '',
    transactionId: '',
  };
  while (!reader.done) {
    const tag = reader.tag();
    switch (tag) {
      case tagOf(1, varint):
        numbers.format = reader.varint();
        break;
      case tagOf(2, varint):
        numbers.kind = reader.varint();
        break;
      case tagOf(3, varint):
        numbers.level = reader.varint();
        break;
      case tagOf(4, varint):
        numbers.render = reader.varint();
        break;
      case tagOf(5, varint):
        numbers.transaction = reader.varint();
        break;
      case tagOf(6, varint):
        numbers.timeoutMs = reader.varint();
        break;
      case tagOf(7, bytes):
        strings.user = reader.string();
        break;
      case tagOf(8, bytes):
        strings.requestId = reader.string();
        break;
      case tagOf(9, bytes):
        strings.clientAddress = reader.string();
        break;
      case tagOf(10, bytes):
        pushBounded(texts, reader.string(), commandStatementsMax, 'texts');
        break;
      case tagOf(11, bytes):
        pushBounded(statements, readStatement(reader), commandStatementsMax, 'statements');
        break;
      case tagOf(12, bytes):
        strings.idempotencyKey = reader.string();
        break;
      case tagOf(13, varint):
        numbers.linearizableTimeoutMs = reader.varint();
        break;
      case tagOf(14, varint):
        numbers.dbTimeoutMs = reader.varint();
        break;
      case tagOf(16, bytes):
        strings.transactionId = reader.string();
        break;
      case tagOf(17, varint):
        overrides.foreignKeys = reader.varint() !== 0;
        break;
      case tagOf(18, varint):
        overrides.doubleQuotedStrings = reader.varint() !== 0;
        break;
      default:
        reader.skip(tag, 18);
    }
  }
  return Object.assign(forwardRequestFrom(numbers, strings, { texts, statements }), overrides);
};

type NumberName =
  | 'format'
  | 'kind'
  | 'level'
  | 'render'
  | 'transaction'
  | 'timeoutMs'
  | 'linearizableTimeoutMs'
  | 'dbTimeoutMs';

const forwardRequestFrom = (
  numbers: Readonly<Record<NumberName, number>>,
  strings: Pick<
    ForwardRequest,
    'user' | 'requestId' | 'clientAddress' | 'idempotencyKey' | 'transactionId'
  >,
  table: Pick<ForwardRequest, 'texts' | 'statements'>,
): ForwardRequest => {
  const hasKey = strings.idempotencyKey !== '';
  checkFormat('forwarded request', numbers.format);
  if (hasKey) checkKey(strings.idempotencyKey);
  checkTransaction(strings.transactionId);
  const kind = forwardKinds[numbers.kind - 1];
  const level = levels[numbers.level - 1];
  if (kind === undefined) throw malformedMessage(`a forwarded request of kind ${numbers.kind}`);
  if (level === undefined) throw malformedMessage(`a forwarded request of level ${numbers.level}`);
  const { render, timeoutMs, linearizableTimeoutMs, dbTimeoutMs } = numbers;
  const longestMs = Math.max(timeoutMs, linearizableTimeoutMs, dbTimeoutMs);
  if (render > renderMax) throw malformedMessage(`render ${render}`);
  if (longestMs > timeoutMsMax) throw malformedMessage(`a timeout of ${longestMs} ms`);
  checkStatementTable(table);
  const transaction = numbers.transaction !== 0;
  const timeouts = { timeoutMs, linearizableTimeoutMs, dbTimeoutMs };
  return { kind, level, render, transaction, ...timeouts, ...strings, ...table };
};

/** Encodes a response. The body is copied only once unless there is a warning. */
export const encodeForwardReply = (reply: ForwardReply): Buffer => {
  invariant(reply.status >= statusMin && reply.status <= statusMax, 'a status is 100 to 599');
  writer.start();
  writer.varintField(1, reply.status);
  if (reply.raftIndex !== 0) writer.varintField(2, reply.raftIndex);
  if (reply.microseconds !== 0) writer.varintField(3, reply.microseconds);
  if (reply.servedBy !== '') writer.stringField(4, reply.servedBy);
  if (reply.error !== '') writer.stringField(5, reply.error);
  if (reply.warning === '') return writer.finishWith(6, reply.json);
  if (reply.json.length > 0) writer.bytesField(6, reply.json);
  writer.stringField(7, reply.warning);
  return writer.finish();
};

/**
 * Decodes a response. `json` is a view into `input`.
 * @throws CodedError `bad_request` for malformed input or a status outside 100 to 599
 */
export const decodeForwardReply = (input: Uint8Array): ForwardReply => {
  const reader = new WireReader(input);
  let status = 0;
  let raftIndex = 0;
  let microseconds = 0;
  let servedBy = '';
  let error = '';
  let warning = '';
  let json: Uint8Array = noBytes;
  while (!reader.done) {
    const tag = reader.tag();
    switch (tag) {
      case tagOf(1, varint):
        status = reader.varint();
        break;
      case tagOf(2, varint):
        raftIndex = reader.varint();
        break;
      case tagOf(3, varint):
        microseconds = reader.varint();
        break;
      case tagOf(4, bytes):
        servedBy = reader.string();
        break;
      case tagOf(5, bytes):
        error = reader.string();
        break;
      case tagOf(6, bytes):
        json = reader.bytes();
        break;
      case tagOf(7, bytes):
        warning = reader.string();
        break;
      default:
        reader.skip(tag, 7);
    }
  }
  if (status < statusMin || status > statusMax) throw malformedMessage(`status ${status}`);
  if (!headerValuePattern.test(warning))
    throw malformedMessage('a warning that is not a valid header value');
  return { status, json, error, raftIndex, servedBy, microseconds, warning };
};
