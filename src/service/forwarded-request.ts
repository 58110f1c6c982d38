// Converts data requests and their replies to and from the flat messages in which they travel
// between nodes. A request has no fields for a load's step or a stream's state, so they are the
// parameters of an empty statement. A reply has only the fields of a `DataResult`.
import { CodedError } from '#base/errors.ts';
import { unreachable } from '#base/invariant.ts';
import type { Sql, Value } from '#protocol/command.ts';
import { type ForwardRequest, holderOf, type Level } from '#protocol/forward.ts';
import { decodeLoadStep, encodeLoadStep } from '#protocol/load-step.ts';
import { renderBits, requestedRenderBits } from '#protocol/outcome.ts';
import { bufferOf } from '#protocol/protobuf.ts';
import {
  claimOf,
  continuedId,
  type DataReply,
  type DataRequest,
  type DataResult,
  defaultOptions,
  type RequestOptions,
  resultOf,
  transactionBodyOf,
} from './data-request.ts';
import type { RunningRequest } from './running-requests.ts';

/** @param timeoutMs what remains of the request's time */
export const messageOf = (
  { request, options, caller, holder, startWithinMs }: RunningRequest,
  level: Level,
  timeoutMs: number,
  kind = request.kind,
): ForwardRequest => {
  const { texts, statements } = sqlOf(request);
  return {
    kind,
    texts,
    statements,
    transaction: 'transaction' in request && request.transaction === true,
    // The leader keeps a stream unless its baton names a holder.
    transactionId: 'baton' in request && holder === undefined ? '' : continuedId(request),
    claim: claimOf(request),
    idempotencyKey: 'idempotencyKey' in request ? (request.idempotencyKey ?? '') : '',
    mark: 'mark' in request ? request.mark : undefined,
    startWithinMs: startWithinMs && Math.max(0, startWithinMs),
    isBulk: 'isBulk' in request ? request.isBulk : undefined,
    attempt: 'attempt' in request ? request.attempt : undefined,
    concurrency: 'concurrency' in request ? request.concurrency : undefined,
    foreignKeys: 'foreignKeys' in request ? request.foreignKeys : undefined,
    guardsReplace: 'guardsReplace' in request ? request.guardsReplace : undefined,
    doubleQuotedStrings: options.doubleQuotedStrings,
    render: options.render & requestedRenderBits,
    level,
    user: caller.user,
    tokenId: caller.tokenId,
    serial: caller.serial,
    issuance: caller.issuance,
    requestId: caller.requestId,
    clientAddress: caller.address,
    timeoutMs: Math.max(1, Math.ceil(timeoutMs)),
    linearizableTimeoutMs: Math.ceil(options.linearizableTimeoutMs),
    dbTimeoutMs: Math.ceil(options.dbTimeoutMs ?? 0),
  };
};

const sqlOf = (request: DataRequest): Sql => {
  if ('texts' in request) return request;
  if ('step' in request) return asParameters(encodeLoadStep(request.step));
  if ('baton' in request)
    return asParameters(request.baton, 'state' in request ? request.state : '');
  return { texts: [], statements: [] };
};

const asParameters = (...positional: readonly Value[]): Sql => ({
  texts: [''],
  statements: [{ text: 0, positional, named: [] }],
});

/** Undefined if the message continues a result instead. @throws CodedError `bad_request` */
export const requestOf = (message: ForwardRequest): DataRequest | undefined => {
  const request = unflatten(message);
  // The node admits any message with a holder's ID as a read, so its request must go to that
  // holder.
  const isRouted = holderOf(message.transactionId) !== undefined;
  if (isRouted && request !== undefined && continuedId(request) !== message.transactionId)
    throw new CodedError('bad_request', `a forwarded ${message.kind} cannot have this ID`);
  return request;
};

const unflatten = (message: ForwardRequest): DataRequest | undefined => {
  const { kind, texts, statements, transaction, foreignKeys, claim } = message;
  const { startWithinMs, attempt, guardsReplace } = message;
  const transactionId = message.transactionId || undefined;
  const idempotencyKey = message.idempotencyKey || undefined;
  const [first, second] = statements[0]?.positional ?? [];
  switch (kind) {
    case 'execute':
    case 'query':
    case 'request':
    case 'load':
    case 'describe':
    case 'transaction-run':
      return {
        kind,
        texts,
        statements,
        transaction,
        transactionId,
        claim,
        idempotencyKey,
        mark: message.mark,
        isBulk: message.isBulk,
        startWithinMs,
        foreignKeys,
        guardsReplace,
      };
    case 'load-step':
      if (first instanceof Uint8Array) return { kind, step: decodeLoadStep(first) };
      throw new CodedError('bad_request', 'this step of a load cannot be read');
    case 'read-begin':
      return { kind };
    case 'transaction-open': {
      const begin = { kind, foreignKeys, startWithinMs, attempt, concurrency: message.concurrency };
      return statements.length === 0 ? begin : { ...begin, texts, statements, guardsReplace };
    }
    case 'transaction-commit':
    case 'transaction-rollback':
    case 'transaction-claim':
      return { kind, transactionId: message.transactionId, claim, idempotencyKey };
    case 'stream-save':
    case 'stream-resume':
      return { kind, baton: String(first), state: String(second) };
    case 'result-next':
    case 'result-close':
      return undefined;
    default:
      return unreachable(kind);
  }
};

export const optionsOf = (message: ForwardRequest): RequestOptions => ({
  render: message.render,
  isStream: (message.render & renderBits.hrana) !== 0,
  level: message.level,
  freshnessMs: 0,
  freshnessStrict: false,
  linearizableTimeoutMs: message.linearizableTimeoutMs || defaultOptions.linearizableTimeoutMs,
  timeoutMs: message.timeoutMs,
  dbTimeoutMs: message.dbTimeoutMs || undefined,
  redirect: false,
  doubleQuotedStrings: message.doubleQuotedStrings,
});

/** The results of a transaction's first statements follow its own, after a newline. */
export const flattenReply = (reply: DataReply, options: RequestOptions): DataResult => {
  switch (reply.kind) {
    case 'rows':
      // To a stream, any error of a step means this. Other clients would be shown the error.
      return reply.hasEndedTransaction === true && options.isStream === true
        ? { ...reply, error: 'the statement ended its transaction' }
        : reply;
    case 'opened': {
      const body = transactionBodyOf(reply);
      if (reply.first === undefined) return resultOf(Buffer.from(body));
      const { json, error } = flattenReply(reply.first, options);
      return resultOf(Buffer.concat([Buffer.from(`${body}\n`), json]), 0, error);
    }
    case 'committed':
    case 'rolled-back':
      return resultOf(Buffer.from(transactionBodyOf(reply)), reply.index);
    case 'stream':
      return resultOf(Buffer.from(reply.state));
    case 'described':
      return resultOf(Buffer.from(JSON.stringify(reply.description)));
    default:
      return unreachable(reply);
  }
};

/** Undoes `flattenReply` for the reply to a request of this kind. */
export const unflattenReply = (kind: DataRequest['kind'], result: DataResult): DataReply => {
  const { servedBy = '', error } = result;
  const json = bufferOf(result.json);
  const hasEndedTransaction = error !== '';
  switch (kind) {
    case 'execute':
    case 'query':
    case 'request':
    case 'load':
    case 'load-step':
      return result;
    case 'transaction-run':
      return hasEndedTransaction ? { ...result, error: '', hasEndedTransaction } : result;
    case 'transaction-open':
    case 'read-begin': {
      const newline = json.indexOf('\n');
      const body = JSON.parse(json.toString('utf8', 0, newline < 0 ? json.length : newline));
      const { id, idle_ms: idleMs, total_ms: totalMs, block_ms: blockMs } = body;
      const first =
        newline < 0 ? undefined : { ...resultOf(json.subarray(newline + 1)), hasEndedTransaction };
      return { kind: 'opened', id, idleMs, totalMs, blockMs, first, servedBy };
    }
    case 'transaction-commit':
      return { kind: 'committed', index: JSON.parse(json.toString()).raft_index, servedBy };
    case 'transaction-rollback':
      return { kind: 'rolled-back', servedBy };
    case 'transaction-claim':
    case 'stream-save':
    case 'stream-resume':
      return { kind: 'stream', state: json.toString(), servedBy };
    case 'describe':
      return { kind: 'described', description: JSON.parse(json.toString()), servedBy };
    default:
      return unreachable(kind);
  }
};
