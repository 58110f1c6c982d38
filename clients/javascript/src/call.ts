// Sends one pipeline until it has a result, and otherwise decides what is true of it.
//
// All attempts have the same key, so the cluster applies a write once, and answers a repeat with
// the first result. One rule keeps the errors true: once an attempt may have changed data, only the
// cluster's own record of that attempt settles the call. No refusal of a later attempt does.
// The rule is the same on a socket and over HTTPS, and each attempt may take either.

import { setTimeout as sleep } from 'node:timers/promises';
import type { Credential } from './credentials.ts';
import {
  connectMsMax,
  type Endpoint,
  type Exchange,
  type Loss,
  type Reply,
  requestOf,
} from './endpoint.ts';
import {
  type CallError,
  type Failure,
  failureFrom,
  notApplied,
  outcomeUnknown,
  tlsFailed,
  transactionClosed,
} from './failure.ts';
import { isReady, type Target } from './leader-finder.ts';
import {
  conflictIn,
  type Pipeline,
  type Purpose,
  type Results,
  resultsFrom,
  type TransactionKind,
} from './pipeline.ts';
import type { Session } from './session.ts';
import type { CallSocket } from './socket.ts';
import type { Role } from './sockets.ts';
import { Stopwatch, within } from './time.ts';

/** A call gives up this long after its first failure, not counting attempts that have stalled. */
const repeatMsMax = 30_000;
/** The pause before a repeat doubles from the first to the second. */
const [pauseMsMin, pauseMsMax] = [25, 500];
/** While a response is late, the client asks this often who leads. */
const lateMs = 1000;
/** A write does not begin in the last fifth of its time, or at most this long before its end. */
const lastStartMsMax = 500;

/**
 * - `none`: no attempt has had an effect
 * - `transaction`: one may have run in the open transaction, but cannot have committed
 * - `data`: one may have committed
 */
type Doubt = 'none' | 'transaction' | 'data';

export type Outcome = Results | CallError;

const noTurn: CallError = { code: 'UNREACHABLE', message: 'it waited for other calls or a leader' };
const noToken: CallError = { code: 'UNREACHABLE', message: 'it waited for the token function' };
const dropped: CallError = { code: 'TRANSACTION_CLOSED', message: 'the node has dropped it' };

const keepsTransaction = (purpose: Purpose): boolean => purpose === 'begin' || purpose === 'step';

/** The socket that a call may take. The end of a transaction stays where its steps were. */
const roleOf = (purpose: Purpose, kind: TransactionKind): Role | undefined => {
  if (keepsTransaction(purpose)) return kind === 'concurrent' ? 'concurrent' : 'transaction';
  return purpose === 'read' || purpose === 'write' ? 'shared' : undefined;
};

export class Call {
  /** Of its transaction, if it has one. */
  readonly kind: TransactionKind;
  readonly #session: Session;
  readonly #pipeline: Pipeline;
  readonly #timeoutMs: number;
  readonly #age = new Stopwatch();
  readonly #key: string;
  /** The cluster runs no write without a mark, unless it is part of a transaction. */
  #needsMark: boolean;
  #mark: string | undefined;
  #doubt: Doubt = 'none';
  #attemptCount = 0;
  /** Keys and transactions belong to a user, so nothing that may have begun changes its login. */
  #owner: Credential | undefined;
  /** The socket that this call's transaction holds. */
  #held: CallSocket | undefined;
  /** Undefined if the call must not take a socket. */
  #role: Role | undefined;
  #wasOverHttps = false;

  /** The deadline is `timeoutMs` from now. */
  constructor(session: Session, pipeline: Pipeline, timeoutMs: number) {
    this.#session = session;
    this.#pipeline = pipeline;
    this.#timeoutMs = timeoutMs;
    this.#key = session.nextKey();
    this.#needsMark = pipeline.purpose === 'write';
    const owner = pipeline.baton === undefined ? undefined : session.takeOwner(pipeline.baton);
    this.kind = owner?.kind ?? pipeline.kind ?? 'writer';
    this.#role = roleOf(pipeline.purpose, this.kind);
    this.#owner = owner?.credential;
    this.#held = owner?.socket;
  }

  /** Ends by the deadline. Rejects only as the token function does, before anything has run. */
  async run(): Promise<Outcome> {
    try {
      return await this.#runAttempts();
    } finally {
      // Without results, only the end of the socket makes sure that its transaction is over.
      this.#held?.leave();
      const { purpose, baton } = this.#pipeline;
      // The rollback needs the login too.
      if (purpose === 'step' && baton !== undefined && this.#owner !== undefined)
        this.#session.noteOwner(baton, {
          credential: this.#owner,
          socket: undefined,
          kind: this.kind,
        });
    }
  }

  async #runAttempts(): Promise<Outcome> {
    const { finder, credentials, report } = this.#session;
    let target = this.#heldTarget ?? (await this.#inTime(finder.current()));
    let last = noTurn;
    let sinceFailure: Stopwatch | undefined;
    let stalledMs = 0;
    for (let pauseMs = pauseMsMin; target !== undefined; pauseMs *= 2) {
      const owner = this.#owner;
      const credential = await this.#inTime(
        owner ? credentials.keep(owner) : credentials.current(),
      );
      if (credential === undefined) return this.#afterTimeout(last === noTurn ? noToken : last);
      if (this.#isTooLateToBegin) break;
      const { endpoint } = target;
      const attemptAge = new Stopwatch();
      const result = await this.#attempt(target, credential);
      if ('results' in result) return this.#afterResults(result, endpoint, credential);
      if (!result.isTemporary) return this.#afterRefusal(result);
      last = result;
      // While one node kept the call waiting, no other was asked.
      if (sinceFailure !== undefined && result.mayHaveRun) stalledMs += attemptAge.elapsedMs;
      sinceFailure ??= new Stopwatch();
      finder.noteFailure(endpoint);
      if (this.#remainingMs <= 0) break;
      report({
        kind: 'repeat',
        call: this.#pipeline.purpose,
        attempt: this.#attemptCount,
        url: endpoint.url.origin,
        code: result.code,
        elapsedMs: Math.round(this.#age.elapsedMs),
      });
      // Chance keeps the clients of a cluster from all returning at the same moment.
      pauseMs = Math.min(pauseMs, pauseMsMax);
      await sleep(Math.max(0, Math.min(pauseMs * (1 - Math.random() / 2), this.#remainingMs)));
      target = this.#heldTarget ?? (await this.#inTime(finder.find(pauseMs / 2)));
      const hasNewLeader = target?.state === 'leader' && target.endpoint !== endpoint;
      if (sinceFailure.elapsedMs - stalledMs > repeatMsMax && !hasNewLeader) break;
    }
    return this.#afterTimeout(last);
  }

  /** A transaction stays on its socket, whoever leads. Anywhere else, a step rolls it back. */
  get #heldTarget(): Target | undefined {
    return this.#held?.isOpen ? { endpoint: this.#held.endpoint, state: 'follower' } : undefined;
  }

  get #remainingMs(): number {
    return this.#timeoutMs - this.#age.elapsedMs;
  }

  /** A late response would turn "nothing was changed" into an unknown outcome. */
  get #isTooLateToBegin(): boolean {
    const neededMs = Math.min(this.#timeoutMs / 5, lastStartMsMax);
    return this.#needsMark && this.#doubt === 'none' && this.#remainingMs < neededMs;
  }

  /** Undefined once the deadline has passed. */
  async #inTime<Value>(pending: Value | Promise<Value>): Promise<Value | undefined> {
    const value = pending instanceof Promise ? await within(this.#remainingMs, pending) : pending;
    return this.#remainingMs > 0 ? value : undefined;
  }

  async #attempt(
    { endpoint, state, reason }: Target,
    credential: Credential,
  ): Promise<Results | Failure> {
    if (state === 'untrusted') return tlsFailed(reason);
    let result = await this.#send(endpoint, credential);
    if (hasStatus(result, 428)) {
      // The reply has brought a mark.
      this.#needsMark = true;
      result = await this.#send(endpoint, credential);
    }
    const results = hasStatus(result, 200) ? resultsFrom(result.body) : undefined;
    if (results !== undefined) return results;
    const failure = failureFrom(result, endpoint.url);
    if (failure.mayHaveRun) {
      this.#doubt = this.#doubtAfterAttempt();
      this.#owner = credential;
      // The socket may be why, as when the request exceeds the limit of a node or a proxy.
      if (!this.#wasOverHttps) this.#role = undefined;
    }
    if (failure.mayHaveRun || this.#pipeline.baton === undefined) {
      this.#held?.leave();
      this.#held = undefined;
    }
    return failure;
  }

  async #send(endpoint: Endpoint, credential: Credential): Promise<Reply | Loss> {
    const isRepeat = this.#doubt !== 'none';
    // A repeat needs a mark from before the attempt that it repeats.
    if (!isRepeat && this.#needsMark) this.#mark = this.#session.recentMark;
    this.#attemptCount += 1;
    const attempt = {
      key: this.#key,
      number: this.#attemptCount,
      timeoutMs: Math.max(1, Math.floor(this.#remainingMs)),
      mark: this.#mark,
      isRepeat,
      body: this.#pipeline.body,
    };
    const socket = this.#socketAt(endpoint, credential);
    this.#wasOverHttps = socket === undefined;
    const exchange = socket?.send(attempt) ?? endpoint.send(requestOf(attempt, credential));
    const result = await this.#wait(endpoint, exchange);
    if (result.kind === 'reply') this.#session.noteMark(result);
    return result;
  }

  #socketAt(endpoint: Endpoint, credential: Credential): CallSocket | undefined {
    if (this.#held !== undefined) return this.#held.isOpen ? this.#held : undefined;
    const role = this.#role;
    const socket =
      role && this.#session.sockets.take(role, endpoint, credential, this.#pipeline.body);
    if (role !== 'shared') this.#held = socket;
    return socket;
  }

  /** The route commits a transaction only with `close`, and other writes only with a mark. */
  #doubtAfterAttempt(): Doubt {
    const { baton, purpose } = this.#pipeline;
    if (baton !== undefined) return purpose === 'commit' ? 'data' : 'transaction';
    return this.#mark === undefined ? 'none' : 'data';
  }

  /**
   * Waits for the response. A migration may take a minute, and a node may hang for good, and no
   * timeout suits both. So a request is abandoned only when it is late and another node is better.
   */
  async #wait(endpoint: Endpoint, exchange: Exchange): Promise<Reply | Loss> {
    const age = new Stopwatch();
    for (;;) {
      const result = await within(Math.min(lateMs, this.#remainingMs), exchange.result);
      if (result !== undefined) return result;
      if (this.#remainingMs <= 0) return exchange.abandon(`no response in ${this.#timeoutMs} ms`);
      if (!exchange.wasSent && age.elapsedMs > connectMsMax)
        return exchange.abandon(`no connection in ${connectMsMax} ms`);
      // No other node could run the step.
      if (this.#pipeline.purpose === 'step' && this.#held?.isOpen && this.#held.isResponsive)
        continue;
      const search = this.#session.finder.find(lateMs / 2);
      const first = await within(this.#remainingMs, Promise.race([exchange.result, search]));
      if (first !== undefined && 'state' in first && isReady(first) && first.endpoint !== endpoint)
        return exchange.abandon('no response, and another node has taken over');
    }
  }

  #afterResults(results: Results, endpoint: Endpoint, credential: Credential): Outcome {
    const role = this.#role;
    if (role && this.#wasOverHttps) this.#session.sockets.noteUse(role, endpoint, credential);
    const socket = this.#held;
    this.#held = undefined;
    this.#owner = undefined;
    const goesOn = keepsTransaction(this.#pipeline.purpose);
    if (goesOn && results.baton) {
      this.#session.noteOwner(results.baton, { credential, socket, kind: this.kind });
      return results;
    }
    socket?.release();
    if (!goesOn || conflictIn(results) !== undefined) return results;
    // `@libsql/client` would run the rest of the transaction on a new stream.
    return this.#mark === undefined ? transactionClosed(dropped) : outcomeUnknown(dropped);
  }

  #afterRefusal(refusal: Failure): CallError {
    // With these the cluster speaks of all attempts.
    const isOutcome =
      refusal.code === 'OUTCOME_UNKNOWN' ||
      (refusal.code === 'TRANSACTION_CLOSED' && this.#pipeline.purpose === 'commit');
    return this.#doubt === 'data' && !isOutcome ? outcomeUnknown(refusal) : refusal;
  }

  #afterTimeout(last: CallError): CallError {
    if (this.#doubt === 'data') return outcomeUnknown(last);
    return this.#pipeline.baton === undefined ? notApplied(last) : transactionClosed(last);
  }
}

const hasStatus = <Status extends number>(
  result: Reply | Loss,
  status: Status,
): result is Reply & { readonly status: Status } =>
  result.kind === 'reply' && result.status === status;
