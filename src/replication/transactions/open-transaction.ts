// What the leader knows of one open transaction besides its steps: who has it, what it is doing,
// and when it expires.

import { createHash } from 'node:crypto';
import type { TransactionState } from '#base/json/cluster-overview.ts';
import type { WriteRefusal } from '#protocol/write-request.ts';
import { expiry, expiryAfterSteps, userLimitName } from '#replication/held-transaction.ts';
import type { TransactionRecord } from '#replication/transaction-record.ts';
import type { WriterRequest } from '#replication/writer-requests.ts';
import type { ReplyCallback } from './replies.ts';
import type { StepOf } from './step-schema.ts';

/** An open transaction, as `/queries` lists it and the log describes it. */
export interface ListedTransaction {
  /** For `kill`. It does not reveal the ID with which the transaction can be continued. */
  readonly id: string;
  readonly user: string;
  readonly address: string;
  readonly state: TransactionState;
  /** Its last statement, truncated and without values. */
  readonly text: string;
  readonly statements: number;
  /** The time since it began. */
  readonly ms: number;
  /** It does not hold the writer. */
  readonly concurrent?: true;
}

export interface TransactionLimits {
  readonly transactionIdleMs: number;
  readonly transactionTotalMs: number;
}

export class OpenTransaction {
  readonly id: string;
  readonly user: string;
  /** The call that opened it. */
  readonly opening: Omit<StepOf<'open'>, 'first'>;
  readonly record: TransactionRecord;
  /** The leader's term. The transaction ends with it. */
  readonly term: number;
  /** The IDs of the credentials that have opened it or run statements in it. */
  readonly credentials: Set<string>;
  /** How long it may be open. */
  readonly totalMs: number;
  holdsWriter = false;
  /** Its request in the sequencer's queue or batch, while it does not hold the writer. */
  pending: WriterRequest | undefined;
  /** Set once its commit has begun: who gets the outcome. */
  committers: ReplyCallback[] | undefined;
  /** Counts the steps that were started, to detect one between `inspect` and `run`. */
  revision = 0;
  /** Its statements that affect authorization. Readers cannot see uncommitted schema changes. */
  prefix: readonly string[] = [];
  /**
   * A step was granted the longer time limit, as for a schema change. The limit covers all steps
   * together, so returning to the shorter one could kill the next step at once.
   */
  long = false;
  /** That of its latest step. */
  userTimeoutMs: number | undefined;
  lastStatement = 'BEGIN';
  /** The writer's CPU time for the latest step with its replay, and for all of them. */
  readonly replayMs = { latest: 0, total: 0 };
  readonly #limits: TransactionLimits;
  readonly #openedMs = performance.now();
  /** Runs only between steps. During one, the sequencer limits the time. */
  #expiryTimer: NodeJS.Timeout | undefined;
  /** When the last step ended, by `performance.now()`. Undefined during a step. */
  #idleSinceMs: number | undefined;
  #heldIdleMs = 0;
  #statements = 0;

  constructor(
    { id, term, record }: Pick<OpenTransaction, 'id' | 'term' | 'record'>,
    opening: OpenTransaction['opening'],
    limits: TransactionLimits,
  ) {
    this.id = id;
    this.term = term;
    this.record = record;
    this.opening = opening;
    this.user = opening.user;
    this.credentials = new Set([opening.credential ?? '']);
    this.userTimeoutMs = opening.userTimeoutMs;
    this.totalMs = Math.max(limits.transactionTotalMs, opening.userTimeoutMs ?? 0);
    this.#limits = limits;
  }

  get isBetweenSteps(): boolean {
    return this.#idleSinceMs !== undefined;
  }

  /** For how long it has held the writer between its steps. Complete after `endPause`. */
  get heldIdleMs(): number {
    return this.#heldIdleMs;
  }

  get listed(): ListedTransaction {
    return {
      id: `tx-${createHash('sha256').update(this.id).digest('hex').slice(0, 12)}`,
      user: this.user,
      address: this.opening.address ?? '',
      state: this.isBetweenSteps ? 'idle in transaction' : 'in transaction',
      text: this.lastStatement,
      statements: this.#statements,
      ms: Math.round(performance.now() - this.#openedMs),
      ...(!this.holdsWriter && { concurrent: true }),
    };
  }

  beginStep({ credential = '', long, shown, userTimeoutMs }: StepOf<'run'>): void {
    this.endPause();
    this.revision += 1;
    this.credentials.add(credential);
    this.long ||= long;
    this.userTimeoutMs = userTimeoutMs;
    this.#statements += shown?.statements ?? 0;
    this.lastStatement = shown?.text ?? '';
  }

  /** Starts the timer for the idle limit or the total limit, whichever is reached first. */
  beginPause(onExpiry: (reason: WriteRefusal) => void): void {
    const { transactionIdleMs: idleMs } = this.#limits;
    this.#idleSinceMs = performance.now();
    const remainingMs = Math.max(0, this.#openedMs + this.totalMs - this.#idleSinceMs);
    const expire = (): void =>
      onExpiry(
        remainingMs < idleMs
          ? this.#totalExpiry()
          : expiry(`it was idle for ${idleMs} ms (db.transactionIdleMs)`),
      );
    // Each step clears the timer, so a fast client could keep even a timer of 0 ms from firing.
    if (remainingMs === 0) expire();
    else this.#expiryTimer = setTimeout(expire, Math.min(remainingMs, idleMs)).unref();
  }

  endPause(): void {
    clearTimeout(this.#expiryTimer);
    if (this.holdsWriter && this.#idleSinceMs !== undefined)
      this.#heldIdleMs += performance.now() - this.#idleSinceMs;
    this.#idleSinceMs = undefined;
  }

  #totalExpiry(): WriteRefusal {
    const isRaised = this.totalMs > this.#limits.transactionTotalMs;
    const name = isRaised ? userLimitName : 'db.transactionTotalMs';
    return expiryAfterSteps(`it was open for ${this.totalMs} ms (${name})`, this.revision);
  }
}
