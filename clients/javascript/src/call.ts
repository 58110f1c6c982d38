// Sends the attempts at one pipeline: to which node, with which login, and whether on a socket or
// over HTTPS. repeat-rule.ts decides whether to try again, and what is true of the call.

import { setTimeout as sleep } from 'node:timers/promises';
import {
  type Attempt,
  type CallError,
  type CallKind,
  type Failure,
  failureOfLoss,
  failureOfReply,
  noTurn,
  outcomeUnknown,
  type Sender,
  sendRepeatably,
  transactionClosed,
} from '../../../src/base/repeat-rule.ts';
import type { Credential } from './credentials.ts';
import {
  connectMsMax,
  type Endpoint,
  type Exchange,
  type Loss,
  type Reply,
  requestOf,
} from './endpoint.ts';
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

/** While a response is late, the client asks this often who leads. */
const lateMs = 1000;

export type Outcome = Results | CallError;

const noToken: CallError = { code: 'UNREACHABLE', message: 'it waited for the token function' };
const dropped: CallError = { code: 'TRANSACTION_CLOSED', message: 'the node has dropped it' };

/** No URL leads to a server that this client can trust. */
const tlsFailed = (reason = ''): Failure => ({
  code: 'TLS_FAILED',
  message: `No secure connection; check that "ca" is this cluster's CA, and that each URL has a name from its node's certificate (${reason})`,
  mayHaveRun: false,
  isTemporary: false,
});

const callKindOf = ({ purpose, baton }: Pipeline): CallKind => {
  if (baton !== undefined) return purpose === 'commit' ? 'commit' : 'step';
  return purpose === 'write' ? 'write' : 'read';
};

const keepsTransaction = (purpose: Purpose): boolean => purpose === 'begin' || purpose === 'step';

/** The socket that a call may take. The end of a transaction stays where its steps were. */
const roleOf = (purpose: Purpose, kind: TransactionKind): Role | undefined => {
  if (keepsTransaction(purpose)) return kind === 'concurrent' ? 'concurrent' : 'transaction';
  return purpose === 'read' || purpose === 'write' ? 'shared' : undefined;
};

/** Where an attempt goes, and with which login. */
interface Way {
  readonly target: Target;
  readonly credential: Credential;
}

export class Call implements Sender<Results> {
  /** Of its transaction, if it has one. */
  readonly kind: TransactionKind;
  readonly #session: Session;
  readonly #pipeline: Pipeline;
  readonly #timeoutMs: number;
  readonly #age = new Stopwatch();
  readonly #key: string;
  /** Where the next attempt goes, once a pause has looked for a leader. */
  #nextTarget: Target | undefined;
  /** Those of the latest attempt. */
  #way: Way | undefined;
  #attempt: Attempt | undefined;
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
    const owner = pipeline.baton === undefined ? undefined : session.takeOwner(pipeline.baton);
    this.kind = owner?.kind ?? pipeline.kind ?? 'writer';
    this.#role = roleOf(pipeline.purpose, this.kind);
    this.#owner = owner?.credential;
    this.#held = owner?.socket;
  }

  /** Ends by the deadline. Rejects only as the token function does, before anything has run. */
  async run(): Promise<Outcome> {
    try {
      const call = { kind: callKindOf(this.#pipeline), key: this.#key, timeoutMs: this.#timeoutMs };
      const outcome = await sendRepeatably(call, this);
      return 'results' in outcome ? this.#afterResults(outcome) : outcome;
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

  elapsedMs(): number {
    return this.#age.elapsedMs;
  }

  recentMark(): string | undefined {
    return this.#session.recentMark;
  }

  async prepare(): Promise<CallError | undefined> {
    const { finder, credentials } = this.#session;
    const isFirst = this.#way === undefined;
    const target = isFirst
      ? (this.#heldTarget ?? (await this.#inTime(finder.current())))
      : this.#nextTarget;
    if (target === undefined) return noTurn;
    const owner = this.#owner;
    const credential = await this.#inTime(owner ? credentials.keep(owner) : credentials.current());
    if (credential === undefined) return noToken;
    this.#way = { target, credential };
    return undefined;
  }

  async send(attempt: Attempt): Promise<Results | Failure> {
    const { target, credential } = this.#preparedWay;
    const { endpoint } = target;
    if (target.state === 'untrusted') return tlsFailed(target.reason);
    this.#attempt = attempt;
    const message = { ...attempt, body: this.#pipeline.body };
    const socket = this.#socketAt(endpoint, credential);
    this.#wasOverHttps = socket === undefined;
    const exchange = socket?.send(message) ?? endpoint.send(requestOf(message, credential));
    const result = await this.#wait(endpoint, exchange);
    if (result.kind === 'loss') return failureOfLoss(result.reason, result.wasSent);
    this.#session.noteMark(result);
    const { status, body } = result;
    const results = status === 200 ? resultsFrom(body) : undefined;
    return results ?? failureOfReply(status, body.toString(), endpoint.url.origin);
  }

  noteFailure({ mayHaveRun, isTemporary }: Failure): void {
    const { target, credential } = this.#preparedWay;
    if (mayHaveRun) {
      this.#owner = credential;
      // The socket may be why, as when the request exceeds the limit of a node or a proxy.
      if (!this.#wasOverHttps) this.#role = undefined;
    }
    if (mayHaveRun || this.#pipeline.baton === undefined) {
      this.#held?.leave();
      this.#held = undefined;
    }
    if (isTemporary) this.#session.finder.noteFailure(target.endpoint);
  }

  async pause(ms: number, { code }: Failure): Promise<boolean> {
    const { finder, report } = this.#session;
    const { endpoint } = this.#preparedWay.target;
    report({
      kind: 'repeat',
      call: this.#pipeline.purpose,
      attempt: this.#attempt?.number ?? 0,
      url: endpoint.url.origin,
      code,
      elapsedMs: Math.round(this.#age.elapsedMs),
    });
    // Chance keeps the clients of a cluster from all returning at the same moment.
    await sleep(ms * (1 - Math.random() / 2));
    const next = this.#heldTarget ?? (await this.#inTime(finder.find(ms / 2)));
    this.#nextTarget = next;
    return next?.state === 'leader' && next.endpoint !== endpoint;
  }

  get #preparedWay(): Way {
    if (this.#way === undefined) throw new Error('an attempt was not prepared');
    return this.#way;
  }

  /** A transaction stays on its socket, whoever leads. Anywhere else, a step rolls it back. */
  get #heldTarget(): Target | undefined {
    return this.#held?.isOpen ? { endpoint: this.#held.endpoint, state: 'follower' } : undefined;
  }

  get #remainingMs(): number {
    return this.#timeoutMs - this.#age.elapsedMs;
  }

  /** Undefined once the deadline has passed. */
  async #inTime<Value>(pending: Value | Promise<Value>): Promise<Value | undefined> {
    const value = pending instanceof Promise ? await within(this.#remainingMs, pending) : pending;
    return this.#remainingMs > 0 ? value : undefined;
  }

  #socketAt(endpoint: Endpoint, credential: Credential): CallSocket | undefined {
    if (this.#held !== undefined) return this.#held.isOpen ? this.#held : undefined;
    const role = this.#role;
    const socket =
      role && this.#session.sockets.take(role, endpoint, credential, this.#pipeline.body);
    if (role !== 'shared') this.#held = socket;
    return socket;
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

  #afterResults(results: Results): Outcome {
    const { target, credential } = this.#preparedWay;
    const role = this.#role;
    if (role && this.#wasOverHttps)
      this.#session.sockets.noteUse(role, target.endpoint, credential);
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
    return this.#attempt?.mark === undefined ? transactionClosed(dropped) : outcomeUnknown(dropped);
  }
}
