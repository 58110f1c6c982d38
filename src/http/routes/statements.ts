// Carries statements from an HTTP request to the data service or the write queue, and the result
// back.

import type { FastifyReply, FastifyRequest } from 'fastify';
import { CodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import { withTimeout } from '#base/io/timers.ts';
import {
  type ErrorResponse,
  errorResponse,
  errorResponseFrom,
  renderErrorBody,
  withApplied,
} from '#http/error-response.ts';
import { goJsonString, jsonType, prettyParts } from '#http/go-json.ts';
import {
  type BodyFault,
  noStatements,
  statementsFromJson,
  statementsFromTextBody,
} from '#http/parse-request.ts';
import { callerOf } from '#http/plugins/auth.ts';
import { bodyOf } from '#http/plugins/bodies.ts';
import { HttpError } from '#http/plugins/errors.ts';
import { fitsResponse, sendStream } from '#http/plugins/responses.ts';
import type { QueryParameters } from '#http/query-parameters.ts';
import type { Sql } from '#protocol/command.ts';
import { renderBits } from '#protocol/outcome.ts';
import { bufferOf } from '#protocol/protobuf.ts';
import {
  type DataRequest,
  type DataResult,
  Redirect,
  type SqlRequest,
  transactionBodyOf,
} from '#service/data-request.ts';
import { inSlices } from '#service/time-slices.ts';
import { elapsedSeconds, redirectTo, sendJson, setServedBy, waitForLeader } from './replies.ts';

const emptyRequest: Sql = { texts: [], statements: [] };

type Parsed = Sql | BodyFault;

export const parseJsonBody = (request: FastifyRequest): Parsed | Promise<Parsed> => {
  const { bodies, memory, rqliteHabits } = request.server.services;
  const unstated = rqliteHabits ? 'blob' : 'refused';
  const hexStrings = request.state.parameters.rawValues ? 'text' : unstated;
  const parsing = statementsFromJson(
    bodyOf(request),
    bodies.bytesMax,
    memory.valuesMax,
    hexStrings,
  );
  return inSlices(request.state.user, parsing);
};

/** Parses a text/plain body as one SQL text, and any other body as JSON. */
export const parseBody = (request: FastifyRequest): Parsed | Promise<Parsed> => {
  const body = bodyOf(request);
  const isText = /^text\/plain/i.test(request.headers['content-type'] ?? '');
  return isText ? statementsFromTextBody(body) : parseJsonBody(request);
};

/** @throws CodedError `bad_request` */
export const requireValid = (parsed: Parsed): Sql => {
  if ('fault' in parsed) throw new CodedError('bad_request', parsed.fault);
  return parsed;
};

/** Runs statements and sends the response. @throws CodedError `bad_request` */
export const runStatements = (
  reply: FastifyReply,
  kind: SqlRequest['kind'],
  parsed: Parsed,
  transactionId?: string,
): Promise<void> => {
  const { texts, statements } = requireValid(parsed);
  const { transaction } = reply.request.state.parameters;
  const honoursKey = kind === 'execute' || kind === 'request';
  const idempotencyKey = honoursKey ? idempotencyKeyOf(reply.request) : undefined;
  return runRequest(reply, { kind, texts, statements, transaction, transactionId, idempotencyKey });
};

/** The route must validate the header in its schema. */
export const idempotencyKeyOf = ({ headers }: FastifyRequest): string | undefined =>
  headers['idempotency-key']?.toString();

/** Runs a data request with the options of the query string, and sends the response. */
export const runRequest = async (reply: FastifyReply, dataRequest: DataRequest): Promise<void> => {
  const { request } = reply;
  const { parameters } = request.state;
  const { kind } = dataRequest;
  try {
    const options = { ...parameters, render: renderBitsOf(kind, parameters) };
    const result = await reply.server.services.data.run(callerOf(request), dataRequest, options);
    if (result.kind !== 'rows') {
      invariant(result.kind !== 'stream' && result.kind !== 'described', 'only streams ask for it');
      if (result.kind === 'opened' && kind === 'transaction-open' && !request.socket.readable)
        await rollBackAbandoned(request, result.id);
      setServedBy(reply, result.servedBy);
      return sendJson(reply, transactionBodyOf(result));
    }
    // rqlite names no node when the request failed as a whole.
    if (result.error === '') setServedBy(reply, result.servedBy);
    if (result.warning !== '') reply.header('x-stockade-warning', result.warning);
    // Not awaited, or this function would keep the first chunk in memory until the last is sent.
    return result.rest === undefined ? sendResults(reply, result) : streamResults(reply, result);
  } catch (error) {
    if (error instanceof Redirect) return redirectTo(reply.type(jsonType), error.apiUrl);
    if (!(error instanceof CodedError)) throw error;
    return sendError(reply, withRetryHint(errorResponseFrom(error), dataRequest));
  }
};

/** Otherwise each transaction that a crashed client left waiting would block writes in turn. */
const rollBackAbandoned = async (request: FastifyRequest, id: string): Promise<never> => {
  await request.server.services.data
    .run(callerOf(request), { kind: 'transaction-rollback', transactionId: id })
    .catch(() => undefined);
  const message = 'The connection was closed; keep it open until the response arrives';
  throw new CodedError('transaction_ended', message);
};

/** Tells the client how to retry safely if the outcome of a keyed write or a commit is unknown. */
const withRetryHint = (response: ErrorResponse, request: DataRequest): ErrorResponse => {
  const isCommit = request.kind === 'transaction-commit';
  const hasKey = 'idempotencyKey' in request && request.idempotencyKey !== undefined;
  if (response.applied !== 'unknown' || !(hasKey || isCommit)) return response;
  const hint = isCommit
    ? 'commit again, at any node'
    : 'send it again with the same Idempotency-Key';
  return { ...response, message: `${response.message}; ${hint}: it is applied once` };
};

const renderBitsOf = (kind: DataRequest['kind'], parameters: QueryParameters): number =>
  renderBits.wanted |
  (parameters.timings ? renderBits.timings : 0) |
  (parameters.associative ? renderBits.associative : 0) |
  (parameters.blobArray ? renderBits.blobArray : 0) |
  (kind === 'execute' || kind === 'query' ? 0 : renderBits.rows) |
  (parameters.rawValues ? renderBits.rawValues : 0) |
  (parameters.qualifyColumns && kind !== 'execute' ? renderBits.qualifyColumns : 0);

/** Sends rqlite's `{"results": [...]}` envelope. */
export const sendResults = (
  reply: FastifyReply,
  { json, error, raftIndex }: Pick<DataResult, 'json' | 'error' | 'raftIndex'>,
): FastifyReply => {
  const { parameters } = reply.request.state;
  const tail = tailOf(reply.request, error, raftIndex);
  const body = Buffer.concat(renderResultsBody(json, tail, parameters.pretty));
  if (fitsResponse(reply.request, body.length)) return reply.type(jsonType).send(body);
  return sendError(
    reply,
    errorResponse('result_too_large', unreadMessage, raftIndex > 0 ? 'yes' : 'no'),
  );
};

const unreadMessage =
  'Too many large results are still unread; ask for fewer rows, or try again later';

const tailOf = (request: FastifyRequest, error: string, raftIndex: number): BodyTail => ({
  error,
  seconds: elapsedSeconds(request),
  raftIndex: request.state.parameters.raftIndex ? raftIndex : 0,
});

/**
 * Sends the same envelope as fast as the client reads it. After an error the key of the rows is
 * repeated without them, so that a client that overlooks the error sees no partial result.
 *
 * @throws CodedError `result_too_large` before anything is sent
 */
const streamResults = (reply: FastifyReply, first: DataResult): Promise<FastifyReply> => {
  const { request } = reply;
  const { parameters } = request.state;
  const { raftIndex, rest } = first;
  const requireMemory = (chunk: DataResult): DataResult => {
    if (fitsResponse(reply.request, chunk.json.length)) return chunk;
    chunk.rest?.close();
    throw new CodedError('result_too_large', unreadMessage);
  };
  async function* chunksFrom(chunk: DataResult): AsyncGenerator<Uint8Array> {
    yield resultsPrefix;
    yield chunk.json;
    let error = '';
    try {
      while (chunk.rest !== undefined) {
        chunk = requireMemory(await chunk.rest.next());
        yield chunk.json;
      }
    } catch (thrown) {
      error = errorResponseFrom(thrown).message;
      const noRows = parameters.associative ? '"rows":[]' : '"values":null';
      yield Buffer.from(`],${noRows},"error":${goJsonString(error)}}`);
    }
    yield renderTail(tailOf(request, error, raftIndex));
  }
  const chunks = chunksFrom(requireMemory(first));
  const source = { bytes: undefined, chunks, release: () => rest?.close() };
  return sendStream(reply.type(jsonType), source).then(() => reply);
};

/** An error after the write was applied has status 200, because clients retry on a 5xx. */
const sendError = (reply: FastifyReply, error: ErrorResponse): FastifyReply => {
  const response = withApplied(error, reply.request.state.config.mutates === true);
  if (response.applied !== 'yes') return reply.send(new HttpError(response));
  const body = renderErrorBody(response, reply.request.id);
  return reply.type(jsonType).send(Buffer.from(`{"results":[],${body.toString('utf8', 1)}`));
};

/** Queues a write. Responds at once, or with `?wait` when the write is done. */
export const queueStatements = async (reply: FastifyReply, parsed: Parsed): Promise<void> => {
  const { request } = reply;
  const { wait, noLeader, timeoutMs, transaction } = request.state.parameters;
  // An empty request with ?wait asks when everything before it has been written.
  const isFlush = wait && 'fault' in parsed && parsed.fault === noStatements;
  const statements = isFlush ? emptyRequest : requireValid(parsed);
  if (request.headers['idempotency-key'] !== undefined) {
    throw new CodedError(
      'bad_request',
      'A queued write is merged with others and cannot be deduplicated',
      {
        hint: 'Send it without queue, or without an Idempotency-Key.',
      },
    );
  }
  if (!noLeader) await waitForLeader(request);
  const { sequence, written } = await request.server.services.queue.push({
    ...statements,
    caller: callerOf(request),
    atomic: transaction && mayApplyPartially(statements),
    isAcknowledged: !wait,
    bytes: bodyOf(request).length,
  });
  const fault = wait ? await withTimeout(written, timeoutMs, 'timeout' as const) : undefined;
  if (fault === 'timeout') throw new HttpError({ ...waitTimeout, sequence });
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

/** Status 408 as in rqlite. The write stays in the queue. */
const waitTimeout = { ...errorResponse('timeout', 'queue wait timeout', 'unknown'), status: 408 };

/** Some clients always ask for a transaction. One statement needs none, unless it has OR FAIL. */
const mayApplyPartially = ({ texts, statements }: Sql): boolean =>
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
  const parts = [resultsPrefix, bufferOf(json), renderTail(tail)];
  return pretty ? prettyParts(parts) : parts;
};

const renderTail = (tail: BodyTail): Buffer => {
  const error = tail.error === '' ? '' : `,"error":${goJsonString(tail.error)}`;
  const time = tail.seconds === undefined || tail.seconds === 0 ? '' : `,"time":${tail.seconds}`;
  const index = tail.raftIndex === 0 ? '' : `,"raft_index":${tail.raftIndex}`;
  const sequence = tail.sequence === undefined ? '' : `,"sequence_number":${tail.sequence}`;
  const extraFields = `${error}${time}${sequence}${index}`;
  return extraFields === '' ? resultsSuffix : Buffer.from(`]${extraFields}}`);
};
