// The snapshots that readers hold between jobs, for read-only transactions and for results that are
// still being sent. Killing a runaway query ends all snapshots of its reader. A reader with
// snapshots therefore serves only their user, or one user could end the transactions of another.

import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { PooledReader, PoolUser } from './reader-jobs.ts';

/** `db.maxSnapshots` and `db.maxSnapshotUsers`. */
export interface SnapshotLimits {
  readonly perUserMax: number;
  readonly usersMax: number;
}

interface OpenSnapshot {
  readonly reader: PooledReader;
  readonly user: string;
  readonly sinceMs: number;
}

/** The refusal for a job whose snapshot has ended. */
export const snapshotEnded = (reason: string): BackendRefusal =>
  refused('transaction_ended', `the snapshot of this read was ended, because ${reason}`);

/** The reason if the pool did not end the snapshot itself. */
const rolledBack = snapshotEnded('an error in SQLite rolled it back');

export class ReadSnapshots {
  readonly #limits: SnapshotLimits;
  /** The readers that may hold snapshots. A quarter of all stays free for other reads. */
  readonly #readersMax: number;
  /** Oldest first. */
  readonly #open = new Map<string, OpenSnapshot>();
  /** Why snapshots were ended, until they are closed. */
  readonly #reasons = new Map<string, BackendRefusal>();

  /** @param processesMax the limit on all readers together */
  constructor(limits: SnapshotLimits, processesMax: number) {
    this.#readersMax = Math.floor(processesMax * 0.75);
    this.#limits = limits;
  }

  get size(): number {
    return this.#open.size;
  }

  /** When the oldest was opened, or Infinity. */
  get oldestSinceMs(): number {
    return this.#open.values().next().value?.sinceMs ?? Infinity;
  }

  /**
   * Records a snapshot that a reader has opened, and reserves the reader for its user. Beyond a
   * limit it returns `queue_full` instead, and the caller must release the snapshot.
   */
  add(id: string, reader: PooledReader, user: PoolUser, now: number): BackendRefusal | undefined {
    const limit = this.#limitReached(user.name, reader);
    if (limit !== undefined) return refused('queue_full', `${limit}; try again`);
    this.#open.set(id, { reader, user: user.name, sinceMs: now });
    reader.holder = user;
    reader.user = user;
    return undefined;
  }

  /** The reader that holds a snapshot, unless it has ended. */
  readerOf(id: string): PooledReader | undefined {
    return this.#open.get(id)?.reader;
  }

  /** Why a snapshot has ended. */
  reasonOf(id: string): BackendRefusal {
    return this.#reasons.get(id) ?? rolledBack;
  }

  /** Releases a snapshot. One that has ended must be closed too, or its reason is kept for ever. */
  close(id: string): void {
    this.#reasons.delete(id);
    const reader = this.readerOf(id);
    if (reader === undefined) return;
    this.#open.delete(id);
    reader.process.release(id);
    const holdsOthers = [...this.#open.values()].some((other) => other.reader === reader);
    if (!holdsOthers) reader.holder = undefined;
  }

  /** Ends the snapshots that match. Returns whether there were any. */
  end(matches: (snapshot: OpenSnapshot) => boolean, reason: BackendRefusal): boolean {
    const ids = [...this.#open].filter(([, snapshot]) => matches(snapshot)).map(([id]) => id);
    for (const id of ids) {
      this.close(id);
      this.#reasons.set(id, reason);
    }
    return ids.length > 0;
  }

  /** Describes the limit that one more snapshot would exceed, if any. */
  #limitReached(user: string, reader: PooledReader): string | undefined {
    const { perUserMax, usersMax } = this.#limits;
    const users = [...this.#open.values()].map((snapshot) => snapshot.user);
    const what = 'read-only transactions or unfinished large results';
    if (users.filter((other) => other === user).length >= perUserMax)
      return `this user has ${perUserMax} ${what} (db.maxSnapshots)`;
    if (new Set([...users, user]).size > usersMax)
      return `${usersMax} users have ${what} (db.maxSnapshotUsers)`;
    const readers = [...this.#open.values()].map((snapshot) => snapshot.reader);
    if (new Set([...readers, reader]).size > this.#readersMax)
      return `${this.#readersMax} readers hold ${what}, and node.memoryBytes allows no more`;
    return undefined;
  }
}
