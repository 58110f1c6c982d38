// Limits password guessing without locking users out.
//
// Attempts for one user name from one source form a queue and are checked one at a time. After a
// few wrong passwords, each further one pauses that queue. Other names and sources are unaffected.
//
// The limiter never sees a password, and does not know which users exist. Whether an attempt runs,
// waits or is refused therefore says nothing about either.
import { LRUCache } from 'lru-cache';
import { backoffMs } from '#base/io/timers.ts';

const failuresBeforePause = 5;
const pauseMsFirst = 1000;
/** Short, because the real user may share the guesser's address and wait in the same queue. */
const pauseMsMax = 4000;
const waitMsMax = 15_000;
/** A connection pool may open all its connections at once. */
const waitingMax = 4096;
const waitingWhilePausedMax = 32;
/** Failures are forgotten after this long without another. */
const failureRetentionMs = 15 * 60_000;
const keysMax = 20_000;

/** Identifies a client connection. A socket satisfies this interface. */
export interface Connection {
  readonly destroyed: boolean;
  /** The client has closed its sending side, which usually means that it has left. */
  readonly readableEnded?: boolean;
  once?(event: 'close', listener: () => void): unknown;
  off?(event: 'close', listener: () => void): unknown;
}

export interface Attempt {
  /** The result of `sourceOf`. */
  readonly source: string;
  readonly user: string;
  /** Without a connection, an attempt is refused rather than queued during a pause. */
  readonly connection: Connection | undefined;
}

/** Permission to check one password, or the time after which the client should retry. */
export type Turn =
  | { readonly kind: 'granted'; readonly finish: (failed: boolean) => void }
  | { readonly kind: 'refused'; readonly retryMs: number };

interface Failures {
  readonly count: number;
  readonly lastMs: number;
  readonly connections: WeakSet<Connection>;
}

interface Waiter {
  readonly attempt: Attempt;
  /** Also takes the waiter out of its queue. */
  readonly resolve: (turn: Turn) => void;
}

const keyOf = ({ source, user }: Attempt): string => `${source} ${user}`;

export class LoginLimiter {
  readonly #nowMs: () => number;
  readonly #bySource = new LRUCache<string, Failures>({ max: keysMax });
  /** By source and name, until they have failed often enough for a pause. */
  readonly #unpaused = new LRUCache<string, Failures>({ max: keysMax });
  /** Separate, so that evicting one takes five failures for each of the others. */
  readonly #paused = new LRUCache<string, Failures>({ max: keysMax });
  /** A queue exists while one of its attempts is running or waiting. */
  readonly #queues = new Map<string, Set<Waiter>>();

  /** @param nowMs a monotonic clock */
  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** The number of recent failures from a source, for all names. */
  failuresFrom(source: string): number {
    return this.#recentFailures(this.#bySource, source)?.count ?? 0;
  }

  /** Whether the attempt would get its turn immediately. */
  isIdle(attempt: Attempt): boolean {
    return !this.#queues.has(keyOf(attempt)) && this.#pauseMs(attempt) === 0;
  }

  /** Waits for the attempt's turn. The caller must finish a granted turn. */
  acquire(attempt: Attempt): Promise<Turn> {
    const existingQueue = this.#queues.get(keyOf(attempt));
    const queue = existingQueue ?? new Set<Waiter>();
    if (!this.#mayWait(attempt, queue.size)) return Promise.resolve(this.#refusal(attempt));
    return new Promise((resolve) => {
      const giveUp = (): void => waiter.resolve(this.#refusal(attempt));
      const timeout = setTimeout(giveUp, waitMsMax);
      // A closed connection counts against no limit, so its request must not stay in memory.
      attempt.connection?.once?.('close', giveUp);
      const waiter: Waiter = {
        attempt,
        resolve: (turn) => {
          queue.delete(waiter);
          clearTimeout(timeout);
          attempt.connection?.off?.('close', giveUp);
          resolve(turn);
        },
      };
      queue.add(waiter);
      if (existingQueue !== undefined) return;
      this.#queues.set(keyOf(attempt), queue);
      this.#advance(keyOf(attempt), queue);
    });
  }

  /** During a pause, places in the queue are for connections that have not guessed wrong. */
  #mayWait(attempt: Attempt, waiting: number): boolean {
    if (this.#pauseMs(attempt) === 0) return waiting < waitingMax;
    const { connection } = attempt;
    if (connection === undefined || waiting >= waitingWhilePausedMax) return false;
    if (connection.readableEnded === true) return false;
    return this.#failuresOf(attempt)?.connections.has(connection) !== true;
  }

  #advance(key: string, queue: Set<Waiter>): void {
    for (const waiter of queue) {
      const { attempt } = waiter;
      const isRefused = attempt.connection?.destroyed === true || !this.#mayWait(attempt, 0);
      const pauseMs = this.#pauseMs(attempt);
      if (!isRefused && pauseMs > 0) {
        setTimeout(() => this.#advance(key, queue), pauseMs).unref();
        return;
      }
      if (isRefused) {
        waiter.resolve(this.#refusal(attempt));
        continue;
      }
      const finish = (failed: boolean): void => {
        // A success does not reset the count: a busy user would give a guesser unlimited tries.
        if (failed) this.#countFailure(attempt);
        this.#advance(key, queue);
      };
      waiter.resolve({ kind: 'granted', finish });
      return;
    }
    this.#queues.delete(key);
  }

  #refusal(attempt: Attempt): Turn {
    return { kind: 'refused', retryMs: Math.max(pauseMsFirst, this.#pauseMs(attempt)) };
  }

  #pauseMs(attempt: Attempt): number {
    const failures = this.#failuresOf(attempt);
    if (failures === undefined || failures.count < failuresBeforePause) return 0;
    const backoff = { firstMs: pauseMsFirst, maxMs: pauseMsMax };
    const pauseMs = backoffMs(backoff, failures.count - failuresBeforePause + 1);
    return Math.max(0, failures.lastMs + pauseMs - this.#nowMs());
  }

  #countFailure(attempt: Attempt): void {
    const { source, connection } = attempt;
    this.#bySource.set(source, this.#withFailure(this.#recentFailures(this.#bySource, source)));
    const key = keyOf(attempt);
    const failures = this.#withFailure(this.#failuresOf(attempt));
    if (connection !== undefined) failures.connections.add(connection);
    if (failures.count < failuresBeforePause) this.#unpaused.set(key, failures);
    else {
      this.#unpaused.delete(key);
      this.#paused.set(key, failures);
    }
  }

  #withFailure(earlier: Failures | undefined): Failures {
    const { count = 0, connections = new WeakSet<Connection>() } = earlier ?? {};
    return { count: count + 1, lastMs: this.#nowMs(), connections };
  }

  #failuresOf(attempt: Attempt): Failures | undefined {
    const key = keyOf(attempt);
    return this.#recentFailures(this.#paused, key) ?? this.#recentFailures(this.#unpaused, key);
  }

  #recentFailures(table: LRUCache<string, Failures>, key: string): Failures | undefined {
    const failures = table.get(key);
    return failures !== undefined && this.#nowMs() - failures.lastMs <= failureRetentionMs
      ? failures
      : undefined;
  }
}
