// Decides where a request for data is served (here, at the leader, nowhere) and hands it to whoever
// does it: reads to `ReadRunner`, writes to `WriteRunner`, the rest to the leader.
import type { Auth } from '#auth/open-auth.ts';
import type { Backend, ForwardedReply } from '#http/backend.ts';
import { errorResponse } from '#http/error-response.ts';
import { leaderWaitMs, lockedRetryMs, schemaAttemptsMax } from '#http/limits.ts';
import { type RequestAuthorization, RequestAuthorizer } from './authorize.ts';
import {
  type DataDone,
  type DataReply,
  type DataRequest,
  failedReply,
  guarded,
  type OnFault,
  resultsReply,
} from './data-request.ts';
import { LeaderWait } from './leader-wait.ts';
import { proposeFileStep } from './load.ts';
import { type ReadDone, ReadRunner } from './read-runner.ts';
import type { RunningRequests } from './running-requests.ts';
import { isStep, TransactionRunner } from './transaction-runner.ts';
import { WriteRunner } from './write-runner.ts';

/** Bounds of reads, from the configuration. */
export interface ReadLimits {
  readonly rowsMax: number;
  readonly bytesMax: number;
  readonly deadlineMs: number;
}

/** The times of one request on its way to the leader. */
interface Tries {
  readonly sinceMs: number;
  /** When it first found none: a leader that falls silent takes seconds to be given up. */
  lookingSinceMs: number | undefined;
}

const nothing = new Uint8Array(0);
const keptChanging =
  'The schema changed each time between authorizing the statements and reading; send the request again';

/** Nothing of it is ever done at a node that does not lead. */
const isForLeader = ({ kind }: DataRequest): boolean =>
  kind === 'load' || kind === 'load-step' || isStep(kind);

/** Serves requests for data. */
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

  constructor(
    backend: Backend,
    limits: ReadLimits,
    nowMs: () => number,
    running: RunningRequests,
    onFault: OnFault,
    auth: Pick<Auth, 'principal'>,
  ) {
    this.#onFault = onFault;
    this.#running = running;
    this.#backend = backend;
    this.#leaderWait = new LeaderWait(backend, nowMs);
    this.#nowMs = nowMs;
    this.#reads = new ReadRunner(backend, limits, running, onFault, auth);
    this.#authorizer = new RequestAuthorizer(backend, onFault);
    this.#transactions = new TransactionRunner(backend, this.#authorizer, running, auth);
    this.#writes = new WriteRunner(backend, this.#authorizer, running, onFault, auth);
  }

  /** Serves a request; `done` is called once, perhaps before this returns. */
  run(request: DataRequest, answered: DataDone): void {
    const leaderOnly = isForLeader(request);
    if (request.statements.length === 0 && (!leaderOnly || request.kind === 'transaction-run')) {
      answered(resultsReply(nothing, 0));
      return;
    }
    const atOnce = replyAtOnce(request);
    if (atOnce !== undefined) {
      answered(atOnce);
      return;
    }
    const done = this.#running.begin(request, answered);
    const level = request.level === 'auto' ? this.#autoLevel() : request.level;
    if (leaderOnly) {
      this.#atLeader(request, this.#firstTry(), done);
      return;
    }
    if (request.kind !== 'execute' && level === 'none') this.#readHere(request, done);
    else this.#atLeader(request, this.#firstTry(), done);
  }

  /** How often verdicts were known. */
  get authorizations(): { readonly hits: number; readonly misses: number } {
    return { hits: this.#authorizer.hits, misses: this.#authorizer.misses };
  }

  /** Waits a moment for a leader to be known; `done` gets whether one is. */
  whenLed(timeoutMs: number, done: (found: boolean) => void): void {
    this.#leaderWait.wait(timeoutMs, done);
  }

  /** Ends the waiting for a leader. */
  close(): void {
    this.#leaderWait.close();
  }

  #autoLevel(): 'none' | 'weak' {
    return this.#backend.view.voter ? 'weak' : 'none';
  }

  /**
   * Level `none`: whatever is here, wherever here is; /db/request only if it holds nothing but
   * reads.
   */
  #readHere(request: DataRequest, done: DataDone, attempts = schemaAttemptsMax): void {
    const authorized = (decision: RequestAuthorization): void => {
      if (decision.kind === 'refused') {
        done({ kind: 'error', answer: decision.answer });
        return;
      }
      const onlyReads = decision.access === 'read' && !decision.faulty;
      const again = (): void => this.#readHere(request, done, attempts - 1);
      if (request.kind === 'query' || onlyReads) {
        this.#reads.local(
          asAllowed(request, decision),
          this.#ifSchemaUnchanged(request, decision, done, attempts, again),
        );
      } else this.#atLeader(request, this.#firstTry(), done);
    };
    this.#authorize(request, guarded(this.#onFault, request, done, authorized));
  }

  #authorize(request: DataRequest, authorized: (decision: RequestAuthorization) => void): void {
    if (this.#running.enter(request, 'authorizing'))
      this.#authorizer.authorize(request, authorized);
  }

  /**
   * Rows that were read under another schema than the statements were judged by may come from
   * tables that nobody asked the user's rules about, and an error may be none any longer: they are
   * judged and read once more.
   */
  #ifSchemaUnchanged(
    request: DataRequest,
    decision: Extract<RequestAuthorization, { kind: 'authorized' }>,
    done: DataDone,
    attempts: number,
    again: () => void,
  ): ReadDone {
    if (request.tables === undefined && decision.texts === request.texts) return done;
    return (reply, { schemaIndex } = decision) => {
      if (schemaIndex === decision.schemaIndex) {
        done(reply);
        return;
      }
      this.#authorizer.advance(schemaIndex);
      if (attempts > 1) again();
      else done({ kind: 'error', answer: errorResponse('schema_changed', keptChanging, 'no') });
    };
  }

  #firstTry(): Tries {
    return { sinceMs: this.#nowMs(), lookingSinceMs: undefined };
  }

  #atLeader(request: DataRequest, tries: Tries, done: DataDone): void {
    const { view } = this.#backend;
    if (view.role === 'leader') {
      this.#asLeader(request, done, this.#again(request, tries, done));
      return;
    }
    if (request.forwarded) {
      done({ kind: 'error', answer: errorResponse('not_leader', 'This node does not lead', 'no') });
      return;
    }
    if (view.leader !== undefined) {
      if (request.redirect) done({ kind: 'redirect', apiUrl: view.leader.apiUrl });
      else this.#forward(request, tries, this.#again(request, tries, done));
      return;
    }
    const waited = (found: boolean): void => {
      if (found) this.#atLeader(request, tries, done);
      else done({ kind: 'error', answer: errorResponse('no_leader', 'leader not found', 'no') });
    };
    const leftMs = this.#leftMs(request, tries);
    this.#leaderWait.wait(leftMs, guarded(this.#onFault, request, done, waited));
  }

  /** How long the request may still look for a leader. */
  #leftMs({ timeoutMs }: DataRequest, tries: Tries): number {
    const nowMs = this.#nowMs();
    tries.lookingSinceMs ??= nowMs;
    const untilMs = Math.min(tries.sinceMs + timeoutMs, tries.lookingSinceMs + leaderWaitMs);
    return Math.max(0, untilMs - nowMs);
  }

  /**
   * Takes a reply; while leadership changes hands and nothing was done, the request is sent again.
   * One that another node sent is answered: that node knows where to go next.
   */
  #again(request: DataRequest, tries: Tries, done: DataDone): DataDone {
    if (request.forwarded) return done;
    return (reply) => {
      if (isLockedOut(reply) && this.#mayWaitForLoad(request, tries)) {
        this.#running.enter(request, 'waiting');
        const retry = (): void => this.#atLeader(request, tries, done);
        setTimeout(guarded(this.#onFault, request, done, retry), lockedRetryMs);
        return;
      }
      if (!nothingDone(reply, request.kind === 'query')) {
        done(reply);
        return;
      }
      this.#running.enter(request, 'waiting');
      const waited = (found: boolean): void => {
        if (found) this.#atLeader(request, tries, done);
        else done(reply);
      };
      const leftMs = this.#leftMs(request, tries);
      this.#leaderWait.waitAgain(leftMs, guarded(this.#onFault, request, done, waited));
    };
  }

  /** The last attempt needs time of its own, or its outcome would be unknown. */
  #mayWaitForLoad({ kind, timeoutMs, client }: DataRequest, { sinceMs }: Tries): boolean {
    const hasTime = this.#nowMs() + lockedRetryMs < sinceMs + 0.8 * timeoutMs;
    return hasTime && !isStep(kind) && client?.readable !== false;
  }

  /** `retry` takes replies after which the request may be sent again. */
  #asLeader(
    request: DataRequest,
    done: DataDone,
    retry: DataDone,
    readAttempts = schemaAttemptsMax,
  ): void {
    if (request.kind === 'execute' || request.kind === 'load') {
      this.#writes.run(request, retry);
      return;
    }
    if (isStep(request.kind)) {
      const failed = guarded(this.#onFault, request, done, (error: unknown) => {
        throw error;
      });
      this.#transactions.run(request).then(retry).catch(failed);
      return;
    }
    if (request.kind === 'load-step') {
      if (!this.#running.enter(request, 'proposed')) return;
      void proposeFileStep(this.#backend, request).then((reply) => retry(reply));
      return;
    }
    const authorized = (decision: RequestAuthorization): void => {
      if (decision.kind === 'refused') {
        done({ kind: 'error', answer: decision.answer });
        return;
      }
      const again = (): void => this.#asLeader(request, done, retry, readAttempts - 1);
      const onlyReads = decision.access === 'read' && !decision.faulty;
      if (request.kind === 'query' || onlyReads) {
        const read = this.#ifSchemaUnchanged(request, decision, retry, readAttempts, again);
        this.#reads.asLeader(asAllowed(request, decision), read);
      } else this.#writes.run(request, retry);
    };
    this.#authorize(request, guarded(this.#onFault, request, done, authorized));
  }

  #forward(request: DataRequest, tries: Tries, done: DataDone): void {
    if (!this.#running.enter(request, 'forwarded')) return;
    const { kind, user, requestId, clientAddress, render, transaction, texts, statements } =
      request;
    const level = request.level === 'auto' ? this.#autoLevel() : request.level;
    const timeoutMs = Math.max(1, Math.ceil(request.timeoutMs - (this.#nowMs() - tries.sinceMs)));
    const forwarded = { kind, user, requestId, clientAddress, level, render, transaction, texts };
    const bounds = {
      timeoutMs,
      linearizableTimeoutMs: Math.ceil(request.linearizableTimeoutMs),
      dbTimeoutMs: Math.ceil(request.dbTimeoutMs ?? 0),
    };
    const { idempotencyKey, transactionId = '' } = request;
    const answered = (reply: ForwardedReply): void => {
      if (reply.kind === 'refused') {
        done({ kind: 'error', answer: errorResponse(reply.code, reply.message, reply.applied) });
        return;
      }
      const { status, json, error, raftIndex, servedBy, warning } = reply;
      if (status === 200) done({ kind: 'results', json, error, raftIndex, servedBy, warning });
      else done({ kind: 'relayed', status, json });
    };
    this.#backend.forward(
      {
        ...forwarded,
        ...bounds,
        foreignKeys: request.foreignKeys,
        doubleQuotedStrings: request.doubleQuotedStrings,
        ...{ statements, idempotencyKey, transactionId },
      },
      guarded(this.#onFault, request, done, answered),
    );
  }
}

/** Only what was authorized may run: the authorizer may have replaced a text. */
const asAllowed = (
  request: DataRequest,
  { texts, statements }: Extract<RequestAuthorization, { kind: 'authorized' }>,
): DataRequest => (texts !== request.texts ? { ...request, texts, statements } : request);

// Whether a reply says that nothing was done and that another node, or the same a moment later,
// takes the request: leadership changes hands, and the client need not hear of it.

/** They concern who leads, not what was asked. */
const aboutLeadership: ReadonlySet<string> = new Set([
  'no_leader',
  'not_leader',
  'leadership_lost',
  'unreachable',
]);

/** The status of all of them. */
const unavailable = 503;

interface Said {
  readonly code: string;
  readonly applied: string | undefined;
}

const saidIn = (reply: DataReply): Said | undefined => {
  if (reply.kind === 'error') return reply.answer;
  if (reply.kind !== 'relayed' || reply.status !== unavailable) return undefined;
  try {
    return JSON.parse(Buffer.from(reply.json).toString('utf8')) as Said;
  } catch {
    return undefined;
  }
};

/** A read can be asked again whatever became of it; a write only when it was not applied. */
export const nothingDone = (reply: DataReply, isRead: boolean): boolean => {
  const said = saidIn(reply);
  if (said === undefined || !aboutLeadership.has(said.code)) return false;
  return isRead || said.applied === 'no';
};

/** Whether a write was refused because a load holds the write lock. */
export const isLockedOut = (reply: DataReply): boolean => saidIn(reply)?.code === 'database_locked';

// Requests that rqlite answers with a success that holds an error, wherever they arrive and before
// anybody looks who leads. Its clients know these answers; nothing of such a request is done.

/** No statement ever began within so short a time. */
const overAtOnceMs = 0.001;

/** The reply to a request that need not be tried; undefined for the rest. */
export const replyAtOnce = ({ kind, dbTimeoutMs }: DataRequest): DataReply | undefined => {
  if (kind !== 'execute' && kind !== 'query' && kind !== 'request') return undefined;
  if (dbTimeoutMs === undefined || dbTimeoutMs > overAtOnceMs) return undefined;
  return failedReply('context deadline exceeded');
};
