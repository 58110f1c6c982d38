// Runs bcrypt comparisons in a worker thread, which runs only while needed. The queue is bounded
// and serves sources round-robin, preferring those without failed logins.
import type { Worker } from 'node:worker_threads';
import { OnDemandThread, startThread } from '#io/start-thread.ts';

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
  readonly #thread = new OnDemandThread<Omit<Job, 'done'>>(
    () => this.#startThread(),
    () => this.#running !== undefined,
  );
  /** Jobs by address, in round-robin order. */
  readonly #waiting = new Map<string, Job[]>();
  #waitingCount = 0;
  #running: Job | undefined;
  #turns = 0;
  readonly #hasRecentFailures: (address: string) => boolean;

  /** @param hasRecentFailures whether a source has recent failed logins */
  constructor(hasRecentFailures: (address: string) => boolean) {
    this.#hasRecentFailures = hasRecentFailures;
  }

  /** The number of comparisons that have not started. */
  get waiting(): number {
    return this.#waitingCount;
  }

  get isFull(): boolean {
    return this.#waitingCount >= jobsMax;
  }

  /** `done` is called once, never before this returns. */
  compare(
    address: string,
    password: string,
    hash: string,
    done: (result: HashResult) => void,
  ): void {
    const jobs = this.#waiting.get(address) ?? [];
    if (this.isFull && !this.#evictFor(address)) {
      setImmediate(done, 'busy');
      return;
    }
    jobs.push({ password, hash, done });
    this.#waiting.set(address, jobs);
    this.#waitingCount += 1;
    this.#startNextJob();
  }

  /** Stops the thread. Waiting jobs end with `failed`. */
  async close(): Promise<void> {
    this.#failAll();
    await this.#thread.stop();
  }

  #startNextJob(): void {
    if (this.#running !== undefined) return;
    const address = this.#nextAddress();
    if (address === undefined) return;
    const jobs = this.#waiting.get(address) ?? [];
    const job = jobs.shift();
    this.#waiting.delete(address);
    if (jobs.length > 0) this.#waiting.set(address, jobs);
    if (job === undefined) return;
    this.#waitingCount -= 1;
    this.#running = job;
    this.#thread.post({ password: job.password, hash: job.hash });
  }

  /** Selects the next source to serve. */
  #nextAddress(): string | undefined {
    const addresses = [...this.#waiting.keys()];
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
    const suspect = [...this.#waiting.keys()].findLast((other) => this.#hasRecentFailures(other));
    if (suspect === undefined) return false;
    const jobs = this.#waiting.get(suspect) ?? [];
    const job = jobs.pop();
    if (jobs.length === 0) this.#waiting.delete(suspect);
    this.#waitingCount -= 1;
    if (job !== undefined) setImmediate(job.done, 'busy');
    return true;
  }

  #startThread(): Worker {
    const worker = startThread(new URL('./hasher-thread.ts', import.meta.url), { name: 'hasher' });
    worker.unref();
    worker.on('message', (matches: boolean) => {
      const job = this.#running;
      this.#running = undefined;
      this.#startNextJob();
      job?.done(matches ? 'match' : 'mismatch');
    });
    // 'exit' follows every error.
    worker.on('error', () => undefined);
    worker.on('exit', () => this.#failAll());
    return worker;
  }

  #failAll(): void {
    const jobs = [...this.#waiting.values()].flat();
    if (this.#running !== undefined) jobs.unshift(this.#running);
    this.#running = undefined;
    this.#waiting.clear();
    this.#waitingCount = 0;
    for (const job of jobs) job.done('failed');
  }
}
