// Sends one pipeline until it has a result, and otherwise decides what is true of it.
//
// All attempts have the same key, so the cluster applies a write once, and answers a repeat with
// the first result. One rule keeps the errors true: once an attempt may have changed data, only the
// cluster's own record of that attempt settles the call. No refusal of a later attempt does.

import { setTimeout as sleep } from 'node:timers/promises';
import type { Credential } from './credentials.ts';
import type { Endpoint, HttpRequest, Loss, Reply } from './endpoint.ts';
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
import { type Pipeline, type Results, resultsFrom } from './pipeline.ts';
import type { Session } from './session.ts';
import { Stopwatch, within } from './time.ts';

/** No repeat begins later than this after the first failure. */
const repeatMsMax = 30_000;
/** The pause before a repeat doubles from the first to the second. */
const [pauseMsMin, pauseMsMax] = [25, 500];
/** While a response is late, the client asks this often who leads. */
const lateMs = 1000;
/** A write does not begin in the last fifth of its time, or at most this long before its end. */
const lastStartMsMax = 500;
/** For TCP and TLS together. */
const connectMsMax = 10_000;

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

export class Call {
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

  /** The deadline is `timeoutMs` from now. */
  constructor(session: Session, pipeline: Pipeline, timeoutMs: number) {
    this.#session = session;
    this.#pipeline = pipeline;
    this.#timeoutMs = timeoutMs;
    this.#key = session.nextKey();
    this.#needsMark = pipeline.purpose === 'write';
    if (pipeline.baton !== undefined) this.#owner = session.ownerOf(pipeline.baton);
  }

  /** Ends by the deadline. Rejects only as the token function does, before anything has run. */
  async run(): Promise<Outcome> {
    const { finder, credentials, report } = this.#session;
    let target = await this.#inTime(finder.current());
    let last = noTurn;
    let sinceFailure: Stopwatch | undefined;
    for (let pauseMs = pauseMsMin; target !== undefined; pauseMs *= 2) {
      const owner = this.#owner;
      const credential = await this.#inTime(
        owner ? credentials.keep(owner) : credentials.current(),
      );
      if (credential === undefined) return this.#afterTimeout(last === noTurn ? noToken : last);
      if (this.#isTooLateToBegin) break;
      const result = await this.#attempt(target, credential);
      if ('results' in result) return this.#afterResults(result, credential);
      if (!result.isTemporary) return this.#afterRefusal(result);
      last = result;
      sinceFailure ??= new Stopwatch();
      finder.noteFailure(target.endpoint);
      if (this.#remainingMs <= 0) break;
      report({
        kind: 'repeat',
        call: this.#pipeline.purpose,
        attempt: this.#attemptCount,
        url: target.endpoint.url.origin,
        code: result.code,
        elapsedMs: Math.round(this.#age.elapsedMs),
      });
      // Chance keeps the clients of a cluster from all returning at the same moment.
      pauseMs = Math.min(pauseMs, pauseMsMax);
      await sleep(Math.max(0, Math.min(pauseMs * (1 - Math.random() / 2), this.#remainingMs)));
      target = await this.#inTime(finder.find(pauseMs / 2));
      if (sinceFailure.elapsedMs > repeatMsMax) break;
    }
    return this.#afterTimeout(last);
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
    }
    return failure;
  }

  async #send(endpoint: Endpoint, { token, tls }: Credential): Promise<Reply | Loss> {
    const isRepeat = this.#doubt !== 'none';
    // A repeat needs a mark from before the attempt that it repeats.
    if (!isRepeat && this.#needsMark) this.#mark = this.#session.recentMark;
    this.#attemptCount += 1;
    const headers: Record<string, string> = {
      'content-type': 'application/json',
      'idempotency-key': this.#key,
      'stockade-attempt': String(this.#attemptCount),
      'stockade-timeout-ms': String(Math.max(1, Math.floor(this.#remainingMs))),
    };
    if (token !== undefined) headers['authorization'] = `Bearer ${token}`;
    if (this.#mark !== undefined) headers['stockade-mark'] = this.#mark;
    if (isRepeat) headers['stockade-repeat'] = '1';
    const { body } = this.#pipeline;
    const result = await this.#exchange(endpoint, { path: '/v3/repeatable', tls, headers, body });
    if (result.kind === 'reply') this.#session.noteMark(result);
    return result;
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
  async #exchange(endpoint: Endpoint, request: HttpRequest): Promise<Reply | Loss> {
    const exchange = endpoint.send(request);
    const age = new Stopwatch();
    for (;;) {
      const result = await within(Math.min(lateMs, this.#remainingMs), exchange.result);
      if (result !== undefined) return result;
      if (this.#remainingMs <= 0) return exchange.abandon(`no response in ${this.#timeoutMs} ms`);
      if (!exchange.wasSent && age.elapsedMs > connectMsMax)
        return exchange.abandon(`no connection in ${connectMsMax} ms`);
      const search = this.#session.finder.find(lateMs / 2);
      const first = await within(this.#remainingMs, Promise.race([exchange.result, search]));
      if (first !== undefined && 'state' in first && isReady(first) && first.endpoint !== endpoint)
        return exchange.abandon('no response, and another node has taken over');
    }
  }

  #afterResults(results: Results, credential: Credential): Outcome {
    const { purpose, baton } = this.#pipeline;
    if (baton !== undefined) this.#session.forgetOwner(baton);
    if (purpose !== 'begin' && purpose !== 'step') return results;
    if (results.baton) {
      this.#session.noteOwner(results.baton, credential);
      return results;
    }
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
