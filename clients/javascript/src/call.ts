// Sends one pipeline until it has a result, and otherwise decides what is true of it.
//
// All attempts have the same key, so the cluster applies a write once, and answers a repeat with
// the first result. One rule keeps the errors true: once an attempt may have changed data, only the
// cluster's own record of that attempt settles the call. No refusal of a later attempt does.

import { setTimeout as sleep } from 'node:timers/promises';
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
import type { Pipeline } from './pipeline.ts';
import type { Session } from './session.ts';
import { Stopwatch, within } from './time.ts';

/** No repeat begins later than this after the first failure. */
const repeatMsMax = 30_000;
/** The pause before a repeat doubles from the first to the second. */
const [pauseMsMin, pauseMsMax] = [25, 500];
/** While a response is late, the client asks this often who leads. */
const lateMs = 1000;
/** For TCP and TLS together. */
const connectMsMax = 10_000;

/** The batons of `/v3/repeatable` begin with this. A transaction stays on its first route. */
const keyedBatonPrefix = 'r~';

/**
 * - `none`: no attempt has had an effect
 * - `transaction`: one may have run in the open transaction, but cannot have committed
 * - `data`: one may have committed
 */
type Doubt = 'none' | 'transaction' | 'data';

/** The body of a response with status 200, or the error for the application. */
export type Outcome = Buffer | CallError;

const noTurn: CallError = { code: 'UNREACHABLE', message: 'it waited for other calls or a leader' };

export class Call {
  readonly #session: Session;
  readonly #pipeline: Pipeline;
  readonly #timeoutMs: number;
  readonly #age = new Stopwatch();
  readonly #key: string;
  /** The cluster runs no write without a mark, so a call without one is never in doubt. */
  #needsMark: boolean;
  #mark: string | undefined;
  #doubt: Doubt = 'none';

  /** The deadline is `timeoutMs` from now. */
  constructor(session: Session, pipeline: Pipeline, timeoutMs: number) {
    this.#session = session;
    this.#pipeline = pipeline;
    this.#timeoutMs = timeoutMs;
    this.#key = session.nextKey();
    this.#needsMark = pipeline.purpose === 'write' || pipeline.purpose === 'commit';
  }

  /** Ends by the deadline, and never rejects. */
  async run(): Promise<Outcome> {
    const { finder } = this.#session;
    let target = await this.#inTime(finder.current());
    let last = noTurn;
    let sinceFailure: Stopwatch | undefined;
    for (let pauseMs = pauseMsMin; target !== undefined; pauseMs *= 2) {
      const result = await this.#attempt(target);
      if (Buffer.isBuffer(result)) return result;
      if (!result.isTemporary) return this.#afterRefusal(result);
      last = result;
      sinceFailure ??= new Stopwatch();
      finder.noteFailure(target.endpoint);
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

  /** Undefined once the deadline has passed. */
  async #inTime(search: Target | Promise<Target>): Promise<Target | undefined> {
    const target = search instanceof Promise ? await within(this.#remainingMs, search) : search;
    return this.#remainingMs > 0 ? target : undefined;
  }

  async #attempt({ endpoint, state, reason }: Target): Promise<Buffer | Failure> {
    if (state === 'untrusted') return tlsFailed(reason);
    const { baton } = this.#pipeline;
    if (baton?.startsWith(keyedBatonPrefix) === false) return this.#sendWithoutKey(endpoint);
    let result = await this.#sendWithKey(endpoint);
    if (hasStatus(result, 428)) {
      // The reply has brought a mark.
      this.#needsMark = true;
      result = await this.#sendWithKey(endpoint);
    }
    if (hasStatus(result, 200)) return result.body;
    const failure = failureFrom(result, endpoint.url);
    if (hasStatus(result, 404)) return this.#withoutKeysAt(endpoint, failure);
    if (failure.mayHaveRun) this.#doubt = this.#doubtAfterKeyedAttempt();
    return failure;
  }

  async #sendWithKey(endpoint: Endpoint): Promise<Reply | Loss> {
    const isRepeat = this.#doubt !== 'none';
    // A repeat needs a mark from before the attempt that it repeats.
    if (!isRepeat && this.#needsMark) this.#mark = this.#session.recentMark;
    const headers: Record<string, string> = {
      ...this.#session.headers,
      'idempotency-key': this.#key,
    };
    if (this.#mark !== undefined) headers['stockade-mark'] = this.#mark;
    if (isRepeat) headers['stockade-repeat'] = '1';
    const { body } = this.#pipeline;
    const result = await this.#exchange(endpoint, { path: '/v3/repeatable', headers, body });
    if (result.kind === 'reply') this.#session.noteMark(result);
    return result;
  }

  /** That route commits a transaction only with `close`, and other writes only with a mark. */
  #doubtAfterKeyedAttempt(): Doubt {
    const { baton, purpose } = this.#pipeline;
    if (baton !== undefined) return purpose === 'commit' ? 'data' : 'transaction';
    return this.#mark === undefined ? 'none' : 'data';
  }

  /** Goes on after a node has said that it, or its leader, runs 1.5. That release has no keys. */
  async #withoutKeysAt(endpoint: Endpoint, notFound: Failure): Promise<Buffer | Failure> {
    // Only a later release can tell what became of the earlier attempt, and one may soon lead.
    if (this.#doubt === 'data') return { ...notFound, isTemporary: true };
    if (this.#pipeline.baton === undefined) return this.#sendWithoutKey(endpoint);
    return { ...notFound, ...transactionClosed(notFound) };
  }

  /** Nothing stops a second application here, so what may have changed data is never repeated. */
  async #sendWithoutKey(endpoint: Endpoint): Promise<Buffer | Failure> {
    const { body, purpose } = this.#pipeline;
    const { headers } = this.#session;
    const result = await this.#exchange(endpoint, { path: '/v2/pipeline', headers, body });
    if (hasStatus(result, 200)) return result.body;
    const failure = failureFrom(result, endpoint.url);
    const isHarmless = purpose === 'read' || purpose === 'rollback' || purpose === 'close';
    if (isHarmless || !failure.mayHaveRun) return failure;
    this.#doubt = 'data';
    this.#session.finder.noteFailure(endpoint);
    return { ...failure, isTemporary: false };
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
