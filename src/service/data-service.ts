// The only way to run SQL. A protocol parses its messages, names a `Caller` and calls `run`. Every
// control is applied here, so none depends on the protocol or on the node that has the client:
//
//   credential, address, permissions   `RunningRequest.enter`, before each step and during it
//   size and memory                    `RunningRequests.admit`, `WaitingWrites.admit`
//   SQL sandbox and table rules        `RequestAuthorizer.authorize`
//   time limits                        reads.ts and writes.ts, from the caller's current rules
//   audit                              `DataService.run`; reads in `RequestAuthorizer.authorize`
//
// test/e2e/security/controls.test.ts runs each control against each protocol.

import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { CodedError, type ErrorCode, internalErrorMessage } from '#base/errors.ts';
import { InvariantError } from '#base/invariant.ts';
import { type Awaitable, andThen, orElse } from '#base/io/awaitable.ts';
import { transactionTotalMs } from '#base/limits.ts';
import type { AuthorizationResult } from '#protocol/authorization.ts';
import { isConcurrentId, type Sql } from '#protocol/command.ts';
import type { Holder, Level } from '#protocol/forward.ts';
import { IdleStreams } from '#replication/transactions/idle-streams.ts';
import type { AuthorizedSql, RequestAuthorizer } from './authorize.ts';
import type { Backend } from './backend.ts';
import { type Caller, isDenial } from './caller.ts';
import {
  continuedId,
  type DataReply,
  type DataRequest,
  type DataResult,
  defaultOptions,
  emptyResult,
  Redirect,
  type ReplyTo,
  SchemaChanged,
} from './data-request.ts';
import { forward } from './forwarding.ts';
import {
  leaderPollMs,
  leaderRetryMs,
  leaderWaitMs,
  lockedRetryMs,
  schemaAttemptsMin,
  schemaRetryMs,
} from './limits.ts';
import { ReadTransactions, type TransactionLimits } from './read-transactions.ts';
import {
  awaitInherited,
  awaitLevel,
  confirmLeader,
  hasLease,
  lacksInherited,
  type ReadLimits,
  Reads,
} from './reads.ts';
import {
  hasSql,
  type RunningRequest,
  type RunningRequests,
  type RunningSql,
} from './running-requests.ts';
import type { FailureCode } from './statement-counts.ts';
import type { StatementRecorder } from './statement-recorder.ts';
import {
  describe,
  isTransactionStep,
  runTransactionStep,
  type StepServices,
} from './transaction-steps.ts';
import { WaitingWrites } from './waiting-writes.ts';
import { originOf, proposeLoadStep, write } from './writes.ts';

export interface DataServiceOptions {
  readonly backend: Backend;
  readonly authorizer: RequestAuthorizer;
  readonly running: RunningRequests;
  readonly recorder: StatementRecorder;
  readonly reads: ReadLimits;
  readonly transactions: TransactionLimits;
  /** A monotonic clock, in milliseconds. */
  readonly nowMs: () => number;
  /** Logs an unexpected error. */
  readonly onFault: (requestId: string, error: unknown) => void;
}

/** What a request has spent on retries. */
interface Retries {
  schemaChanges: number;
  /** When it first found no leader. Detecting a silent leader can itself take seconds. */
  leaderLostMs: number | undefined;
  /** When its latest wait for a leader ended. */
  retriedMs: number;
}

const leadershipErrors: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'no_leader',
  'not_leader',
  'leadership_lost',
  'unreachable',
]);

/** An ordinary transaction sees the state of its BEGIN, and a concurrent one that of each step. */
const takesFreshView = (request: DataRequest): boolean =>
  request.kind === 'transaction-run'
    ? isConcurrentId(continuedId(request))
    : request.kind === 'transaction-open' || request.kind === 'describe';

/** No statement can start within this time. */
const expiredTimeoutMs = 0.001;

export class DataService {
  readonly #options: DataServiceOptions;
  readonly #reads: Reads;
  readonly #readTransactions: ReadTransactions;
  readonly #steps: StepServices;
  readonly #streams: IdleStreams;
  readonly #waitingWrites: WaitingWrites;
  /** Shared by all requests that wait for a leader. */
  #leaderPoll: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: DataServiceOptions) {
    this.#options = options;
    const { backend, authorizer, recorder } = options;
    this.#steps = { backend, authorizer, recorder, stepsInProgress: new Map(), migration: {} };
    this.#reads = new Reads(options.backend, options.reads, options.recorder);
    this.#readTransactions = new ReadTransactions(options.backend, options.transactions);
    this.#waitingWrites = new WaitingWrites(options.nowMs, options.transactions.idleMs);
    this.#streams = new IdleStreams(Math.max(transactionTotalMs, options.transactions.totalMs));
  }

  /**
   * Serves a request, here or at the leader. If the result has a `rest`, the caller must read it to
   * its end or close it.
   *
   * @throws CodedError; nothing was changed unless its `applied` says otherwise
   */
  run<Kind extends DataRequest['kind']>(
    caller: Caller,
    request: DataRequest & { readonly kind: Kind },
    options = defaultOptions,
  ): Promise<ReplyTo<Kind>> {
    let running: RunningRequest;
    try {
      running = this.#options.running.admit(caller, request, options);
    } catch (error) {
      return this.#failRequest({ caller, request, options }, error);
    }
    return this.#step(running, () => this.#serve(running)) as Promise<ReplyTo<Kind>>;
  }

  /** Counts a statement that its protocol has refused, so that it never came to `run`. */
  countFailure(code: FailureCode): void {
    this.#options.recorder.counts.addFailed(code);
  }

  /** Authorizes texts without running them, and returns a result for each. @throws CodedError */
  async check(caller: Caller, sql: Sql): Promise<readonly AuthorizationResult[]> {
    const { running: requests, authorizer } = this.#options;
    try {
      const running = requests.admit(caller, { kind: 'query', ...sql }, defaultOptions);
      return await running.race(authorizer.check(running, sql)).finally(() => running.end());
    } catch (error) {
      return this.#fail(caller, error);
    }
  }

  /** Waits briefly for an election, which takes about a second. Returns whether one is known. */
  async waitForLeader(timeoutMs: number): Promise<boolean> {
    const { backend, nowMs } = this.#options;
    const untilMs = nowMs() + Math.min(timeoutMs, leaderWaitMs);
    while (backend.view.role !== 'leader' && backend.view.leader === undefined) {
      if (this.#isClosed || nowMs() >= untilMs) return false;
      this.#leaderPoll ??= sleep(leaderPollMs).then(() => {
        this.#leaderPoll = undefined;
      });
      await this.#leaderPoll;
    }
    return true;
  }

  /** Fails the requests that are waiting for a leader. */
  close(): void {
    this.#isClosed = true;
  }

  /** Waits for a chunk of the result. The request ends with the last one, or with an error. */
  async #step<Reply extends DataReply>(
    running: RunningRequest,
    work: () => Awaitable<Reply>,
  ): Promise<Reply> {
    try {
      const reply = await running.race(Promise.resolve(work()));
      if (reply.kind !== 'rows' || reply.rest === undefined) {
        running.endWith(reply);
        return reply;
      }
      const { next, close } = reply.rest;
      return { ...reply, rest: { next: () => this.#step(running, next), close } };
    } catch (error) {
      running.end();
      return this.#failRequest(running, error);
    }
  }

  #failRequest(
    { caller, request, options }: Pick<RunningRequest, 'caller' | 'request' | 'options'>,
    thrown: unknown,
  ): Promise<never> {
    const error = thrown instanceof CodedError ? thrown : this.#internalError(caller, thrown);
    if (caller.isForwarded !== true && !(error instanceof Redirect))
      this.#options.recorder.recordFailure(caller.user, request, options, error);
    return this.#fail(caller, error);
  }

  async #fail(caller: Caller, thrown: unknown): Promise<never> {
    const error = thrown instanceof CodedError ? thrown : this.#internalError(caller, thrown);
    if (isDenial(error.code)) caller.recordDenial(error);
    if (error.code === 'killed') caller.killedBy = error;
    // A refusal may need no I/O, and a long series of them must not stall other requests.
    await nextTurn();
    throw error;
  }

  #serve(running: RunningRequest): Awaitable<DataReply> {
    const { request } = running;
    const { kind } = request;
    const { dbTimeoutMs = Infinity } = running.options;
    const isPlain = kind === 'execute' || kind === 'query' || kind === 'request';
    if (isPlain && request.statements.length === 0) return emptyResult();
    // As in rqlite, this fails even without a leader.
    if (isPlain && dbTimeoutMs <= expiredTimeoutMs) {
      this.#options.recorder.counts.addFailed('timeout', request.statements.length);
      return emptyResult('context deadline exceeded');
    }
    this.#waitingWrites.admit(running);
    return orElse(
      () => this.#attempt(running),
      (error) => this.#retry(running, error),
    );
  }

  async #retry(running: RunningRequest, firstError: unknown): Promise<DataReply> {
    const retries: Retries = { schemaChanges: 0, leaderLostMs: undefined, retriedMs: 0 };
    for (let error = firstError; ;) {
      if (!(await this.#waitToRetry(running, error, retries))) throw error;
      try {
        return await this.#attempt(running);
      } catch (thrown) {
        error = thrown;
      }
    }
  }

  #attempt(running: RunningRequest): Awaitable<DataReply> {
    const { backend } = this.#options;
    const { options, holder } = running;
    if (holder !== undefined) return this.#serveAtHolder(running, holder);
    const { role, voter, ready, quarantined } = backend.view;
    const autoLevel = voter ? 'weak' : 'none';
    const level = options.level === 'auto' ? autoLevel : options.level;
    if (options.prefersThisNode !== true) return this.#route(running, level);
    const atLeader = () => this.#route(running, level === 'none' ? 'weak' : level);
    if (role === 'leader' || !ready || quarantined) return atLeader();
    // The wait comes first, so that the statements are authorized for the schema after it.
    return andThen(awaitLevel(backend, running, level), ({ error }) =>
      error === '' ? this.#read(running) : atLeader(),
    );
  }

  #route(running: RunningRequest, level: Level): Awaitable<DataReply> {
    const { backend, authorizer } = this.#options;
    const { request, caller } = running;
    const isLeader = backend.view.role === 'leader';
    const mayOnlyRead = running.isReadOnly || request.kind === 'request';
    if (!isLeader && !(mayOnlyRead && level === 'none')) return forward(backend, running, level);
    // Descriptions and refusals come from the schema alone, so the wait precedes authorization.
    const isDefaultRead = request.kind === 'query' && level === 'weak';
    if ((isDefaultRead || request.kind === 'describe') && lacksInherited(backend))
      return awaitInherited(backend, running).then(() => this.#route(running, level));
    // A transaction that only reads never finds out that its leader was replaced.
    if (isLeader && takesFreshView(request) && !hasLease(backend))
      return confirmLeader(backend, running).then(() => runTransactionStep(this.#steps, running));
    if (isTransactionStep(request.kind)) return runTransactionStep(this.#steps, running);
    if (request.kind === 'load-step') {
      running.enter('proposed');
      return proposeLoadStep(backend, caller, { ...request.step, ...originOf(caller) });
    }
    if (!hasSql(running)) {
      return andThen(awaitLevel(backend, running, level), ({ error }) => {
        if (error !== '') throw new CodedError('not_ready', error);
        return this.#read(running);
      });
    }
    return andThen(authorizer.authorize(running), (sql) => {
      // An earlier attempt may be why a statement, such as DROP TABLE IF EXISTS, has no effect now.
      const mayRepeatWrite = running.request.mark !== undefined;
      const onlyReads =
        mayOnlyRead && sql.access === 'read' && !sql.hasPrepareError && !mayRepeatWrite;
      if (request.kind === 'query' || onlyReads) return this.#readAt(level, running, sql);
      return isLeader ? write(this.#options, running, sql) : forward(backend, running, level);
    });
  }

  #readAt(level: Level, running: RunningSql, sql: AuthorizedSql): Awaitable<DataResult> {
    return andThen(awaitLevel(this.#options.backend, running, level), ({ error, raftIndex }) => {
      if (error !== '') {
        const code = level === 'none' ? 'stale_read' : 'timeout';
        this.#options.recorder.counts.addFailed(code, sql.statements.length);
        return emptyResult(error);
      }
      const reading = this.#reads.read(running, sql);
      return raftIndex === 0 ? reading : reading.then((result) => ({ ...result, raftIndex }));
    });
  }

  /** Serves a request that needs only this node's readers. */
  #read(running: RunningRequest): Promise<DataReply> {
    const { authorizer } = this.#options;
    if (!hasSql(running)) {
      const opening = this.#reads.openSnapshot(running);
      return opening.then((snapshot) =>
        this.#readTransactions.begin(running.caller.user, snapshot),
      );
    }
    if (running.request.kind === 'describe') return describe(authorizer, running, {});
    return andThen(authorizer.authorize(running), (sql) => this.#reads.read(running, sql));
  }

  /** Continues a read-only transaction or a libSQL stream. No kind of request can write here. */
  #serveAtHolder(running: RunningRequest, holder: Holder): Awaitable<DataReply> {
    const { backend, authorizer } = this.#options;
    const { request, caller } = running;
    const isHere =
      holder.node === backend.holder.node && holder.apiServer === backend.holder.apiServer;
    if (!isHere && caller.isForwarded !== true) return forward(backend, running, 'none');
    if (request.kind === 'stream-resume')
      return { kind: 'stream', state: this.#streams.resume(caller.user, request.baton) };
    if (request.kind === 'stream-save') {
      this.#streams.save(caller.user, request.baton, request.state);
      return { kind: 'stream', state: '' };
    }
    if (!hasSql(running)) return this.#readTransactions.end(running);
    const snapshot = this.#readTransactions.enter(running);
    if (request.kind === 'describe')
      return describe(authorizer, running, { snapshot: snapshot.id });
    return andThen(authorizer.authorizeInSnapshot(running, snapshot), (sql) =>
      this.#reads.read(running, sql, snapshot),
    );
  }

  /** Returns whether another attempt is safe and may succeed, after waiting for that. */
  async #waitToRetry(running: RunningRequest, error: unknown, retries: Retries): Promise<boolean> {
    const { request, options, caller, elapsedMs } = running;
    if (error instanceof SchemaChanged) {
      this.#options.authorizer.advance(running, error.schemaIndex);
      retries.schemaChanges += 1;
      const hasTime = elapsedMs < Math.min(options.timeoutMs, schemaRetryMs);
      return hasTime || retries.schemaChanges < schemaAttemptsMin;
    }
    if (!(error instanceof CodedError) || error instanceof Redirect || caller.isForwarded === true)
      return false;
    if (error.code === 'database_locked') {
      // A load holds the write lock. The last attempt needs time of its own, or its outcome would
      // be unknown.
      const pauseMs = Math.min(lockedRetryMs, running.startWithinMs ?? Infinity);
      const hasTime = pauseMs > 0 && elapsedMs + pauseMs < 0.8 * options.timeoutMs;
      if (!hasTime || isTransactionStep(request.kind) || caller.connection?.readable === false)
        return false;
      running.enter('waiting');
      return sleep(pauseMs, true);
    }
    const isSafe = running.isReadOnly || (error.details.applied ?? 'no') === 'no';
    if (!leadershipErrors.has(error.code) || !isSafe) return false;
    // Time in the queue of a leader that then stepped down was not time without a leader.
    if (error.code === 'not_leader' && retries.leaderLostMs !== undefined)
      retries.leaderLostMs += elapsedMs - retries.retriedMs;
    retries.leaderLostMs ??= elapsedMs;
    const timeoutMs = options.forwardedMs ?? options.timeoutMs;
    const untilMs = Math.min(timeoutMs, retries.leaderLostMs + leaderWaitMs);
    const leftMs = Math.min(untilMs - elapsedMs, running.startWithinMs ?? Infinity);
    if (leftMs <= leaderRetryMs) return false;
    running.enter('waiting');
    await sleep(leaderRetryMs);
    const hasLeader = await this.waitForLeader(leftMs - leaderRetryMs);
    retries.retriedMs = running.elapsedMs;
    return hasLeader;
  }

  /** A bug fails only its own request. A broken invariant stops the process. */
  #internalError({ requestId }: Caller, cause: unknown): CodedError {
    if (cause instanceof InvariantError) {
      queueMicrotask(() => {
        throw cause;
      });
    }
    this.#options.onFault(requestId, cause);
    return new CodedError('internal', internalErrorMessage, { applied: 'unknown' });
  }
}
