// Carries statements from an HTTP request to the data service or the write queue, and the result
// back. This is the hot path, so results come through callbacks, a batch at a time.

import type { FastifyReply, FastifyRequest } from 'fastify';
import { CodedError } from '#errors.ts';
import {
  type ErrorResponse,
  errorResponse,
  renderErrorBody,
  withApplied,
} from '#http/error-response.ts';
import { goJsonString, jsonType, prettyParts } from '#http/go-json.ts';
import {
  type BodyFault,
  noStatements,
  type Statements,
  statementsFromJson,
  statementsFromTextBody,
} from '#http/parse-request.ts';
import { principalOf } from '#http/plugins/auth.ts';
import { bodyOf } from '#http/plugins/bodies.ts';
import { HttpError } from '#http/plugins/errors.ts';
import type { QueryParameters } from '#http/query-parameters.ts';
import type { QueueFault } from '#http/queue/queued-write.ts';
import { type DataReply, type DataRequest, withRetryHint } from '#http/service/data-request.ts';
import { unreachable } from '#invariant.ts';
import { isIdempotencyKey } from '#protocol/command.ts';
import { renderBits } from '#protocol/outcome.ts';
import { elapsedSeconds, redirectTo, sendJsonText, setServedBy, waitForLeader } from './replies.ts';

export const emptyRequest: Statements = { texts: [], statements: [] };

export const parseJsonBody = (request: FastifyRequest): Statements | BodyFault =>
  statementsFromJson(bodyOf(request), request.server.services.bodies.bytesMax);

/** Parses a text/plain body as one SQL text, and any other body as JSON. */
export const parseBody = (request: FastifyRequest): Statements | BodyFault => {
  const body = bodyOf(request);
  const isText = /^text\/plain/i.test(request.headers['content-type'] ?? '');
  return isText ? statementsFromTextBody(body) : parseJsonBody(request);
};

/** @throws CodedError `bad_request` */
export const requireValid = (parsed: Statements | BodyFault): Statements => {
  if ('fault' in parsed) throw new CodedError('bad_request', parsed.fault);
  return parsed;
};

/** Returns an empty string if there is no key. @throws CodedError `bad_request` */
export const idempotencyKeyOf = ({ headers }: FastifyRequest): string => {
  const key = headers['idempotency-key'];
  if (key === undefined) return '';
  // Node joins repeated headers with ", ", which is not a valid key.
  if (typeof key === 'string' && isIdempotencyKey(key)) return key;
  throw new CodedError(
    'bad_request',
    'Idempotency-Key must be one header of 1 to 128 printable characters without spaces',
  );
};

/** Runs statements and sends the response. @throws CodedError `bad_request` */
export const runStatements = (
  reply: FastifyReply,
  kind: DataRequest['kind'],
  parsed: Statements | BodyFault,
  transactionId = '',
): void => {
  const { request } = reply;
  const { parameters, connection } = request.state;
  const { texts, statements } = requireValid(parsed);
  const principal = principalOf(request);
  const dataRequest: DataRequest = {
    kind,
    user: principal.name,
    requestId: request.id,
    clientAddress: connection.address,
    texts,
    statements,
    idempotencyKey: kind === 'query' ? '' : idempotencyKeyOf(request),
    tables: principal.tables,
    transaction: parameters.transaction,
    render: renderBitsOf(kind, parameters),
    level: parameters.level,
    freshnessMs: parameters.freshnessMs,
    freshnessStrict: parameters.freshnessStrict,
    linearizableTimeoutMs: parameters.linearizableTimeoutMs,
    timeoutMs: parameters.timeoutMs,
    forwardedWriteMs: parameters.forwardedWriteMs,
    dbTimeoutMs: parameters.dbTimeoutMs,
    redirect: parameters.redirect,
    forwarded: false,
    client: request.socket,
    transactionId,
  };
  reply.server.services.data.run(dataRequest, (result) => {
    if (kind === 'transaction-open' && result.kind === 'results' && !request.socket.readable) {
      rollBackAbandoned(reply, dataRequest, result.json);
    } else {
      sendDataReply(reply, kind, withRetryHint(result, dataRequest));
    }
  });
};

/** Otherwise each transaction that a crashed client left waiting would block writes in turn. */
const rollBackAbandoned = (reply: FastifyReply, open: DataRequest, json: Uint8Array): void => {
  const { id } = JSON.parse(Buffer.from(json).toString()) as { readonly id: string };
  const message = 'The connection was closed; keep it open until the response arrives';
  reply.server.services.data.run(
    { ...open, kind: 'transaction-rollback', transactionId: id },
    () => {
      sendError(reply, errorResponse('transaction_ended', message, 'no'));
    },
  );
};

const renderBitsOf = (kind: DataRequest['kind'], parameters: QueryParameters): number =>
  renderBits.wanted |
  (parameters.timings ? renderBits.timings : 0) |
  (parameters.associative ? renderBits.associative : 0) |
  (parameters.blobArray ? renderBits.blobArray : 0) |
  (kind === 'execute' || kind === 'query' ? 0 : renderBits.rows) |
  (parameters.rawValues ? renderBits.rawValues : 0) |
  (parameters.qualifyColumns && kind !== 'execute' ? renderBits.qualifyColumns : 0);

/** The data service returns a complete body for these, instead of the elements of `results`. */
const kindsWithOwnBody: ReadonlySet<DataRequest['kind']> = new Set([
  'transaction-open',
  'transaction-commit',
  'transaction-rollback',
]);

const sendDataReply = (reply: FastifyReply, kind: DataRequest['kind'], result: DataReply): void => {
  switch (result.kind) {
    case 'results':
      // rqlite names no node when the request failed as a whole.
      if (result.error === '') setServedBy(reply, result.servedBy);
      if (result.warning !== '') reply.header('x-stockade-warning', result.warning);
      if (kindsWithOwnBody.has(kind)) sendJsonText(reply, Buffer.from(result.json).toString());
      else sendResults(reply, result);
      return;
    case 'redirect':
      redirectTo(reply.type(jsonType), result.apiUrl);
      return;
    case 'error':
      sendError(reply, result.response);
      return;
    case 'relayed': {
      const body = Buffer.from(result.json);
      if (body.toString('latin1').endsWith('"applied":"yes"}')) sendAppliedError(reply, body);
      else reply.code(result.status).type(jsonType).send(body);
      return;
    }
    default:
      unreachable(result);
  }
};

interface Results {
  /** The elements of `results`, without the brackets. */
  readonly json: Uint8Array;
  /** The top-level error, or an empty string. */
  readonly error: string;
  /** 0 if no log entry was written. */
  readonly raftIndex: number;
}

/** Sends rqlite's `{"results": [...]}` envelope. */
export const sendResults = (
  reply: FastifyReply,
  { json, error, raftIndex }: Results,
): FastifyReply => {
  const { parameters, user } = reply.request.state;
  const tail = {
    error,
    seconds: elapsedSeconds(reply.request),
    raftIndex: parameters.raftIndex ? raftIndex : 0,
  };
  const body = Buffer.concat(renderResultsBody(json, tail, parameters.pretty));
  if (reply.server.services.unsentResponses.fits(user, body.length))
    return reply.type(jsonType).send(body);
  const message = 'Too many large results are still unread; ask for fewer rows, or try again later';
  return sendError(reply, errorResponse('result_too_large', message, raftIndex > 0 ? 'yes' : 'no'));
};

const sendError = (reply: FastifyReply, error: ErrorResponse): FastifyReply => {
  const response = withApplied(error, reply.request.state.config.mutates === true);
  return response.applied === 'yes'
    ? sendAppliedError(reply, renderErrorBody(response, reply.request.id))
    : reply.send(new HttpError(response));
};

/** An error after the write was applied has status 200, because clients retry on a 5xx. */
const sendAppliedError = (reply: FastifyReply, errorBody: Buffer): FastifyReply =>
  reply.type(jsonType).send(`{"results":[],${errorBody.toString('utf8', 1)}`);

/** Queues a write. Responds at once, or with `?wait` when the write is done. */
export const queueStatements = async (
  reply: FastifyReply,
  parsed: Statements | BodyFault,
): Promise<FastifyReply> => {
  const { request } = reply;
  const { wait, noLeader } = request.state.parameters;
  // An empty request with ?wait asks when everything before it has been written.
  const isFlush = wait && 'fault' in parsed && parsed.fault === noStatements;
  const statements = isFlush ? emptyRequest : requireValid(parsed);
  if (idempotencyKeyOf(request) !== '') {
    throw new CodedError(
      'bad_request',
      'A queued write is merged with others and cannot be deduplicated',
      {
        hint: 'Send it without queue, or without an Idempotency-Key.',
      },
    );
  }
  if (!noLeader) await waitForLeader(request);
  const { sequence, fault } = await enqueue(request, statements);
  // A SQL error has status 200, as it does without the queue.
  if (fault !== undefined && fault.code !== 'statement_failed' && fault.applied !== 'yes') {
    throw new HttpError(errorResponse(fault.code, fault.message, fault.applied));
  }
  const tail = {
    error: fault?.message ?? '',
    seconds: elapsedSeconds(request),
    sequence,
    raftIndex: 0,
  };
  const body = renderResultsBody(Buffer.alloc(0), tail, request.state.parameters.pretty);
  return reply.type(jsonType).send(Buffer.concat(body));
};

interface QueueResult {
  readonly sequence: bigint;
  readonly fault: QueueFault | undefined;
}

/** Status 408 as in rqlite. The write stays in the queue. */
const waitTimeout = { ...errorResponse('timeout', 'queue wait timeout', 'unknown'), status: 408 };

const enqueue = (request: FastifyRequest, statements: Statements): Promise<QueueResult> =>
  new Promise((resolve, reject) => {
    const { queue, audit } = request.server.services;
    const { wait, timeoutMs, transaction } = request.state.parameters;
    const principal = principalOf(request);
    let sequence = 0n;
    let timer: NodeJS.Timeout | undefined;
    const write = {
      ...statements,
      user: principal.name,
      tables: principal.tables,
      atomic: transaction && mayApplyPartially(statements),
      requestId: request.id,
      clientAddress: request.state.connection.address,
      bytes: bodyOf(request).length,
      done: (fault: QueueFault | undefined) => {
        clearTimeout(timer);
        // The response no longer shows this denial, so it would not be audited otherwise.
        if (fault?.code === 'permission_denied' && (!wait || request.state.responded)) {
          audit.recordDenial(request, fault.code, principal.name);
        }
        resolve({ sequence, fault });
      },
    };
    queue.push(write, (queued) => {
      if (queued.kind === 'queued') {
        sequence = queued.sequence;
        if (wait)
          timer = setTimeout(() => reject(new HttpError({ ...waitTimeout, sequence })), timeoutMs);
        else resolve({ sequence, fault: undefined });
      } else if (queued.kind === 'full') {
        reject(new CodedError('queue_full', 'The write queue is full; try again'));
      } else {
        reject(new CodedError('shutting_down', 'This node is stopping and takes no new requests'));
      }
    });
  });

/** Some clients always ask for a transaction. One statement needs none, unless it has OR FAIL. */
const mayApplyPartially = ({ texts, statements }: Statements): boolean =>
  statements.length > 1 || /;\s*\S|\bfail\b/i.test(texts[0] ?? '');

const resultsPrefix = Buffer.from('{"results":[');
const resultsSuffix = Buffer.from(']}');

/** The keys after `results`. Values that are empty, zero or undefined are omitted. */
export interface BodyTail {
  readonly error: string;
  readonly seconds: number | undefined;
  readonly sequence?: bigint;
  readonly raftIndex: number;
}

/** Renders the body in rqlite's key order, as a list of buffers so that results are not copied. */
const renderResultsBody = (
  json: Uint8Array,
  tail: BodyTail,
  pretty: boolean,
): readonly Buffer[] => {
  const error = tail.error === '' ? '' : `,"error":${goJsonString(tail.error)}`;
  const time = tail.seconds === undefined || tail.seconds === 0 ? '' : `,"time":${tail.seconds}`;
  const index = tail.raftIndex === 0 ? '' : `,"raft_index":${tail.raftIndex}`;
  const sequence = tail.sequence === undefined ? '' : `,"sequence_number":${tail.sequence}`;
  const extraFields = `${error}${time}${sequence}${index}`;
  const parts = [
    resultsPrefix,
    Buffer.isBuffer(json) ? json : Buffer.from(json.buffer, json.byteOffset, json.byteLength),
    extraFields === '' ? resultsSuffix : Buffer.from(`]${extraFields}}`),
  ];
  return pretty ? prettyParts(parts) : parts;
};
