// A pipeline that a client may send again whenever it has no response. Each write is applied once
// (attempt.ts). A transaction is never replayed: its COMMIT is looked up. Both transports serve it
// here (repeatable-routes.ts). See "Repeating requests" in docs/reference/libsql.md.

import type { FastifyRequest } from 'fastify';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { type Awaitable, andThen } from '#base/io/awaitable.ts';
import { atOnce, type Sliced } from '#base/sliced.ts';
import type { ErrorResponse } from '#http/error-response.ts';
import { callerOf } from '#http/plugins/auth.ts';
import { isTransactionId } from '#protocol/command.ts';
import { formatMark, markPattern } from '#protocol/mark.ts';
import { isDenial } from '#service/caller.ts';
import { splitSql } from '#service/sql-text.ts';
import { Attempt, DeadlineMissed, Interrupted, isTransient, OutcomeUnknown } from './attempt.ts';
import { type Baton, formatBaton, type IdleState, parseBaton } from './batons.ts';
import type { Defaults } from './data-client.ts';
import { hasEnded } from './failures.ts';
import {
  Failure,
  pipelineBody,
  requestFailure,
  requestsFrom,
  type StreamRequest,
} from './messages.ts';
import type { Pieces } from './response-body.ts';
import { emptyOutput, renderResult } from './results.ts';
import { batonMembers, type Exchange, renderFailure, type Sending, serve } from './serve.ts';
import { ExpiredBaton, type Stream } from './stream.ts';

export const keySchema = Type.String({
  description: 'The same for all attempts at one request.',
  // The number of each write is appended.
  title: 'one header of 1 to 100 printable characters without spaces',
  pattern: '^[!-~]{1,100}$',
});

export const markSchema = Type.String({
  description: 'From a response that preceded the first attempt. A write needs it.',
  title: 'the header Stockade-Mark of a response',
  pattern: markPattern.source,
});

export const repeatableBody = Type.Object({
  ...pipelineBody.properties,
  plain_values: Type.Optional(
    Type.Boolean({ description: 'Lets the values of rows be plain JSON, where that is exact.' }),
  ),
  guard_replace: Type.Optional(
    Type.Boolean({ description: 'Refuses a REPLACE that could run the action of a foreign key.' }),
  ),
});

/** The headers of a request, or the head of a call. */
export interface AttemptFields {
  readonly key: string;
  readonly mark: string | undefined;
  readonly isRepeat: boolean;
  readonly number: number | undefined;
  readonly timeoutMs: number | undefined;
}

export interface Pipeline {
  readonly baton: string | null;
  readonly requests: readonly StreamRequest[];
  readonly guardsReplace: boolean;
  readonly readsPlainValues: boolean;
}

/** @throws CodedError `bad_request` */
export function* pipelineFrom(body: Type.Static<typeof repeatableBody>): Sliced<Pipeline> {
  const requests = yield* requestsFrom(body.requests);
  const { guard_replace: guardsReplace = false, plain_values: readsPlainValues = false } = body;
  return { baton: body.baton ?? null, requests, guardsReplace, readsPlainValues };
}

/** An exchange whose responses have the current mark, and which can fail as a whole. */
export interface RepeatableExchange extends Exchange {
  readonly startedMs: number;
  readonly socketSide?: SocketSide;
  /** With `cluster`, the client is the shell, which is also told the state of its transaction. */
  readonly defaults?: Defaults;
  /** Called when the attempt fails, although a part of its body may have been sent. */
  breakOff(): void;
  /** Sends the `refusalOf` an error. */
  fail(error: unknown, mayBeApplied: boolean, mark?: string): Sending;
}

/** What a socket adds to a call: it keeps transactions (held-streams.ts), and ends them with it. */
export interface SocketSide {
  take(handle: string): Stream | undefined;
  drop(handle: string): void;
  /** Returns the handle for the next call. */
  hold(stream: Stream): string;
  /** Rolls back the stream's transaction if the client leaves, even during a step. */
  watch(stream: Stream): void;
  /** Lets the call run to its end even then. */
  outliveClient(): void;
}

const transactionClosed = new Failure(
  'TRANSACTION_CLOSED',
  'Nothing of this transaction was committed; start again (its leader or a response was lost, or it has expired)',
);

const writerBusy = new Failure(
  'SQLITE_BUSY',
  "database is locked: other work held the writer until shortly before the call's deadline",
);

/** Runs one attempt, and sends its response. @throws CodedError `bad_request`, before anything */
export const serveRepeatable = async (
  exchange: RepeatableExchange,
  { key, mark, isRepeat, number, timeoutMs }: AttemptFields,
  pipeline: Pipeline,
): Promise<void> => {
  const start = startingStateFrom(pipeline.baton);
  const baton =
    pipeline.baton === null || start !== null ? undefined : continuationFrom(pipeline.baton);
  const attempt = new Attempt({
    key,
    mark,
    isRepeat,
    number: number ? Math.min(number, numberMax) : undefined,
    remainingWaitMs: timeoutMs === undefined ? undefined : countdownOf(exchange, timeoutMs),
    isWithdrawal: (number ?? 1) > 1 && (timeoutMs ?? Infinity) <= 1,
    hasBaton: baton !== undefined,
    closes: closesStream(pipeline.requests),
  });
  try {
    requireLog(exchange.request);
    // The shell cannot name its first state, because that depends on the cluster.
    const reportsState = start !== null || exchange.defaults === 'cluster';
    if (baton === undefined) await run(exchange, attempt, pipeline, start, reportsState);
    else await (isRepeat ? repeatWithBaton : continueStream)(exchange, attempt, pipeline, baton);
  } catch (error) {
    const { stoppedBy = error, mayBeApplied } = attempt;
    await exchange.fail(stoppedBy, mayBeApplied, currentMark(exchange.request));
  }
};

/** @throws CodedError `not_ready` */
const requireLog = ({ server }: FastifyRequest): void => {
  if (server.services.backend.view.history === '')
    throw new CodedError('not_ready', 'This node has no log yet; try again');
};

/** The numbers travel between nodes in 32 bits, which as milliseconds are 49 days. */
const numberMax = 2 ** 32 - 1;

/** The last third of a client's time, up to this, is for the write itself and its response. */
const reserveMsMax = 1000;

/** Returns a function for `AttemptOptions.remainingWaitMs`. */
const countdownOf = ({ request, startedMs }: RepeatableExchange, timeoutMs: number) => {
  const { nowMs } = request.server.services;
  const endMs = startedMs + Math.min(timeoutMs, numberMax) - Math.min(timeoutMs / 3, reserveMsMax);
  return () => endMs - nowMs();
};

/** Undefined while the node has no log. */
export const currentMark = ({ server }: FastifyRequest): string | undefined => {
  const { history, commitIndex } = server.services.backend.view;
  return history === '' ? undefined : formatMark(history, commitIndex);
};

/**
 * The response to an attempt that fails as a whole.
 *
 * @param mayBeApplied whether the attempt may have written before it failed
 * @param report logs and counts an error that is not one of this route's outcomes
 */
export const refusalOf = (
  error: unknown,
  mayBeApplied: boolean,
  report: () => ErrorResponse,
): { readonly status: number; readonly body: string } => {
  const refusal = (status: number, failure: Failure, isUnknown: boolean, retry = false) => ({
    status,
    body: renderFailure(failure, { applied: isUnknown ? 'unknown' : 'no', retry }),
  });
  if (error instanceof OutcomeUnknown)
    return refusal(500, new Failure('OUTCOME_UNKNOWN', error.message), true);
  if (error instanceof DeadlineMissed) return refusal(503, writerBusy, mayBeApplied);
  if (error instanceof ExpiredBaton && !mayBeApplied) return refusal(409, transactionClosed, false);
  const response = report();
  const isUnknown = mayBeApplied || response.applied !== 'no';
  const retry = isUnknown || error instanceof Interrupted || isTransient(response.code);
  return refusal(response.status, requestFailure(response), isUnknown, retry);
};

/** Runs the pipeline. @throws what stopped the attempt; as `serve` */
const run = (
  exchange: RepeatableExchange,
  attempt: Attempt,
  { requests, guardsReplace, readsPlainValues }: Pipeline,
  baton: string | Stream | null,
  reportsState: boolean,
): Promise<void> => {
  const mayBeExpired = typeof baton === 'string' && endingOf(requests) === 'rollback';
  const checked = (text: string): string => {
    if (attempt.stoppedBy === undefined) return text;
    exchange.breakOff();
    throw attempt.stoppedBy;
  };
  const { defaults = 'libsql' } = exchange;
  const opening = { baton, mayBeExpired, defaults, attempt, guardsReplace, readsPlainValues };
  return serve(exchange, opening, (interpreter, stream) => {
    exchange.socketSide?.watch(stream);
    return andThen(
      interpreter.runPipeline(requests, () => suspend(exchange, stream, reportsState)),
      (body) => (typeof body === 'string' ? checked(body) : allChecked(body, checked)),
    );
  });
};

async function* allChecked(pieces: Pieces, checked: (text: string) => string) {
  for await (const piece of pieces) yield checked(piece);
}

/**
 * A baton of this route: `r~HISTORY~TRANSACTION~BATON`. A lookup needs the first two, even if the
 * stream's state was too large for its own baton, and was lost with the leader. It begins with
 * `rs~` if the stream began from a state.
 */
interface Continuation {
  readonly history: string;
  /** Undefined unless the stream holds the writer. */
  readonly transactionId: string | undefined;
  /** See batons.ts and held-streams.ts. */
  readonly streamBaton: string;
  readonly reportsState: boolean;
}

/** Returns the members of the response that follow its results. */
const suspend = (
  exchange: RepeatableExchange,
  stream: Stream,
  reportsState: boolean,
): Awaitable<string> => {
  if (exchange.defaults !== 'cluster') return continuationMembers(exchange, stream, reportsState);
  const status = `"transaction":${JSON.stringify(stream.transactionStatus)}`;
  return andThen(
    continuationMembers(exchange, stream, reportsState),
    (rest) => `${status},${rest}`,
  );
};

const continuationMembers = (
  { request, socketSide }: RepeatableExchange,
  stream: Stream,
  reportsState: boolean,
): Awaitable<string> => {
  const membersOf = (streamBaton: string, state: IdleState | undefined): string => {
    const { history } = request.server.services.backend.view;
    const prefix = reportsState ? 'rs' : 'r';
    const id = stream.writerTransactionId ?? '';
    const members = batonMembers(`${prefix}~${history}~${id}~${streamBaton}`);
    if (!reportsState || state === undefined) return members;
    return `${members},"state":${JSON.stringify(formatBaton({ state }))}`;
  };
  if (socketSide !== undefined && !stream.isAutocommit && stream.closedError === undefined) {
    // The stream may have come from a baton, which the leader has yet to accept.
    return andThen(stream.checkBaton(), () => {
      const state = reportsState && stream.holdsWriter ? stream.idleState : undefined;
      return membersOf(socketSide.hold(stream), state && afterTransaction(state));
    });
  }
  return andThen(stream.suspend(), (baton) =>
    baton === null ? batonMembers(null) : membersOf(formatBaton(baton), idleStateOf(baton)),
  );
};

/** The pragmas and counters that the stream has outside a transaction, or will have after it. */
const idleStateOf = ({ state, transaction }: Baton): IdleState | undefined =>
  state ?? (transaction && afterTransaction(transaction));

const afterTransaction = ({ pragmas, counters }: IdleState): IdleState => ({
  pragmas: pragmas.filter((name) => name !== 'defer_foreign_keys'),
  counters,
});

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

/** The part of a baton that a socket may know as a handle. */
export const streamBatonOf = (baton: string): string => baton.split('~', 4)[3] ?? '';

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
  exchange: RepeatableExchange,
  attempt: Attempt,
  pipeline: Pipeline,
  baton: Continuation,
): Promise<void> => {
  const { socketSide } = exchange;
  const isCommit = endingOf(pipeline.requests) === 'commit';
  if (isCommit) socketSide?.outliveClient();
  const stream = socketSide?.take(baton.streamBaton) ?? baton.streamBaton;
  try {
    return await run(exchange, attempt, pipeline, stream, baton.reportsState);
  } catch (error) {
    if (!(error instanceof ExpiredBaton) || attempt.mayBeApplied) throw error;
    // The baton is unknown or used. A proxy may have sent this request twice, so treat it as a
    // repeat. Roll back first: the lookup of a repeat commits a transaction that is still open, and
    // a used baton must not commit.
    if (isCommit) await rollBack(exchange, baton.transactionId);
    return repeatWithBaton(exchange, attempt, pipeline, baton);
  }
};

/** Serves a repeat of a request with a baton. It needs no state of the stream, and runs no SQL. */
const repeatWithBaton = async (
  exchange: RepeatableExchange,
  attempt: Attempt,
  { requests }: Pipeline,
  baton: Continuation,
): Promise<void> => {
  const ending = endingOf(requests);
  try {
    if (ending === 'commit') await commitOrLookUp(exchange, attempt, baton);
    else abandonTransaction(exchange, baton.transactionId);
  } finally {
    // The socket still has the stream if the first attempt never arrived.
    exchange.socketSide?.drop(baton.streamBaton);
  }
  if (!closesStream(requests)) throw new ExpiredBaton();
  if (ending === undefined) throw new OutcomeUnknown('its COMMIT was not sent by itself');
  const results = requests.map(({ type }) => {
    const fields = type === 'execute' ? `,"result":${renderResult(emptyOutput)}` : '';
    const mode = type === 'get_autocommit' ? ',"is_autocommit":true' : '';
    return `{"type":"ok","response":{"type":"${type}"${fields}${mode}}}`;
  });
  await exchange.send(`{"results":[${results.join()}],${batonMembers(null)}}`);
};

/**
 * Resolves if the transaction is committed, by an earlier attempt or by this one.
 *
 * @throws ExpiredBaton if it never will be; OutcomeUnknown; Interrupted
 */
const commitOrLookUp = async (
  exchange: Exchange,
  attempt: Attempt,
  { history, transactionId }: Continuation,
): Promise<void> => {
  if (transactionId === undefined) throw new ExpiredBaton();
  const { data, backend } = exchange.request.server.services;
  try {
    await data.run(callerOfExchange(exchange), { kind: 'transaction-commit', transactionId });
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    const { code, message, details } = error;
    if (isDenial(code)) throw new OutcomeUnknown(message);
    if (!hasEnded(code)) {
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
const rollBack = async (exchange: Exchange, transactionId: string | undefined) => {
  if (transactionId === undefined) return;
  const { data } = exchange.request.server.services;
  try {
    await data.run(callerOfExchange(exchange), { kind: 'transaction-rollback', transactionId });
  } catch (error) {
    if (!(error instanceof CodedError) || !hasEnded(error.code)) throw error;
  }
};

/** Frees the writer without waiting. If that fails, the transaction ends when its time is up. */
export const abandonTransaction = (exchange: Exchange, transactionId: string | undefined): void => {
  rollBack(exchange, transactionId).catch(() => undefined);
};

const callerOfExchange = ({ request, requestId, charge, connection }: Exchange) =>
  callerOf(request, requestId, charge, connection);
