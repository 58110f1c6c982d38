// Data requests that a follower forwards to the leader, their responses, and the codec
// (forward.proto). The leader authorizes the user again. Administrative requests are not forwarded
// this way.

import { CodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import type { Random } from '#base/io/random.ts';
import type { Sliced } from '#base/sliced.ts';
import {
  type Concurrency,
  concurrencies,
  isIdempotencyKey,
  isTransactionId,
  type Sql,
} from './command.ts';
import { StatementsSchema } from './generated/command_pb.js';
import {
  ForwardHeaderSchema,
  ForwardReplySchema,
  ForwardRequestSchema,
} from './generated/forward_pb.js';
import {
  checkFormat,
  decodeListsSliced,
  decodeProto,
  encodeProto,
  encodeProtoSliced,
  formatVersion,
  type ListLimits,
  malformedMessage,
  protoPieceBytes,
  splitField,
} from './protobuf.ts';
import {
  isLong,
  statementLimits,
  statementsMessage,
  statementTableSliced,
} from './statement-codec.ts';
import type { BeginAttempt } from './write-request.ts';

/** Consistency of a read; `auto` is resolved before anything is forwarded. */
export type Level = 'none' | 'weak' | 'linearizable' | 'strong';

/** In the order of ForwardRequest.Kind in forward.proto, from 1 to 16. */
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
  'read-begin',
  'result-next',
  'result-close',
  'transaction-claim',
] as const;

export type ForwardKind = (typeof forwardKinds)[number];

/** `KIND_BULK_STEP`, a `transaction-run` with `isBulk`. */
const bulkStepKind = 18;

const kindFrom = (number: number): ForwardKind | undefined =>
  number === bulkStepKind ? 'transaction-run' : forwardKinds[number - 1];

/** An API server: the name of its node, and its number there. */
export interface Holder {
  readonly node: string;
  readonly apiServer: number;
}

const routedIdPattern = /^([a-z0-9][a-z0-9-]{0,62})\.(\d{1,9})\.[\w-]{22}$/;

/**
 * An ID for something that exists in one API server only, such as a read-only transaction. It names
 * that server, so that any node can route a request there.
 */
export const newRoutedId = ({ node, apiServer }: Holder, random: Pick<Random, 'bytes'>): string =>
  `${node}.${apiServer}.${Buffer.from(random.bytes(16)).toString('base64url')}`;

/** Where requests with this ID must go. Undefined unless it is from {@link newRoutedId}. */
export const holderOf = (id: string): Holder | undefined => {
  const match = routedIdPattern.exec(id);
  return match === null ? undefined : { node: match[1] ?? '', apiServer: Number(match[2]) };
};

/** Whether a request can never reach the writer. */
export const isReadOnly = ({
  kind,
  transactionId,
}: Pick<ForwardRequest, 'kind' | 'transactionId'>): boolean =>
  kind === 'query' || kind === 'read-begin' || holderOf(transactionId) !== undefined;

/** Replace `db.foreignKeys` and `compat.doubleQuotedStrings` for one request. */
export interface SqlOverrides {
  foreignKeys?: boolean | undefined;
  doubleQuotedStrings?: boolean | undefined;
}

/** Uses up the baton of a transaction. See replication/transactions/baton-tokens.ts. */
export interface BatonClaim {
  readonly token: string;
  readonly nextToken: string;
  /** The server sends COMMIT again, because the response to the first was lost. */
  readonly repeatsCommit: boolean;
}

/** It need not be secret: the first baton is also the first to disclose the transaction's ID. */
export const firstBatonToken = '';
export const batonTokenLengthMax = 36;

/**
 * The longest user name, request ID or address of a caller. They end up in statistics, lists and
 * logs, so unbounded ones could fill a node's memory. Real names have up to 64 characters.
 */
export const callerTextLengthMax = 256;

/** Who issued a client certificate, and when. The fields are those of `IssuedCertificate`. */
export interface Issuance {
  readonly issuer: string;
  readonly issuedMs: number;
}

/** A request on behalf of a user that the follower has authenticated. */
export interface ForwardRequest extends Sql, SqlOverrides {
  readonly kind: ForwardKind;
  readonly user: string;
  /** Empty unless the user presented a token. */
  readonly tokenId: string;
  /** Of the client certificate with which the user logged in. */
  readonly serial?: string | undefined;
  /** Of the same certificate. */
  readonly issuance?: Issuance | undefined;
  readonly requestId: string;
  readonly clientAddress: string;
  readonly level: Level;
  /** `renderBits`. */
  readonly render: number;
  readonly transaction: boolean;
  readonly timeoutMs: number;
  /** Empty if the request has none. */
  readonly idempotencyKey: string;
  /** Only for the kind `request`. See mark.ts. */
  readonly mark?: string | undefined;
  /** Only for the kind `transaction-run`. See bulk-step.ts. */
  readonly isBulk?: boolean | undefined;
  /** See `SqlRequest`. */
  readonly guardsReplace?: boolean | undefined;
  /** See `WriteRequest`. */
  readonly startWithinMs?: number | undefined;
  readonly attempt?: BeginAttempt | undefined;
  readonly concurrency?: Concurrency | undefined;
  /** Whole milliseconds. 0 selects the leader's default. */
  readonly linearizableTimeoutMs: number;
  readonly dbTimeoutMs: number;
  /** Empty unless this is a step of an open transaction, or continues a result. */
  readonly transactionId: string;
  readonly claim?: BatonClaim | undefined;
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
  /** The ID under which the next chunk of `json` can be fetched, or empty after the last. */
  readonly resultId: string;
  /** A `Condition` of `error`, or of the error in `json`. Empty if there is none. */
  readonly condition: string;
  /** `ErrorDetails.reason` of the error in `json`, or empty. */
  readonly reason: string;
}

/** In the order of ForwardRequest.Level in forward.proto, which starts at 1. */
const levels: readonly Level[] = ['none', 'weak', 'linearizable', 'strong'];

/** `render` is one byte. */
const renderMax = 255;
const statusMin = 100;
const statusMax = 599;
/** Prevents header injection by another node. */
const headerValuePattern = /^[ -~]{0,500}$/;

const checkCaller = ({ user, requestId, clientAddress }: Omit<ForwardHeader, 'kind'>): void => {
  if (Math.max(user.length, requestId.length, clientAddress.length) > callerTextLengthMax)
    throw malformedMessage('too long a user name, request ID or address');
};

const checkRequest = (request: ForwardRequest): void => {
  const { render, idempotencyKey, transactionId, claim, attempt } = request;
  checkCaller(request);
  if (claim && Math.max(claim.token.length, claim.nextToken.length) > batonTokenLengthMax) {
    throw malformedMessage('an invalid token of a baton');
  }
  if (render > renderMax) throw malformedMessage(`render ${render}`);
  if (idempotencyKey !== '' && !isIdempotencyKey(idempotencyKey)) {
    throw malformedMessage('an invalid idempotency key');
  }
  if (attempt && !isIdempotencyKey(attempt.key)) throw malformedMessage('an invalid attempt');
  if (transactionId !== '' && !isTransactionId(transactionId) && !holderOf(transactionId)) {
    throw malformedMessage('an invalid transaction ID');
  }
};

/**
 * Encodes a request.
 * @throws CodedError `bad_request`, as `encodeCommand`
 */
export function* encodeForwardRequest(request: ForwardRequest): Sliced<Buffer> {
  checkRequest(request);
  const statements = yield* statementsMessage(request);
  const fields = {
    ...request,
    statements,
    format: formatVersion,
    kind: request.isBulk ? bulkStepKind : forwardKinds.indexOf(request.kind) + 1,
    level: levels.indexOf(request.level) + 1,
    concurrency: request.concurrency && concurrencies.indexOf(request.concurrency) + 1,
  };
  return isLong(statements)
    ? yield* encodeProtoSliced(ForwardRequestSchema, fields)
    : encodeProto(ForwardRequestSchema, fields);
}

/** The number of `ForwardRequest.statements`. */
const statementsField = 11;

function* decodeMessage(input: Uint8Array, limits: ListLimits) {
  if (input.length <= protoPieceBytes) return decodeProto(ForwardRequestSchema, input, limits);
  const { value, rest } = splitField(input, statementsField);
  const message = decodeProto(ForwardRequestSchema, rest);
  const statements = yield* decodeListsSliced(StatementsSchema, value, limits);
  return { ...message, statements };
}

/**
 * Decodes a request, skipping unknown fields. Blobs are views into `input`.
 * @throws CodedError `bad_request` for malformed input
 */
export function* decodeForwardRequest(
  input: Uint8Array,
  limits = statementLimits,
): Sliced<ForwardRequest> {
  const message = yield* decodeMessage(input, limits);
  const { format, claim, issuance, attempt, concurrency, ...fields } = message;
  checkFormat('forwarded request', format);
  const kind = kindFrom(fields.kind);
  const level = levels[fields.level - 1];
  if (kind === undefined) throw malformedMessage(`a forwarded request of kind ${fields.kind}`);
  if (level === undefined) throw malformedMessage(`a forwarded request of level ${fields.level}`);
  const sql = yield* statementTableSliced(fields.statements);
  const request = {
    ...fields,
    ...sql,
    kind,
    level,
    ...(claim && { claim }),
    ...(issuance && { issuance }),
    ...(attempt && { attempt }),
    ...(concurrency && { concurrency: concurrencies[concurrency - 1] }),
    ...(fields.kind === bulkStepKind && { isBulk: true }),
  };
  checkRequest(request);
  return request;
}

/** What a node reads of a request before it passes it to an API server. */
export type ForwardHeader = Pick<
  ForwardRequest,
  'kind' | 'user' | 'tokenId' | 'serial' | 'requestId' | 'clientAddress' | 'transactionId'
>;

/** Decodes the header of an encoded request. Undefined if it is malformed. */
export const decodeForwardHeader = (input: Uint8Array): ForwardHeader | undefined => {
  try {
    const header = decodeProto(ForwardHeaderSchema, input);
    checkCaller(header);
    const kind = kindFrom(header.kind);
    return kind && { ...header, kind };
  } catch (error) {
    if (error instanceof CodedError) return undefined;
    throw error;
  }
};

/** Encodes a response. */
export const encodeForwardReply = (reply: ForwardReply): Buffer => {
  invariant(reply.status >= statusMin && reply.status <= statusMax, 'a status is 100 to 599');
  return encodeProto(ForwardReplySchema, reply);
};

/**
 * Decodes a response. `json` is a view into `input`.
 * @throws CodedError `bad_request` for malformed input or a status outside 100 to 599
 */
export const decodeForwardReply = (input: Uint8Array): ForwardReply => {
  const reply = decodeProto(ForwardReplySchema, input);
  const { status, warning, resultId } = reply;
  if (resultId !== '' && !holderOf(resultId)) throw malformedMessage('an invalid result ID');
  if (status < statusMin || status > statusMax) throw malformedMessage(`status ${status}`);
  if (!headerValuePattern.test(warning))
    throw malformedMessage('a warning that is not a valid header value');
  return reply;
};
