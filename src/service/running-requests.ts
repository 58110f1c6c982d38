// The data requests that run in this API server. They are bounded in size, listed in `/queries`,
// and stopped by an operator, by the loss of access or when their client has left.

import { CodedError } from '#base/errors.ts';
import { Slab } from '#base/io/slab.ts';
import type { CancelScope } from '#base/json/cluster-overview.ts';
import { payloadBytesMax, resultIdleMs } from '#base/limits.ts';
import { Histogram } from '#base/telemetry/histogram.ts';
import { splitRecordedError } from '#db/sql/statement-text.ts';
import { tokensOf } from '#db/sql/tokenizer.ts';
import type { DoubleQuotedStrings } from '#protocol/authorization.ts';
import type { JobSignal } from '#protocol/backend.ts';
import { type Holder, holderOf } from '#protocol/forward.ts';
import { Principal } from '#security/auth/principal.ts';
import type { Backend, RunningQuery } from './backend.ts';
import { type Caller, requireAccess } from './caller.ts';
import {
  continuedId,
  type DataReply,
  type DataRequest,
  permissionsByKind,
  type RequestOptions,
  type RestOfResult,
  type SqlRequest,
} from './data-request.ts';
import { accessCheckMs, listedRequestsMax } from './limits.ts';
import { noMemoryError } from './memory-account.ts';
import { withRqliteHabits } from './rqlite-habits.ts';

/** The result of an attempt to kill a request. */
export type KillResult = 'killed' | 'unknown' | 'proposed' | 'forwarded';

/** An entry of the slow request log. */
export type SlowRequest = Omit<RunningQuery, 'state' | 'cancels'>;

export type RunningSql = RunningRequest & { readonly request: SqlRequest };

export const hasSql = (running: RunningRequest): running is RunningSql =>
  'texts' in running.request;

/**
 * A request from its admission to its end. It also serves as the signal that cancels its job in a
 * reader, of which it has at most one at a time.
 */
export class RunningRequest implements JobSignal {
  readonly caller: Caller;
  /** Only `shortenBulkStep` replaces it. */
  request: DataRequest;
  readonly options: RequestOptions;
  /** The API server that has its read-only transaction or its stream. */
  readonly holder: Holder | undefined;
  /** It can never reach the writer. */
  readonly isReadOnly: boolean;
  aborted = false;
  /** A `proposed` request is with the node process, a `forwarded` one with the leader. */
  state: RunningQuery['state'] = 'waiting';
  /** The node that serves a `forwarded` request. A read stays there if the leader changes. */
  forwardedTo: string | undefined;
  /** Why the request was stopped, if it was. */
  stoppedBy: CodedError | undefined;
  /** Fails the step in progress. */
  #interrupt: ((reason: CodedError) => void) | undefined;
  /** Undefined once the request has ended. */
  #cleanups: (() => void)[] | undefined = [];
  #sendingSinceMs = 0;
  readonly #nowMs: () => number;
  readonly #startedMs: number;
  /** Throws unless these rights allow the statements, once they are known. */
  #checkStatements: ((principal: Principal) => void) | undefined;
  /** The rights that passed the last check. */
  #principal: Principal | undefined;

  constructor(caller: Caller, request: DataRequest, options: RequestOptions, nowMs: () => number) {
    this.caller = caller;
    this.request = request;
    this.options = options;
    this.holder = holderOf(continuedId(request));
    this.isReadOnly =
      request.kind === 'query' || request.kind === 'read-begin' || this.holder !== undefined;
    this.#nowMs = nowMs;
    this.#startedMs = nowMs();
  }

  get elapsedMs(): number {
    return this.#nowMs() - this.#startedMs;
  }

  /** What remains of the request's `startWithinMs`, if it has one. It may be negative. */
  get startWithinMs(): number | undefined {
    const totalMs = 'startWithinMs' in this.request ? this.request.startWithinMs : undefined;
    return totalMs === undefined ? undefined : Math.ceil(totalMs - this.elapsedMs);
  }

  /** For how long the client has left a chunk of the result untaken. */
  get sendingMs(): number {
    return this.state === 'sending' ? this.#nowMs() - this.#sendingSinceMs : 0;
  }

  /** Whether another process may be applying the request, so that only its reply can end it. */
  get mayBeApplied(): boolean {
    return this.state === 'proposed' || (this.state === 'forwarded' && !this.isReadOnly);
  }

  /** Whether its user had the rule `audit_reads` at the last check. */
  get auditsReads(): boolean {
    return this.#principal?.limits.audit_reads === true;
  }

  /** Reduces a bulk step to its first statement. Returns false for any other request. */
  shortenBulkStep(): boolean {
    const { request } = this;
    if (!('isBulk' in request) || request.isBulk !== true) return false;
    const statements = request.statements.slice(0, 1);
    this.request = {
      ...request,
      isBulk: false,
      texts: statements.map(({ text }) => request.texts[text] ?? ''),
      statements: statements.map((statement) => ({ ...statement, text: 0 })),
    };
    return true;
  }

  /** Begins the next step, and returns the rights for it. @throws CodedError if there are none */
  enter(state: RunningQuery['state']): Principal {
    const principal = this.checkAccess();
    this.state = state;
    return principal;
  }

  /** Adds a condition on the caller's rights, which must hold from now on. @throws CodedError */
  restrict(checkStatements: (principal: Principal) => void): void {
    checkStatements(this.#principal ?? this.checkAccess());
    this.#checkStatements = checkStatements;
  }

  /** @throws CodedError if the request may not continue */
  checkAccess(): Principal {
    if (releasesWriter(this.request)) return nobody;
    const reason = this.stoppedBy ?? this.caller.killedBy;
    if (reason !== undefined) throw reason;
    const permissions = permissionsByKind[this.isReadOnly ? 'query' : this.request.kind];
    const principal = requireAccess(this.caller, permissions);
    // A principal never changes: other rights are another object.
    if (principal !== this.#principal) this.#checkStatements?.(principal);
    this.#principal = principal;
    return principal;
  }

  /** Waits for `work`, unless the request is aborted first. @throws CodedError */
  race<Result>(work: Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#interrupt = reject;
      work.then(resolve, (error: unknown) => {
        // The node and the leader know only that they were told to cancel it.
        const wasCancelled = error instanceof CodedError && error.code === 'killed';
        reject(wasCancelled ? (this.stoppedBy ?? error) : error);
      });
    });
  }

  /** Waits for the client to ask for the next chunk. */
  restOfResult(next: RestOfResult['next']): RestOfResult {
    this.state = 'sending';
    // The callback refers to the promise of the last step, and so would keep its chunk in memory.
    this.#interrupt = undefined;
    this.#sendingSinceMs = this.#nowMs();
    return { next, close: () => this.abort(resultClosed) };
  }

  /** Runs `cleanup` when the request ends, or now if it has ended. */
  onEnd(cleanup: () => void): void {
    if (this.#cleanups === undefined) cleanup();
    else this.#cleanups.push(cleanup);
  }

  /** Ends it after its last reply. */
  endWith(reply: DataReply): void {
    const hasEntry = reply.kind === 'rows' ? reply.raftIndex > 0 : reply.kind === 'committed';
    if (hasEntry && !this.isReadOnly) this.caller.hasCommitted = true;
    this.end();
  }

  end(): void {
    const cleanups = this.#cleanups ?? [];
    this.#cleanups = undefined;
    this.#interrupt = undefined;
    for (const cleanup of cleanups) cleanup();
  }

  /** Ends the request now. Its work stops at the next `enter`. */
  abort(reason: CodedError): void {
    if (this.#cleanups === undefined) return;
    this.stoppedBy = reason;
    this.#interrupt?.(reason);
    this.aborted = true;
    this.end();
  }
}

const resultClosed = new CodedError('killed', 'The rest of the result was discarded');

/**
 * These requests are allowed even after the caller has lost access, because they free the writer or
 * the write lock of a load. `transaction-claim` checks the baton before a rollback.
 */
const releasesWriter = (request: DataRequest): boolean =>
  request.kind === 'transaction-rollback' ||
  request.kind === 'transaction-claim' ||
  (request.kind === 'load-step' && request.step.kind === 'abandon');

const nobody = new Principal('', { permissions: new Set() });

/**
 * The kinds that count in `writeDurations`: those that wait for the writer or a quorum. The many
 * quick steps within transactions would hide these waits.
 */
const timedKinds: ReadonlySet<DataRequest['kind']> = new Set([
  'execute',
  'request',
  'transaction-open',
  'transaction-commit',
]);

export interface RunningRequestsOptions {
  readonly backend: Pick<Backend, 'kill' | 'abandon'>;
  /** A monotonic clock, milliseconds. */
  readonly nowMs: () => number;
  /** The threshold of the slow request log; 0 disables it. */
  readonly slowMs: number;
  /** Where `"text"` is a string literal, unless a request has its own option. */
  readonly doubleQuotedStrings: DoubleQuotedStrings;
  /** `compat.rqlite`; off unless given. */
  readonly rqliteHabits?: boolean | undefined;
  readonly onSlow: (slow: SlowRequest) => void;
}

export class RunningRequests {
  readonly #options: RunningRequestsOptions;
  readonly #running = new Slab<RunningRequest>();
  /** Runs while there are requests. */
  #timer: NodeJS.Timeout | undefined;
  /** Counts of slow and of killed requests. */
  slowTotal = 0;
  killedTotal = 0;
  /** Of the writes that reached this node's writer or its queue. */
  readonly writeDurations = new Histogram();

  constructor(options: RunningRequestsOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#running.size;
  }

  /** Admits a request, and tracks it until it ends. @throws CodedError */
  admit(caller: Caller, request: DataRequest, given: RequestOptions): RunningRequest {
    const { rqliteHabits, doubleQuotedStrings, nowMs } = this.#options;
    const options = rqliteHabits === true ? withRqliteHabits(given, doubleQuotedStrings) : given;
    const running = new RunningRequest(caller, request, options, nowMs);
    running.checkAccess();
    if ('texts' in request) this.#checkSize(caller, request);
    const slot = this.#running.put(running);
    this.#timer ??= setInterval(() => this.check(), accessCheckMs).unref();
    running.onEnd(() => {
      this.#running.take(slot);
      if (running.state === 'proposed' && timedKinds.has(request.kind))
        this.writeDurations.observe(running.elapsedMs / 1000);
      this.#logIfSlow(running);
    });
    return running;
  }

  /** Lists the oldest running requests. */
  list(): readonly RunningQuery[] {
    return this.#all()
      .map((running) => ({ running, elapsedMs: running.elapsedMs }))
      .sort((left, right) => right.elapsedMs - left.elapsedMs)
      .slice(0, listedRequestsMax)
      .map(({ running }) => {
        const cancels = cancelScopeOf(running);
        return { ...this.#describe(running), state: running.state, ...(cancels && { cancels }) };
      });
  }

  /** Kills the requests with this id. Proposed and forwarded requests are only reported. */
  kill(id: string): KillResult {
    let result: KillResult = 'unknown';
    // The steps of a load share one id.
    for (const running of this.#all().filter(({ caller }) => caller.requestId === id)) {
      if (running.state !== 'proposed' && running.state !== 'forwarded') {
        running.abort(new CodedError('killed', killedMessage));
        result = 'killed';
      } else if (result === 'unknown') result = running.state;
    }
    if (result === 'killed') this.killedTotal += 1;
    return result;
  }

  /** Stops requests whose caller has lost access, and reads whose client has left or stalled. */
  check(): void {
    if (this.#running.size === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
    for (const running of this.#all()) {
      if (running.stoppedBy !== undefined) continue;
      try {
        running.checkAccess();
        checkConnection(running);
        if (running.sendingMs > resultIdleMs) throw new CodedError('timeout', notTakenMessage);
      } catch (error) {
        if (!(error instanceof CodedError)) throw error;
        this.#stop(running, error);
      }
    }
  }

  /** A write is cancelled where it waits or runs, unless it is already in the log. */
  #stop(running: RunningRequest, reason: CodedError): void {
    const { backend } = this.#options;
    const { requestId } = running.caller;
    if (running.state === 'forwarded') backend.abandon(requestId, running.forwardedTo);
    if (running.state === 'proposed') backend.kill(requestId).catch(() => undefined);
    if (running.mayBeApplied) running.stoppedBy = reason;
    else running.abort(reason);
  }

  /** A text counts each time that it is used, because it may be authorized and run each time. */
  #checkSize({ charge }: Caller, { texts, statements }: SqlRequest): void {
    const size = statements.reduce((sum, { text }) => sum + (texts[text]?.length ?? 0), 0);
    if (size > payloadBytesMax) {
      const message = `The statements have more than ${payloadBytesMax} characters of SQL; split them`;
      throw new CodedError('body_too_large', message);
    }
    if (charge?.cover(size) === false) throw noMemoryError();
  }

  #logIfSlow(running: RunningRequest): void {
    const { slowMs, onSlow } = this.#options;
    if (slowMs === 0 || running.elapsedMs < slowMs) return;
    // The leader logs forwarded requests.
    if (running.state === 'forwarded' || running.request.kind === 'load-step') return;
    this.slowTotal += 1;
    onSlow(this.#describe(running));
  }

  #all(): RunningRequest[] {
    const all: RunningRequest[] = [];
    this.#running.forEach((running) => void all.push(running));
    return all;
  }

  #describe({ caller, request, options, elapsedMs }: RunningRequest): SlowRequest {
    const { doubleQuotedStrings = this.#options.doubleQuotedStrings } = options;
    const sql = 'texts' in request ? request : undefined;
    return {
      id: caller.requestId,
      user: caller.user,
      address: caller.address,
      kind: request.kind,
      text: redactSql(sql?.texts[0] ?? '', doubleQuotedStrings !== false),
      statements: sql?.statements.length ?? 0,
      ...(caller.acknowledgedWrites ? { acknowledged_writes: caller.acknowledgedWrites } : {}),
      ms: Math.round(elapsedMs),
    };
  }
}

/** Undefined if this API server cannot know. */
const cancelScopeOf = ({
  caller,
  request,
  options,
  isReadOnly,
}: RunningRequest): CancelScope | undefined => {
  if (request.kind === 'transaction-run' && !isReadOnly) return 'its transaction';
  // A COMMIT may only be looking up its first attempt, and a load's steps have their own entries.
  if (request.kind === 'transaction-commit' || request.kind === 'load-step') return undefined;
  if (caller.hasCommitted === true) return 'the rest';
  if (options.isStream !== true) return 'all';
  // Only the node that has the client sees all steps of its request.
  return caller.isForwarded === true ? undefined : 'all so far';
};

/** A half-closed client looks disconnected but may still be reading, so it gets this long. */
const halfCloseGraceMs = 1000;

/** @throws CodedError `killed` for a read whose client has left. Writes continue. */
const checkConnection = ({ caller, request, state, elapsedMs }: RunningRequest): void => {
  const { connection } = caller;
  if (connection === undefined) return;
  const isQuery = request.kind === 'query';
  // Restarts the idle timer: a write, or a pipeline of reads, may take longer than that.
  if (!isQuery || connection.readable) connection.setTimeout(connection.timeout ?? 0);
  const isReading = state === 'reading' || (state === 'forwarded' && isQuery);
  if (isReading && !connection.readable && elapsedMs >= halfCloseGraceMs) {
    throw new CodedError(
      'killed',
      'The connection was closed during the read; keep it open until the response arrives',
    );
  }
};

const notTakenMessage = `The rest of the result was not fetched within ${resultIdleMs} ms`;

const killedMessage =
  'A user with the permission kill ended this request; check with them before you send it again';

/** Longer texts are truncated. */
export const shownCharactersMax = 200;

/** Only this much is scanned. Whitespace and comments in it are dropped. */
const scannedCharactersMax = 2000;

/** Strings, blobs and numbers. Malformed and unterminated ones are `illegal` tokens. */
const literalStart = /^(?:[xX]?'|\.?\d)/;

const redactToken = (token: string, hidesDoubleQuoted: boolean): string => {
  // An unterminated comment.
  if (token.startsWith('/*')) return ' ';
  return literalStart.test(token) || (hidesDoubleQuoted && token.startsWith('"')) ? '?' : token;
};

/** White space and control characters. */
const whitespacePattern = /[\s\p{Cc}]+/gu;

/**
 * Formats a statement as one short line, with `?` in place of each literal.
 *
 * @param hidesDoubleQuoted whether `"text"` may be a string (`compat.doubleQuotedStrings`)
 */
export const redactSql = (
  text: string,
  hidesDoubleQuoted: boolean,
  charactersMax = shownCharactersMax,
): string => {
  const prefix = text.slice(0, Math.max(charactersMax, scannedCharactersMax));
  const parts = tokensOf(prefix).map(({ start, end }, at, tokens) => {
    const gap = start > (tokens[at - 1]?.end ?? 0) ? ' ' : '';
    return gap + redactToken(prefix.slice(start, end), hidesDoubleQuoted);
  });
  const line = parts.join('').replace(whitespacePattern, ' ').trim();
  const isComplete = line.length <= charactersMax && prefix.length === text.length;
  return isComplete ? line : `${line.slice(0, charactersMax)}…`;
};

/** The authorizer may end a text with a NUL and an error message, which can quote a value. */
export const withoutRecordedError = (text: string): string => {
  const [sql, message] = splitRecordedError(text);
  return message === undefined ? sql : `${sql}…`;
};
