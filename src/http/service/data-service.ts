// Routes data requests: reads to `ReadRunner`, writes to `WriteRunner`, transaction steps to
// `TransactionRunner`. A follower forwards whatever needs the leader.
import type { Auth } from '#auth/auth.ts';
import type { Backend, ForwardedReply } from '#http/backend.ts';
import { errorResponse } from '#http/error-response.ts';
import { leaderWaitMs, lockedRetryMs } from '#http/limits.ts';
import { type RequestAuthorization, RequestAuthorizer } from './authorize.ts';
import {
  type DataDone,
  type DataReply,
  type DataRequest,
  failedReply,
  guardRequestCallback,
  type OnFault,
  resultsReply,
  schemaChangedReply,
} from './data-request.ts';
import { LeaderWait } from './leader-wait.ts';
import { proposeLoadStep } from './load.ts';
import { type ReadDone, type ReadLimits, ReadRunner } from './read-runner.ts';
import type { RunningRequests } from './running-requests.ts';
import { isTransactionStep, TransactionRunner } from './transaction-runner.ts';
import { WriteRunner } from './write-runner.ts';

/** The timing of one request's attempts to reach the leader. */
interface Timing {
  readonly startedMs: number;
  /** When it first found no leader. Detecting a silent leader can itself take seconds. */
  leaderSearchStartMs: number | undefined;
}

const noResults = new Uint8Array(0);

/** Whether the request needs the leader at every consistency level. */
const requiresLeader = ({ kind }: DataRequest): boolean =>
  kind === 'load' || kind === 'load-step' || isTransactionStep(kind);

interface DataServiceOptions {
  readonly backend: Backend;
  readonly auth: Pick<Auth, 'principal'>;
  readonly reads: ReadLimits;
  /** A monotonic clock, in milliseconds. */
  readonly nowMs: () => number;
  /** `compat.doubleQuotedStrings`. */
  readonly doubleQuotedStrings?: boolean;
}

export class DataService {
  readonly #backend: Backend;
  readonly #authorizer: RequestAuthorizer;
  readonly #leaderWait: LeaderWait;
  readonly #nowMs: () => number;
  readonly #reads: ReadRunner;
  readonly #writes: WriteRunner;
  readonly #transactions: TransactionRunner;
  readonly #onFault: OnFault;
  readonly #running: RunningRequests;

  constructor(options: DataServiceOptions, running: RunningRequests, onFault: OnFault) {
    const { backend, reads, nowMs, auth, doubleQuotedStrings } = options;
    this.#onFault = onFault;
    this.#running = running;
    this.#backend = backend;
    this.#leaderWait = new LeaderWait(backend, nowMs);
    this.#nowMs = nowMs;
    this.#reads = new ReadRunner(backend, reads, running, onFault, auth);
    this.#authorizer = new RequestAuthorizer(backend, onFault, doubleQuotedStrings);
    this.#transactions = new TransactionRunner(backend, this.#authorizer, running, auth);
    this.#writes = new WriteRunner(backend, this.#authorizer, running, onFault, auth);
  }

  /** Serves a request. `done` is called once, possibly synchronously. */
  run(request: DataRequest, onReply: DataDone): void {
    const leaderOnly = requiresLeader(request);
    if (request.statements.length === 0 && (!leaderOnly || request.kind === 'transaction-run')) {
      onReply(resultsReply(noResults, 0));
      return;
    }
    const expired = expiredTimeoutReply(request);
    if (expired !== undefined) {
      onReply(expired);
      return;
    }
    const done = this.#running.begin(request, onReply);
    const level = request.level === 'auto' ? this.#autoLevel() : request.level;
    if (leaderOnly) {
      this.#routeToLeader(request, this.#startTiming(), done);
      return;
    }
    if (request.kind !== 'execute' && level === 'none') this.#readLocally(request, done);
    else this.#routeToLeader(request, this.#startTiming(), done);
  }

  /** Statistics of the authorization cache. */
  get authorizations(): { readonly hits: number; readonly misses: number } {
    return { hits: this.#authorizer.hits, misses: this.#authorizer.misses };
  }

  /** Waits briefly for a leader. `done` receives whether one is known. */
  waitForLeader(timeoutMs: number, done: (found: boolean) => void): void {
    this.#leaderWait.wait(timeoutMs, done);
  }

  /** Fails the requests that are waiting for a leader. */
  close(): void {
    this.#leaderWait.close();
  }

  #autoLevel(): 'none' | 'weak' {
    return this.#backend.view.voter ? 'weak' : 'none';
  }

  /** Serves level `none` locally. A `/db/request` that may write goes to the leader instead. */
  #readLocally(request: DataRequest, done: DataDone): void {
    const onAuthorized = (decision: RequestAuthorization): void => {
      if (decision.kind === 'refused') {
        done({ kind: 'error', response: decision.response });
        return;
      }
      const onlyReads = decision.access === 'read' && !decision.hasPrepareError;
      const rerun = (): void => this.#readLocally(request, done);
      if (request.kind === 'query' || onlyReads) {
        this.#reads.runLocally(
          withAuthorizedStatements(request, decision),
          this.#withSchemaCheck(request, decision, done, rerun),
        );
      } else this.#routeToLeader(request, this.#startTiming(), done);
    };
    this.#authorize(request, guardRequestCallback(this.#onFault, request, done, onAuthorized));
  }

  #authorize(request: DataRequest, onAuthorized: (decision: RequestAuthorization) => void): void {
    if (this.#running.enter(request, 'authorizing'))
      this.#authorizer.authorize(request, onAuthorized);
  }

  /**
   * Repeats a read if the schema changed after it was authorized. Otherwise its rows could come
   * from tables that were not checked against the user's rules, or a cached error could be out of
   * date.
   */
  #withSchemaCheck(
    request: DataRequest,
    decision: Extract<RequestAuthorization, { kind: 'authorized' }>,
    done: DataDone,
    rerun: () => void,
  ): ReadDone {
    if (request.tables === undefined && !decision.rewritten) return done;
    return (reply, { schemaIndex } = decision) => {
      if (schemaIndex === decision.schemaIndex) {
        done(reply);
        return;
      }
      this.#authorizer.advance(schemaIndex);
      if (this.#running.retryAfterSchemaChange(request)) rerun();
      else done(schemaChangedReply());
    };
  }

  #startTiming(): Timing {
    return { startedMs: this.#nowMs(), leaderSearchStartMs: undefined };
  }

  #routeToLeader(request: DataRequest, timing: Timing, done: DataDone): void {
    const { view } = this.#backend;
    if (view.role === 'leader') {
      this.#runAsLeader(request, done, this.#withRetries(request, timing, done));
      return;
    }
    if (request.forwarded) {
      done({
        kind: 'error',
        response: errorResponse('not_leader', 'This node is not the leader', 'no'),
      });
      return;
    }
    if (view.leader !== undefined) {
      if (request.redirect) done({ kind: 'redirect', apiUrl: view.leader.apiUrl });
      else this.#forward(request, timing, this.#withRetries(request, timing, done));
      return;
    }
    const onLeaderWait = (found: boolean): void => {
      if (found) this.#routeToLeader(request, timing, done);
      else done({ kind: 'error', response: errorResponse('no_leader', 'leader not found', 'no') });
    };
    const remainingMs = this.#remainingSearchMs(request, timing);
    this.#leaderWait.wait(
      remainingMs,
      guardRequestCallback(this.#onFault, request, done, onLeaderWait),
    );
  }

  /** How long the request may still look for a leader. */
  #remainingSearchMs({ timeoutMs }: DataRequest, timing: Timing): number {
    const nowMs = this.#nowMs();
    timing.leaderSearchStartMs ??= nowMs;
    const untilMs = Math.min(
      timing.startedMs + timeoutMs,
      timing.leaderSearchStartMs + leaderWaitMs,
    );
    return Math.max(0, untilMs - nowMs);
  }

  /**
   * Wraps `done` to retry during a leader change or a load. A forwarded request is not retried
   * here, because the forwarding node does that.
   */
  #withRetries(request: DataRequest, timing: Timing, done: DataDone): DataDone {
    if (request.forwarded) return done;
    return (reply) => {
      if (isLockedOut(reply) && this.#mayWaitForLoad(request, timing)) {
        this.#running.enter(request, 'waiting');
        const retry = (): void => this.#routeToLeader(request, timing, done);
        setTimeout(guardRequestCallback(this.#onFault, request, done, retry), lockedRetryMs);
        return;
      }
      if (!isRetryable(reply, request.kind === 'query')) {
        done(reply);
        return;
      }
      this.#running.enter(request, 'waiting');
      const onLeaderWait = (found: boolean): void => {
        if (found) this.#routeToLeader(request, timing, done);
        else done(reply);
      };
      const remainingMs = this.#remainingSearchMs(request, timing);
      this.#leaderWait.waitAgain(
        remainingMs,
        guardRequestCallback(this.#onFault, request, done, onLeaderWait),
      );
    };
  }

  /** The last attempt needs time of its own, or its outcome would be unknown. */
  #mayWaitForLoad({ kind, timeoutMs, client }: DataRequest, { startedMs }: Timing): boolean {
    const hasTime = this.#nowMs() + lockedRetryMs < startedMs + 0.8 * timeoutMs;
    return hasTime && !isTransactionStep(kind) && client?.readable !== false;
  }

  /** `retry` receives the replies that allow the request to be retried. */
  #runAsLeader(request: DataRequest, done: DataDone, retry: DataDone): void {
    if (request.kind === 'execute' || request.kind === 'load') {
      this.#writes.run(request, retry);
      return;
    }
    if (isTransactionStep(request.kind)) {
      const onError = guardRequestCallback(this.#onFault, request, done, (error: unknown) => {
        throw error;
      });
      this.#transactions.run(request).then(retry).catch(onError);
      return;
    }
    if (request.kind === 'load-step') {
      if (!this.#running.enter(request, 'proposed')) return;
      void proposeLoadStep(this.#backend, request).then((reply) => retry(reply));
      return;
    }
    const onAuthorized = (decision: RequestAuthorization): void => {
      if (decision.kind === 'refused') {
        done({ kind: 'error', response: decision.response });
        return;
      }
      const rerun = (): void => this.#runAsLeader(request, done, retry);
      const onlyReads = decision.access === 'read' && !decision.hasPrepareError;
      if (request.kind === 'query' || onlyReads) {
        const onRead = this.#withSchemaCheck(request, decision, retry, rerun);
        this.#reads.runAsLeader(withAuthorizedStatements(request, decision), onRead);
      } else this.#writes.run(request, retry);
    };
    this.#authorize(request, guardRequestCallback(this.#onFault, request, done, onAuthorized));
  }

  #forward(request: DataRequest, timing: Timing, done: DataDone): void {
    if (!this.#running.enter(request, 'forwarded')) return;
    const { kind, user, requestId, clientAddress, render, transaction, texts, statements } =
      request;
    const level = request.level === 'auto' ? this.#autoLevel() : request.level;
    const waitMs = (kind === 'query' ? undefined : request.forwardedWriteMs) ?? request.timeoutMs;
    const timeoutMs = Math.max(1, Math.ceil(waitMs - (this.#nowMs() - timing.startedMs)));
    const fields = { kind, user, requestId, clientAddress, level, render, transaction, texts };
    const timeouts = {
      timeoutMs,
      linearizableTimeoutMs: Math.ceil(request.linearizableTimeoutMs),
      dbTimeoutMs: Math.ceil(request.dbTimeoutMs ?? 0),
    };
    const { idempotencyKey, transactionId = '' } = request;
    const onReply = (reply: ForwardedReply): void => {
      if (reply.kind === 'refused') {
        done({ kind: 'error', response: errorResponse(reply.code, reply.message, reply.applied) });
        return;
      }
      const { status, json, error, raftIndex, servedBy, warning } = reply;
      if (status === 200) done({ kind: 'results', json, error, raftIndex, servedBy, warning });
      else done({ kind: 'relayed', status, json });
    };
    this.#backend.forward(
      {
        ...fields,
        ...timeouts,
        foreignKeys: request.foreignKeys,
        doubleQuotedStrings: request.doubleQuotedStrings,
        statements,
        idempotencyKey,
        transactionId,
      },
      guardRequestCallback(this.#onFault, request, done, onReply),
    );
  }
}

/** Only what was authorized may run: the authorizer may have replaced a text. */
const withAuthorizedStatements = (
  request: DataRequest,
  { texts, statements }: Extract<RequestAuthorization, { kind: 'authorized' }>,
): DataRequest => (texts !== request.texts ? { ...request, texts, statements } : request);

const leadershipErrors: ReadonlySet<string> = new Set([
  'no_leader',
  'not_leader',
  'leadership_lost',
  'unreachable',
]);

/** The HTTP status of every retried error. */
const serviceUnavailable = 503;

interface ErrorSummary {
  readonly code: string;
  readonly applied: string | undefined;
}

const errorIn = (reply: DataReply): ErrorSummary | undefined => {
  if (reply.kind === 'error') return reply.response;
  if (reply.kind !== 'relayed' || reply.status !== serviceUnavailable) return undefined;
  try {
    return JSON.parse(Buffer.from(reply.json).toString('utf8')) as ErrorSummary;
  } catch {
    return undefined;
  }
};

/** Whether to retry after a leader change: always for a read, for a write only if not applied. */
const isRetryable = (reply: DataReply, isRead: boolean): boolean => {
  const error = errorIn(reply);
  if (error === undefined || !leadershipErrors.has(error.code)) return false;
  return isRead || error.applied === 'no';
};

/** Whether a write was refused because a load holds the write lock. */
const isLockedOut = (reply: DataReply): boolean => errorIn(reply)?.code === 'database_locked';

/** No statement can start within this time. */
const expiredTimeoutMs = 0.001;

/**
 * Like rqlite, fails a request with an impossibly short `db_timeout` before looking for a leader.
 */
const expiredTimeoutReply = ({ kind, dbTimeoutMs }: DataRequest): DataReply | undefined => {
  if (kind !== 'execute' && kind !== 'query' && kind !== 'request') return undefined;
  if (dbTimeoutMs === undefined || dbTimeoutMs > expiredTimeoutMs) return undefined;
  return failedReply('context deadline exceeded');
};
