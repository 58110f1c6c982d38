// Sends the statements of one Hrana request to the data service, which applies the same controls
// as to /db/request, and forwards them to the leader.

import type { FastifyRequest } from 'fastify';
import { type CodedError, fullMessageOf } from '#base/errors.ts';
import type { Awaitable } from '#base/io/awaitable.ts';
import type { Sliced } from '#base/sliced.ts';
import { callerOf } from '#http/plugins/auth.ts';
import type { Holder } from '#protocol/forward.ts';
import { renderBits } from '#protocol/outcome.ts';
import { sqlFailureCodeOf } from '#protocol/statement-cost.ts';
import { refused, type WriteRefusal } from '#protocol/write-request.ts';
import { libsqlFreshnessMs } from '#security/auth/user-limits.ts';
import type { Caller, ClientConnection } from '#service/caller.ts';
import {
  type DataRequest,
  defaultOptions,
  type ReplyTo,
  type RequestOptions,
  type RestOfResult,
} from '#service/data-request.ts';
import type { Charge } from '#service/memory-account.ts';
import type { FailureCode } from '#service/statement-counts.ts';
import { inSlices, nextSlice, sliceMs } from '#service/time-slices.ts';
import type { Attempt } from './attempt.ts';
import { failureOf } from './failures.ts';
import type { Failure } from './messages.ts';

/** The data service's reply to a request of this kind. A stream takes a refusal as a value. */
export type Answer<Kind extends DataRequest['kind']> = ReplyTo<Kind> | WriteRefusal;

const furtherRows: DataRequest = { kind: 'query', texts: [], statements: [] };

const libsqlRender = renderBits.wanted | renderBits.rows | renderBits.hrana;

/**
 * A shorter result needs no reservation. That includes the acknowledgment of a write: if a lack of
 * memory turned it into an error, the client might repeat a write that was applied.
 */
const smallResultLength = 256;

/**
 * The source of a stream's defaults for foreign keys, double-quoted strings and the read level:
 * libSQL's behavior, or the cluster's settings and `?level`, as on the other `/db` routes.
 */
export type Defaults = 'libsql' | 'cluster';

/** The socket of a request, or what stands in for it if a client can abandon one call of many. */
export interface CallConnection extends ClientConnection {
  readonly destroyed: boolean;
}

/** Lives as long as one HTTP request, or one request on a WebSocket. */
export class DataClient {
  readonly charge: Charge;
  /** Set if the client may repeat this request. */
  attempt: Attempt | undefined;
  /** Foreign keys are on, but not at the wish of the client or the operator. */
  guardsReplace: boolean;
  /** The client also reads values that are not wrapped in libSQL's objects. */
  readsPlainValues = false;
  readonly #request: FastifyRequest;
  readonly #connection: CallConnection;
  readonly #caller: Caller;
  readonly #defaults: Defaults;
  /** The part of `charge` that `reserve` has taken for results. */
  #reservedBytes = 0;
  /** How much of that was sent or dropped, and is returned with the next call. See `release`. */
  #spentBytes = 0;
  #turnStartMs = performance.now();

  /** On a WebSocket, `request` is the upgrade, and each message has its own ID and charge. */
  constructor(
    request: FastifyRequest,
    defaults: Defaults = 'libsql',
    requestId = request.id,
    charge = request.state.charge,
    connection: CallConnection = request.socket,
  ) {
    this.#defaults = defaults;
    this.guardsReplace =
      defaults === 'cluster' && request.server.services.backend.view.foreignKeys === 'unasked';
    this.#request = request;
    this.#connection = connection;
    this.#caller = callerOf(request, requestId, charge, connection);
    this.charge = charge;
  }

  /**
   * The most SQL that one request may run. A stored text counts each time that it is used, or a
   * small body could name a large text thousands of times.
   */
  get sqlCharactersMax(): number {
    return this.#request.server.services.bodies.bytesMax;
  }

  /**
   * No result will reach the client: it has disconnected, its credentials were revoked, or its
   * attempt fails as a whole.
   */
  get isDisconnected(): boolean {
    return this.#connection.destroyed || this.attempt?.stoppedBy !== undefined;
  }

  /** The client has closed its side, as the kernel does when a process exits. */
  get isHalfClosed(): boolean {
    return !this.#connection.readable;
  }

  /**
   * This API server, if the user's reads do not need the leader. It then keeps the user's idle
   * streams too, or each read would call the leader after all, to fetch its stream. So does a read
   * replica, for which the leader may refuse to keep anything.
   */
  get localHolder(): Holder | undefined {
    const { backend } = this.#request.server.services;
    const isLocal = !backend.view.voter || this.#options(true).prefersThisNode === true;
    return isLocal ? backend.holder : undefined;
  }

  /** Whether the stream follows the cluster's settings, and `db.foreignKeys` is off. */
  get startsWithoutForeignKeys(): boolean {
    return this.#defaults === 'cluster' && !this.#request.server.services.backend.view.foreignKeys;
  }

  /**
   * Returns SQLITE_AUTH, and audits the denial, if this user may not turn foreign keys off. The
   * service enforces that too, but only for later statements, so the pragma would seem to succeed.
   */
  checkForeignKeysOff(): Failure | undefined {
    if (this.startsWithoutForeignKeys) return undefined;
    const isForbidden = this.#caller.principal()?.tables?.mayDisableForeignKeys === false;
    if (!isForbidden) return undefined;
    const message = 'The table rules of this user do not let it turn foreign keys off';
    const refusal = refused('permission_denied', message);
    this.#caller.recordDenial(refusal);
    this.attempt?.noteRefusal(message);
    return this.counted(failureOf(refusal), refusal.code);
  }

  /** Counts the failure of a statement that is not sent to the data service, and returns it. */
  counted(failure: Failure, code: FailureCode = sqlFailureCodeOf(failure.code)): Failure {
    this.#request.server.services.data.countFailure(code);
    return failure;
  }

  /** Call it between steps, so that a long request does not stall others. */
  maybeYield(): Awaitable<void> {
    return performance.now() - this.#turnStartMs >= sliceMs ? this.yieldTurn() : undefined;
  }

  /** Lets other requests run, and resolves when it is this user's turn again. */
  async yieldTurn(): Promise<void> {
    await nextSlice(this.#request.state.user);
    this.#turnStartMs = performance.now();
  }

  /** Runs work that grows with the request, with pauses. Small work returns without a promise. */
  inSlices<Result>(work: Sliced<Result>): Result | Promise<Result> {
    return inSlices(this.#request.state.user, work);
  }

  /** Reserves memory for `length` characters until `release`. False if there is not enough. */
  reserve(length: number): boolean {
    if (length < smallResultLength) return true;
    if (!this.charge.keep(length)) return false;
    this.#reservedBytes += length;
    return true;
  }

  /**
   * Call it for text that was sent or dropped. Its memory stays reserved until the next chunk is
   * requested, because the suspended functions that passed it on still refer to it.
   */
  release(bytes: number): void {
    this.#spentBytes += bytes;
  }

  /**
   * Calls the data service. An error of the call becomes a reply of the kind `refused`.
   *
   * @param hasUserLevel whether the read level that the user has chosen applies, which may let a
   *   follower answer. Leave it off for what may write, or must see the leader's state.
   */
  send<Kind extends DataRequest['kind']>(
    request: DataRequest & { readonly kind: Kind },
    hasUserLevel = false,
  ): Promise<Answer<Kind>> {
    const prepared = this.attempt?.prepare(request) ?? request;
    if (prepared.kind === 'refused') {
      this.attempt?.note(request, prepared);
      return Promise.resolve(prepared);
    }
    const { data } = this.#request.server.services;
    // Every replica stores the result of a write for its repeat, and all must store the same text.
    const isPlain = this.readsPlainValues && request.kind !== 'request';
    const reply = data.run<Kind>(
      this.#caller,
      prepared as typeof request,
      this.#options(hasUserLevel, libsqlRender | (isPlain ? renderBits.rawValues : 0)),
    );
    return this.#answerOf(request, reply);
  }

  /** Fetches the next chunk of a query's result. */
  fetch(rest: RestOfResult): Promise<Answer<'query'>> {
    return this.#answerOf(furtherRows, rest.next());
  }

  #options(hasUserLevel: boolean, render = libsqlRender): RequestOptions {
    const { timeoutMs, forwardedMs, level: requested } = this.#request.state.parameters;
    if (this.#defaults === 'cluster') {
      const level = hasUserLevel ? requested : 'weak';
      return { ...defaultOptions, render, isStream: true, level, timeoutMs, forwardedMs };
    }
    const limits = hasUserLevel ? this.#caller.principal()?.limits : undefined;
    const level = limits?.libsql_read_level ?? 'weak';
    const prefersThisNode = level !== 'weak';
    return {
      render,
      isStream: true,
      level,
      prefersThisNode,
      freshnessMs: prefersThisNode ? (limits?.libsql_freshness_ms ?? libsqlFreshnessMs) : 0,
      freshnessStrict: prefersThisNode,
      linearizableTimeoutMs: defaultOptions.linearizableTimeoutMs,
      timeoutMs,
      forwardedMs,
      redirect: false,
      doubleQuotedStrings: false,
    };
  }

  #releaseSpentBytes(): void {
    // More can be spent than was reserved: small results, and the JSON around results.
    const releasedBytes = Math.min(this.#spentBytes, this.#reservedBytes);
    this.charge.release(releasedBytes);
    this.#reservedBytes -= releasedBytes;
    this.#spentBytes = 0;
  }

  #answerOf<Reply>(request: DataRequest, call: Promise<Reply>): Promise<Reply | WriteRefusal> {
    this.#releaseSpentBytes();
    return call.then(
      (reply) => {
        this.attempt?.note(request, undefined);
        return reply;
      },
      (error: CodedError) => {
        const { code, details } = error;
        // The doubt could contradict what the stream adds. Whether a step of a transaction ran may
        // be unknown, while it is certain that nothing was committed.
        const message = details.reason ?? fullMessageOf(error);
        // A message can quote long names, and stays in memory until the response is sent. Unless it
        // is charged like a result, a batch of failing statements could exceed the memory budget.
        const kept = this.reserve(message.length) ? message : message.slice(0, smallResultLength);
        const { applied = 'no', condition } = details;
        const refusal = { ...refused(code, kept), applied, ...(condition && { condition }) };
        this.attempt?.note(request, refusal);
        return refusal;
      },
    );
  }
}
