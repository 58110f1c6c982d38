// Keeps memory for the transaction that holds the writer. Writes that wait for that transaction
// cannot end before it does. If they filled the account, its next statement would be refused, and
// all of them would have waited in vain. So they are refused first.

import { CodedError } from '#base/errors.ts';
import { guaranteedBytes } from '#http/memory-account.ts';
import type { RunningRequest } from './running-requests.ts';

/** One user can have seven eighths of the account, so this leaves a quarter to its transaction. */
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
    else if (kind === 'transaction-commit' || kind === 'transaction-rollback')
      this.#heldUntilMs = Number.NEGATIVE_INFINITY;
    else if ((kind === 'execute' || kind === 'request') && this.#hasTransaction) this.#add(running);
  }

  /** Without one, the queue drains by itself, and a burst may use all of the account. */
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
    // The largest write exceeds the share by itself, and would never run beside transactions.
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
