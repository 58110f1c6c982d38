// Reserves a part of the memory account (memory-account.ts) for the transaction that holds the
// writer. Writes that wait for the writer keep their memory until that transaction ends. If they
// filled the account, the transaction's next statement would be refused, and they would all have
// waited in vain. So further waiting writes are refused before the account is full.

import { CodedError } from '#base/errors.ts';
import { isConcurrentId } from '#protocol/command.ts';
import { continuedId } from './data-request.ts';
import { guaranteedBytes } from './memory-account.ts';
import type { RunningRequest } from './running-requests.ts';

/**
 * The share of the account for waiting writes. One user may have seven eighths of the account, so a
 * quarter remains even if the transaction belongs to the same user.
 */
const accountShare = 5 / 8;
/** A follower has at most 4,096 calls open to the leader, and the transaction needs one of them. */
const countMax = 3072;

export class WaitingWrites {
  readonly #nowMs: () => number;
  readonly #idleMs: number;
  /** Bounded by the users of the auth file. */
  readonly #bytesByUser = new Map<string, number>();
  #bytes = 0;
  #waitingBegins = 0;
  /** Until then, a transaction whose end this API server has not seen may send another step. */
  #heldUntilMs = Number.NEGATIVE_INFINITY;

  /** @param idleMs `db.transactionIdleMs` */
  constructor(nowMs: () => number, idleMs: number) {
    this.#nowMs = nowMs;
    this.#idleMs = idleMs;
  }

  /** Call it when any request begins. @throws CodedError `queue_full` */
  admit(running: RunningRequest): void {
    if (running.isReadOnly) return;
    const { kind } = running.request;
    if (kind === 'transaction-open') {
      this.#add(running);
      this.#waitingBegins += 1;
      running.onEnd(() => {
        this.#waitingBegins -= 1;
        this.#noteStep();
      });
    } else if (kind === 'transaction-run') this.#noteStep();
    else if (kind === 'transaction-commit' || kind === 'transaction-rollback') {
      // Beside a concurrent transaction, another may hold the writer.
      if (!isConcurrentId(continuedId(running.request)))
        this.#heldUntilMs = Number.NEGATIVE_INFINITY;
    } else if ((kind === 'execute' || kind === 'request') && this.#hasTransaction)
      this.#add(running);
  }

  /**
   * Whether a transaction may hold the writer, or waits for it. Otherwise the queue drains by
   * itself, and a burst of writes may use the whole account.
   */
  get #hasTransaction(): boolean {
    return this.#waitingBegins > 0 || this.#nowMs() < this.#heldUntilMs;
  }

  #noteStep(): void {
    this.#heldUntilMs = this.#nowMs() + this.#idleMs;
  }

  #add(running: RunningRequest): void {
    const { user, charge } = running.caller;
    if (charge?.accountBytes === undefined) return;
    const bytesMax = accountShare * charge.accountBytes;
    const bytes = Math.max(charge.bytes, Math.ceil(bytesMax / countMax));
    const holdsLittle = (this.#bytesByUser.get(user) ?? 0) + bytes <= guaranteedBytes;
    // One write can be larger than the share, and could then never run beside transactions. So any
    // write is admitted while the others hold little.
    const isOnlyLargeOne = this.#bytes <= guaranteedBytes;
    if (this.#bytes + bytes > bytesMax && !holdsLittle && !isOnlyLargeOne) {
      throw new CodedError(
        'queue_full',
        'Too many writes are waiting for an open transaction; try again, with fewer at once',
      );
    }
    this.#count(user, bytes);
    running.onEnd(() => this.#count(user, -bytes));
  }

  #count(user: string, bytes: number): void {
    this.#bytes += bytes;
    this.#bytesByUser.set(user, (this.#bytesByUser.get(user) ?? 0) + bytes);
  }
}
