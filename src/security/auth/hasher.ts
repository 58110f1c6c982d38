// Runs bcrypt comparisons in a worker thread, which runs only while needed. The queue is bounded
// and serves sources round-robin, preferring those without failed logins.
import { RoundRobin } from '#base/io/round-robin.ts';
import { startThread } from '#base/io/start-thread.ts';
import { ThreadClient } from '#base/ipc/thread.ts';
import type { HasherService } from './hasher-thread.ts';

/** `busy`: the queue is full. `failed`: the thread died. */
export type HashResult = 'match' | 'mismatch' | 'busy' | 'failed';

/** About 20 seconds of work at the default cost. */
const jobsMax = 64;

/** Sources with failures get every fourth turn, so that a typing error cannot starve a user. */
const turnsPerSuspect = 4;

interface Job {
  readonly password: string;
  readonly hash: string;
  readonly done: (result: HashResult) => void;
}

/** Compares passwords with hashes in a thread of its own, one at a time. */
export class Hasher {
  readonly #thread = new ThreadClient<HasherService>(() =>
    startThread(new URL('./hasher-thread.ts', import.meta.url), { name: 'hasher' }),
  );
  readonly #waiting = new RoundRobin<Job>();
  #running: Job | undefined;
  #turns = 0;
  readonly #hasRecentFailures: (address: string) => boolean;

  /** @param hasRecentFailures whether a source has recent failed logins */
  constructor(hasRecentFailures: (address: string) => boolean) {
    this.#hasRecentFailures = hasRecentFailures;
  }

  /** The number of comparisons that have not started. */
  get waiting(): number {
    return this.#waiting.size;
  }

  get isFull(): boolean {
    return this.#waiting.size >= jobsMax;
  }

  /** `done` is called once, never before this returns. */
  compare(
    address: string,
    password: string,
    hash: string,
    done: (result: HashResult) => void,
  ): void {
    if (this.isFull && !this.#evictFor(address)) {
      setImmediate(done, 'busy');
      return;
    }
    this.#waiting.add(address, { password, hash, done });
    void this.#runNextJob();
  }

  /** Stops the thread. Waiting jobs end with `failed`. */
  async close(): Promise<void> {
    this.#failAll();
    await this.#thread.stop();
  }

  async #runNextJob(): Promise<void> {
    if (this.#running !== undefined) return;
    const job = this.#waiting.shift(this.#nextAddress());
    if (job === undefined) return;
    this.#running = job;
    const { password, hash } = job;
    const matches = await this.#thread
      .call((thread) => thread.compare({ password, hash }))
      .catch(() => undefined);
    // `close` has ended the job.
    if (this.#running !== job) return;
    if (matches === undefined) return this.#failAll();
    this.#running = undefined;
    void this.#runNextJob();
    job.done(matches ? 'match' : 'mismatch');
  }

  /** Selects the next source to serve. */
  #nextAddress(): string | undefined {
    const addresses = [...this.#waiting.bySource.keys()];
    this.#turns += 1;
    const isSuspectsTurn = this.#turns % turnsPerSuspect === 0;
    const preferred = addresses.find(
      (address) => this.#hasRecentFailures(address) === isSuspectsTurn,
    );
    return preferred ?? addresses[0];
  }

  /** Evicts the newest job of a source with failures in favour of a source without any. */
  #evictFor(address: string): boolean {
    if (this.#hasRecentFailures(address)) return false;
    const suspect = [...this.#waiting.bySource].findLast(([other]) =>
      this.#hasRecentFailures(other),
    );
    const job = [...(suspect?.[1] ?? [])].at(-1);
    if (job === undefined) return false;
    this.#waiting.delete(job);
    setImmediate(job.done, 'busy');
    return true;
  }

  #failAll(): void {
    const jobs = this.#waiting.items();
    const running = this.#running;
    this.#running = undefined;
    for (const job of jobs) this.#waiting.delete(job);
    running?.done('failed');
    for (const job of jobs) job.done('failed');
  }
}
