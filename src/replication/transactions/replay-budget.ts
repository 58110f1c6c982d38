// Bounds what concurrent transactions cost the leader. Each step replays the earlier ones, so the
// work for a transaction grows with the square of its length, and the node keeps all its steps. A
// transaction that exceeds a bound holds the writer instead, which keeps the same promise.

import {
  concurrentTransactionsMax,
  concurrentTransactionsPerUserMax,
  replayedBytesMax,
  replayedBytesPerTransactionMax,
  replayedBytesPerUserMax,
  replayedStepsMax,
} from '#base/limits.ts';
import type { OpenTransaction } from './open-transaction.ts';

/**
 * A replay counts as costly from `latestMs` on. The first statements that a writer prepares take
 * that long too, so the transaction must also have had `totalMs` in all.
 */
const costlyReplay = { latestMs: 5, totalMs: 50 };

/** Each user may have this many even if others have filled the node, up to twice its limit. */
const reservedCount = 16;

interface Share {
  count: number;
  bytes: number;
}

export class ReplayBudget {
  readonly #total: Share = { count: 0, bytes: 0 };
  /** Only users with an open transaction. */
  readonly #byUser = new Map<string, Share>();
  readonly #counted = new Map<OpenTransaction, number>();

  /** Whether the user may begin another concurrent transaction. */
  admits(user: string): boolean {
    const { count = 0 } = this.#byUser.get(user) ?? {};
    const totalMax = (count < reservedCount ? 2 : 1) * concurrentTransactionsMax;
    return count < concurrentTransactionsPerUserMax && this.#total.count < totalMax;
  }

  /** Whether a step of this size can run, and be kept, without holding the writer. */
  fits({ user, record, replayMs }: OpenTransaction, stepBytes: number): boolean {
    if (replayMs.latest > costlyReplay.latestMs && replayMs.total > costlyReplay.totalMs)
      return false;
    return (
      record.replayed.length < replayedStepsMax &&
      record.replayedBytes + 2 * stepBytes <= replayedBytesPerTransactionMax &&
      (this.#byUser.get(user)?.bytes ?? 0) <= replayedBytesPerUserMax &&
      this.#total.bytes <= replayedBytesMax
    );
  }

  /** Call it when a transaction begins, and with the size of each step that it may keep. */
  count(transaction: OpenTransaction, stepBytes = 0): void {
    const before = this.#counted.get(transaction);
    const bytes = transaction.record.replayedBytes + 2 * stepBytes;
    this.#counted.set(transaction, bytes);
    this.#add(transaction.user, before === undefined ? 1 : 0, bytes - (before ?? 0));
  }

  release(transaction: OpenTransaction): void {
    const bytes = this.#counted.get(transaction);
    if (bytes === undefined) return;
    this.#counted.delete(transaction);
    this.#add(transaction.user, -1, -bytes);
  }

  #add(user: string, count: number, bytes: number): void {
    const own = this.#byUser.get(user) ?? { count: 0, bytes: 0 };
    for (const share of [own, this.#total]) {
      share.count += count;
      share.bytes += bytes;
    }
    if (own.count === 0) this.#byUser.delete(user);
    else this.#byUser.set(user, own);
  }
}
