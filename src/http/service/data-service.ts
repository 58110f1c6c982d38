// The only way to run SQL. A protocol parses its messages, names a `Caller` and calls `run`. Every
// control is applied here, so none depends on the protocol or on the node that has the client:
//
//   credential, address, permissions   `RunningRequest.enter`, before each step and during it
//   size and memory                    `RunningRequests.run`
//   SQL sandbox and table rules        `RequestAuthorizer.authorize`
//   time limits                        reads.ts and writes.ts, from the caller's current rules
//   audit                              `DataService.run`
//
// test/e2e/security/controls.test.ts runs each control against each protocol.
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { CodedError, type ErrorCode } from '#errors.ts';
import type { Backend } from '#http/backend.ts';
import { errorResponseFrom } from '#http/error-response.ts';
import {
  leaderPollMs,
  leaderRetryMs,
  leaderWaitMs,
  lockedRetryMs,
  schemaAttemptsMin,
  schemaRetryMs,
} from '#http/limits.ts';
import { InvariantError } from '#invariant.ts';
import type { AuthorizationResult } from '#protocol/authorization.ts';
import type { RequestAuthorizer } from './authorize.ts';
import { type Caller, isDenial } from './caller.ts';
import {
  type DataRequest,
  type DataRequestOptions,
  type DataResult,
  emptyResult,
  loadStepOf,
  Redirect,
  requestDefaults,
  SchemaChanged,
} from './data-request.ts';
import { forward } from './forwarding.ts';
import { type ReadLimits, read } from './reads.ts';
import type { RunningRequest, RunningRequests } from './running-requests.ts';
import { isTransactionStep, runTransactionStep } from './transaction-steps.ts';
import { proposeLoadStep, write } from './writes.ts';

export interface DataServiceOptions {
  readonly backend: Backend;
  readonly authorizer: RequestAuthorizer;
  readonly running: RunningRequests;
  readonly reads: ReadLimits;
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
}

const leadershipErrors: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'no_leader',
  'not_leader',
  'leadership_lost',
  'unreachable',
]);

/** No statement can start within this time. */
const expiredTimeoutMs = 0.001;

export class DataService {
  readonly #options: DataServiceOptions;
  /** Shared by all requests that wait for a leader. */
  #leaderPoll: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: DataServiceOptions) {
    this.#options = options;
  }

  /**
   * Serves a request, here or at the leader.
   *
   * @throws CodedError; nothing was changed unless its `applied` says otherwise
   */
  run(caller: Caller, options: DataRequestOptions): Promise<DataResult> {
    return this.#control(caller, options, (running) => this.#serve(running));
  }

  /** Authorizes texts without running them, and returns a result for each. @throws CodedError */
  check(
    caller: Caller,
    sql: Pick<DataRequest, 'texts' | 'statements'>,
  ): Promise<readonly AuthorizationResult[]> {
    const { authorizer } = this.#options;
    return this.#control(caller, { kind: 'query', ...sql }, (running) => authorizer.check(running));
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

  async #control<Result>(
    caller: Caller,
    options: DataRequestOptions,
    work: (running: RunningRequest) => Promise<Result>,
  ): Promise<Result> {
    try {
      return await this.#options.running.run(caller, { ...requestDefaults, ...options }, work);
    } catch (thrown) {
      const error = thrown instanceof CodedError ? thrown : this.#internalError(caller, thrown);
      if (isDenial(error.code)) caller.recordDenial(error.code);
      if (error.code === 'killed') caller.killedBy = error;
      // A refusal may need no I/O, and a long series of them must not stall other requests.
      await nextTurn();
      throw error;
    }
  }

  async #serve(running: RunningRequest): Promise<DataResult> {
    const { kind, statements, dbTimeoutMs = Infinity } = running.request;
    const isPlain = kind === 'execute' || kind === 'query' || kind === 'request';
    if (statements.length === 0 && isPlain) return emptyResult();
    // As in rqlite, this fails even without a leader.
    if (isPlain && dbTimeoutMs <= expiredTimeoutMs) return emptyResult('context deadline exceeded');
    const retries: Retries = { schemaChanges: 0, leaderLostMs: undefined };
    for (;;) {
      try {
        return await this.#attempt(running);
      } catch (error) {
        if (!(await this.#waitToRetry(running, error, retries))) throw error;
      }
    }
  }

  async #attempt(running: RunningRequest): Promise<DataResult> {
    const { backend, authorizer, reads } = this.#options;
    const { request, caller } = running;
    const { role, voter } = backend.view;
    const autoLevel = voter ? 'weak' : 'none';
    const level = request.level === 'auto' ? autoLevel : request.level;
    const mayOnlyRead = request.kind === 'query' || request.kind === 'request';
    if (role !== 'leader' && !(mayOnlyRead && level === 'none'))
      return forward(backend, running, level);
    if (isTransactionStep(request.kind)) return runTransactionStep(backend, authorizer, running);
    if (request.kind === 'load-step') {
      running.enter('proposed');
      return proposeLoadStep(backend, caller, loadStepOf(request));
    }
    const sql = await authorizer.authorize(running);
    const onlyReads = sql.access === 'read' && !sql.hasPrepareError;
    if (request.kind === 'query' || (mayOnlyRead && onlyReads))
      return read(backend, running, sql, level, reads);
    return role === 'leader' ? write(backend, running, sql) : forward(backend, running, level);
  }

  /** Returns whether another attempt is safe and may succeed, after waiting for that. */
  async #waitToRetry(running: RunningRequest, error: unknown, retries: Retries): Promise<boolean> {
    const { request, caller, elapsedMs } = running;
    if (error instanceof SchemaChanged) {
      this.#options.authorizer.advance(error.schemaIndex);
      retries.schemaChanges += 1;
      const hasTime = elapsedMs < Math.min(request.timeoutMs, schemaRetryMs);
      return hasTime || retries.schemaChanges < schemaAttemptsMin;
    }
    if (!(error instanceof CodedError) || error instanceof Redirect || caller.isForwarded === true)
      return false;
    if (error.code === 'database_locked') {
      // A load holds the write lock. The last attempt needs time of its own, or its outcome would
      // be unknown.
      const hasTime = elapsedMs + lockedRetryMs < 0.8 * request.timeoutMs;
      if (!hasTime || isTransactionStep(request.kind) || caller.connection?.readable === false)
        return false;
      running.enter('waiting');
      return sleep(lockedRetryMs, true);
    }
    const isSafe = request.kind === 'query' || (error.details.applied ?? 'no') === 'no';
    if (!leadershipErrors.has(error.code) || !isSafe) return false;
    retries.leaderLostMs ??= elapsedMs;
    const leftMs = Math.min(request.timeoutMs, retries.leaderLostMs + leaderWaitMs) - elapsedMs;
    if (leftMs <= leaderRetryMs) return false;
    running.enter('waiting');
    await sleep(leaderRetryMs);
    return this.waitForLeader(leftMs - leaderRetryMs);
  }

  /** A bug fails only its own request. A broken invariant stops the process. */
  #internalError({ requestId }: Caller, cause: unknown): CodedError {
    if (cause instanceof InvariantError) {
      queueMicrotask(() => {
        throw cause;
      });
    }
    this.#options.onFault(requestId, cause);
    return new CodedError('internal', errorResponseFrom(cause).message, { applied: 'unknown' });
  }
}
