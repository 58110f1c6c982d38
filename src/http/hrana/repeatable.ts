// `/v3/repeatable`: a pipeline that a client may send again whenever it has no response. Each write
// is applied once (attempt.ts). A transaction is never replayed: its COMMIT is looked up.
//
// It is a route of its own, because a server that ignored the headers would write twice.
// See "Repeating requests" in docs/reference/libsql.md.

import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import type { FastifyReply, FastifyRequest } from 'fastify';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { andThen } from '#base/io/awaitable.ts';
import { closedObject } from '#base/json/shapes.ts';
import { atOnce } from '#base/sliced.ts';
import { callerOf } from '#http/plugins/auth.ts';
import { prepareError } from '#http/plugins/errors.ts';
import { isDenial } from '#http/service/caller.ts';
import { inSlices } from '#http/time-slices.ts';
import { isTransactionId } from '#protocol/command.ts';
import { formatMark, markPattern } from '#protocol/mark.ts';
import { Attempt, DeadlineMissed, Interrupted, isTransient, OutcomeUnknown } from './attempt.ts';
import { type Baton, formatBaton, parseBaton } from './batons.ts';
import {
  Failure,
  pipelineBody,
  requestFailure,
  requestsFrom,
  type StreamRequest,
} from './messages.ts';
import type { Pieces } from './response-body.ts';
import { emptyOutput, renderResult } from './results.ts';
import {
  batonMembers,
  config,
  failed,
  pipelineResults,
  sendFailure,
  sendJson,
  serve,
} from './serve.ts';
import { splitSql } from './sql-text.ts';
import { ExpiredBaton, type Stream } from './stream.ts';

const wholeNumber = (description: string) =>
  Type.Optional(Type.String({ description, title: 'a whole number', pattern: '^[0-9]{1,16}$' }));

const headers = Type.Object({
  'idempotency-key': Type.String({
    description: 'The same for all attempts at one request.',
    // The number of each write is appended.
    title: 'one header of 1 to 100 printable characters without spaces',
    pattern: '^[!-~]{1,100}$',
  }),
  'stockade-mark': Type.Optional(
    Type.String({
      description: 'From a response that preceded the first attempt. A write needs it.',
      title: 'the header Stockade-Mark of a response',
      pattern: markPattern.source,
    }),
  ),
  'stockade-repeat': Type.Optional(
    Type.Enum(['1'], { description: 'An earlier attempt may have run.' }),
  ),
  'stockade-attempt': wholeNumber('Counts the attempts with this key, from 1.'),
  'stockade-timeout-ms': wholeNumber("The time until the client's deadline."),
});

const repeatableBody = Type.Object({
  ...pipelineBody.properties,
  guard_replace: Type.Optional(
    Type.Boolean({ description: 'Refuses a REPLACE that could run the action of a foreign key.' }),
  ),
});

const schema = {
  summary: 'Runs the requests of a libSQL client so that they can be repeated.',
  headers,
  body: repeatableBody,
  response: {
    200: closedObject(
      { ...pipelineResults.properties, state: Type.Optional(Type.String()) },
      { description: "One result for each request, as in Hrana's specification." },
    ),
    default: closedObject(
      {
        ...failed.properties,
        applied: Type.Enum(['no', 'unknown'], { description: 'Concerns only this attempt.' }),
        retry: Type.Boolean({ description: 'Whether another attempt may succeed.' }),
      },
      { description: 'The request failed as a whole. docs/reference/libsql.md has the codes.' },
    ),
  },
};

const transactionClosed = new Failure(
  'TRANSACTION_CLOSED',
  'Nothing of this transaction was committed; start again (its leader or a response was lost, or it has expired)',
);

const writerBusy = new Failure(
  'SQLITE_BUSY',
  "database is locked: other work held the writer until shortly before the call's deadline",
);

/** Serves `/v3/repeatable`. Its errors are `{ message, code, error, applied, retry }`. */
export const repeatableRoute: FastifyPluginAsyncTypebox = async (app) => {
  app.setErrorHandler(async (error, _request, reply) => sendError(reply, error, false));

  app.post('/v3/repeatable', { config, schema }, async (request, reply) => {
    const { body, headers: sent, state } = request;
    const requests = await inSlices(state.user, requestsFrom(body.requests));
    const sentBaton = body.baton ?? null;
    const start = startingStateFrom(sentBaton);
    const baton = sentBaton === null || start !== null ? undefined : continuationFrom(sentBaton);
    const isRepeat = sent['stockade-repeat'] !== undefined;
    const attempt = new Attempt({
      key: sent['idempotency-key'],
      mark: sent['stockade-mark'],
      isRepeat,
      number: numberFrom(sent['stockade-attempt']) || undefined,
      remainingWaitMs: countdownOf(request, numberFrom(sent['stockade-timeout-ms'])),
      hasBaton: baton !== undefined,
      closes: closesStream(requests),
    });
    try {
      requireLog(request);
      if (baton === undefined) return await run(reply, attempt, requests, start, start !== null);
      return await (isRepeat ? repeatWithBaton : continueStream)(reply, attempt, requests, baton);
    } catch (error) {
      addMark(reply);
      return sendError(reply, attempt.stoppedBy ?? error, attempt.mayBeApplied);
    }
  });
};

/** @throws CodedError `not_ready` */
const requireLog = ({ server }: FastifyRequest): void => {
  if (server.services.backend.view.history === '')
    throw new CodedError('not_ready', 'This node has no log yet; try again');
};

/** The numbers travel between nodes in 32 bits, which as milliseconds are 49 days. */
const numberFrom = (header: string | undefined): number | undefined =>
  header === undefined ? undefined : Math.min(Number(header), 2 ** 32 - 1);

/** The last third of a client's time, up to this, is for the write itself and its response. */
const reserveMsMax = 1000;

/** Returns a function for `AttemptOptions.remainingWaitMs`. */
const countdownOf = ({ server, state }: FastifyRequest, timeoutMs: number | undefined) => {
  if (timeoutMs === undefined) return undefined;
  const endMs = state.startedMs + timeoutMs - Math.min(timeoutMs / 3, reserveMsMax);
  return () => endMs - server.services.nowMs();
};

const addMark = (reply: FastifyReply): void => {
  const { history, commitIndex } = reply.server.services.backend.view;
  if (history !== '') reply.header('stockade-mark', formatMark(history, commitIndex));
};

/** @param mayBeApplied whether the attempt may have written before it failed */
const sendError = (reply: FastifyReply, error: unknown, mayBeApplied: boolean): FastifyReply => {
  if (error instanceof OutcomeUnknown) {
    const failure = new Failure('OUTCOME_UNKNOWN', error.message);
    return sendFailure(reply.code(500), failure, { applied: 'unknown', retry: false });
  }
  if (error instanceof DeadlineMissed) {
    const applied = mayBeApplied ? 'unknown' : 'no';
    return sendFailure(reply.code(503), writerBusy, { applied, retry: false });
  }
  if (error instanceof ExpiredBaton && !mayBeApplied)
    return sendFailure(reply.code(409), transactionClosed, { applied: 'no', retry: false });
  const response = prepareError(reply, error);
  const isUnknown = mayBeApplied || response.applied !== 'no';
  return sendFailure(reply, requestFailure(response), {
    applied: isUnknown ? 'unknown' : 'no',
    retry: isUnknown || error instanceof Interrupted || isTransient(response.code),
  });
};

/** Runs the pipeline. @throws what stopped the attempt; as `serve` */
const run = (
  reply: FastifyReply,
  attempt: Attempt,
  requests: readonly StreamRequest[],
  baton: string | null,
  reportsState: boolean,
): Promise<void> => {
  const mayBeExpired = baton !== null && endingOf(requests) === 'rollback';
  const guardsReplace = (reply.request.body as Type.Static<typeof repeatableBody>).guard_replace;
  const opening = { baton, mayBeExpired, attempt, guardsReplace: guardsReplace === true };
  const checked = (text: string): string => {
    if (attempt.stoppedBy !== undefined) {
      // A large response has already begun with status 200. Only a broken connection can still
      // tell the client that the attempt has failed.
      if (reply.sent) reply.raw.destroy();
      throw attempt.stoppedBy;
    }
    if (!reply.sent) addMark(reply);
    return text;
  };
  async function* allChecked(pieces: Pieces): AsyncGenerator<string> {
    for await (const piece of pieces) yield checked(piece);
  }
  return serve(reply, opening, (interpreter, stream) =>
    andThen(
      interpreter.runPipeline(requests, () => suspend(reply, stream, reportsState)),
      (body) => (typeof body === 'string' ? checked(body) : allChecked(body)),
    ),
  );
};

/**
 * A baton of this route: `r~HISTORY~TRANSACTION~BATON`. A lookup needs the first two, even if the
 * stream's state was too large for its own baton, and was lost with the leader. It begins with
 * `rs~` if the stream began from a state.
 */
interface Continuation {
  readonly history: string;
  /** Undefined unless the stream holds the writer. */
  readonly transactionId: string | undefined;
  /** See batons.ts. */
  readonly streamBaton: string;
  readonly reportsState: boolean;
}

/** Returns the members of the response that follow its results. */
const suspend = async (reply: FastifyReply, stream: Stream, reportsState: boolean) => {
  const baton = await stream.suspend();
  if (baton === null) return batonMembers(null);
  const { history } = reply.server.services.backend.view;
  const prefix = reportsState ? 'rs' : 'r';
  const id = stream.writerTransactionId ?? '';
  const members = batonMembers(`${prefix}~${history}~${id}~${formatBaton(baton)}`);
  return reportsState ? members + stateMember(baton) : members;
};

/** The pragmas and counters that the stream has outside a transaction, or will have after it. */
const stateMember = ({ state, transaction }: Baton): string => {
  const afterTransaction = transaction && {
    ...transaction,
    pragmas: transaction.pragmas.filter((name) => name !== 'defer_foreign_keys'),
  };
  const idle = state ?? afterTransaction;
  return idle === undefined ? '' : `,"state":${JSON.stringify(formatBaton({ state: idle }))}`;
};

/**
 * `s~STATE` begins a new stream with the pragmas and counters of an earlier one. The text has all
 * of that state, so a repeat begins from the same, and the pipeline may write.
 */
const startingStateFrom = (baton: string | null): string | null => {
  if (!baton?.startsWith('s~')) return null;
  const text = baton.slice('s~'.length);
  const { state, key } = parseBaton(text);
  return state !== undefined && key === undefined ? text : null;
};

/** @throws CodedError `bad_request`, because nothing is known about the stream of another baton */
const continuationFrom = (baton: string): Continuation => {
  const [prefix, history = '', id = '', streamBaton] = baton.split('~', 4);
  const reportsState = prefix === 'rs';
  const hasPrefix = prefix === 'r' || reportsState;
  if (hasPrefix && streamBaton !== undefined && (id === '' || isTransactionId(id)))
    return { history, transactionId: id || undefined, streamBaton, reportsState };
  const hint = 'Continue a stream on the route on which it began.';
  throw new CodedError('bad_request', 'The baton is not from this route', { hint });
};

const closesStream = (requests: readonly StreamRequest[]): boolean =>
  requests.some(({ type }) => type === 'close');

/** Longer than any way to write COMMIT or ROLLBACK without a comment. */
const endingCharactersMax = 64;

/** How a pipeline ends its transaction, if it closes its stream and does nothing else. */
const endingOf = (requests: readonly StreamRequest[]): 'commit' | 'rollback' | undefined => {
  const [first, ...others] = requests.filter(
    ({ type }) => type !== 'close_sql' && type !== 'get_autocommit',
  );
  if (first?.type === 'close' && others.length === 0) return 'rollback';
  if (first?.type !== 'execute' || others.length !== 1 || others[0]?.type !== 'close')
    return undefined;
  const text = first.statement.sql;
  if (typeof text !== 'string' || text.length > endingCharactersMax) return undefined;
  const [sql, ...further] = atOnce(splitSql(text));
  const kind = further.length === 0 ? sql?.kind : undefined;
  return kind === 'commit' || kind === 'rollback' ? kind : undefined;
};

/** Serves the first attempt at a request with a baton. */
const continueStream = async (
  reply: FastifyReply,
  attempt: Attempt,
  requests: readonly StreamRequest[],
  baton: Continuation,
): Promise<void> => {
  try {
    return await run(reply, attempt, requests, baton.streamBaton, baton.reportsState);
  } catch (error) {
    if (!(error instanceof ExpiredBaton) || attempt.mayBeApplied) throw error;
    // The baton is unknown or used. A proxy may have sent this request twice, so treat it as a
    // repeat. Roll back first: the lookup of a repeat commits a transaction that is still open, and
    // a used baton must not commit.
    if (endingOf(requests) === 'commit') await rollBack(reply.request, baton);
    return repeatWithBaton(reply, attempt, requests, baton);
  }
};

/** Serves a repeat of a request with a baton. It needs no state of the stream, and runs no SQL. */
const repeatWithBaton = async (
  reply: FastifyReply,
  attempt: Attempt,
  requests: readonly StreamRequest[],
  baton: Continuation,
): Promise<void> => {
  const ending = endingOf(requests);
  if (ending === 'commit') await commitOrLookUp(reply.request, attempt, baton);
  else abandon(reply.request, baton);
  if (!closesStream(requests)) throw new ExpiredBaton();
  if (ending === undefined) throw new OutcomeUnknown('its COMMIT was not sent by itself');
  const results = requests.map(({ type }) => {
    const fields = type === 'execute' ? `,"result":${renderResult(emptyOutput)}` : '';
    const mode = type === 'get_autocommit' ? ',"is_autocommit":true' : '';
    return `{"type":"ok","response":{"type":"${type}"${fields}${mode}}}`;
  });
  addMark(reply);
  return sendJson(reply, `{"results":[${results.join()}],${batonMembers(null)}}`);
};

/**
 * Resolves if the transaction is committed, by an earlier attempt or by this one.
 *
 * @throws ExpiredBaton if it never will be; OutcomeUnknown; Interrupted
 */
const commitOrLookUp = async (
  request: FastifyRequest,
  attempt: Attempt,
  { history, transactionId }: Continuation,
): Promise<void> => {
  if (transactionId === undefined) throw new ExpiredBaton();
  const { data, backend } = request.server.services;
  try {
    await data.run(callerOf(request), { kind: 'transaction-commit', transactionId });
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    const { code, message, details } = error;
    if (isDenial(code)) throw new OutcomeUnknown(message);
    if (code !== 'transaction_ended') {
      attempt.mayBeApplied = true;
      throw new Interrupted(code, message);
    }
    if ((details.applied ?? 'no') !== 'no') throw new OutcomeUnknown(message);
    if (history !== backend.view.history)
      throw new OutcomeUnknown('the cluster was rebuilt or recovered since the transaction began');
    throw new ExpiredBaton();
  }
};

/** Resolves when the transaction is not open. @throws CodedError */
const rollBack = async (request: FastifyRequest, { transactionId }: Continuation) => {
  if (transactionId === undefined) return;
  const { data } = request.server.services;
  try {
    await data.run(callerOf(request), { kind: 'transaction-rollback', transactionId });
  } catch (error) {
    if (!(error instanceof CodedError) || error.code !== 'transaction_ended') throw error;
  }
};

/** Frees the writer without waiting. If that fails, the transaction ends when its time is up. */
const abandon = (request: FastifyRequest, baton: Continuation): void => {
  rollBack(request, baton).catch(() => undefined);
};
