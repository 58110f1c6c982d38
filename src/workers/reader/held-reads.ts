// Reads that wait while the write-ahead log gets its gap (wal-watch.ts). They are told by their
// texts: an application is mostly one user, whose reads by key must not wait for its reports.

import { type Holding, longReadMs } from '#workers/writer/wal-watch.ts';
import { textCharactersMax, textsMax } from './quick-texts.ts';
import { type Job, waitingMax } from './reader-jobs.ts';
import { aheadMsMax } from './reader-scheduler.ts';

/** In a row: once any text is, on a busy machine. */
const slowRunsMin = 2;

/** A long read waits as long as it takes itself, but no longer than this. */
const heldMsMax = 10_000;

/** Which of a request's texts took long nobody knows, and one user's values are not another's. */
const nameOf = ({ user, texts }: Job): string => [user, ...texts].join('\0');

/** See the head of this file. */
export class HeldReads {
  /** How often in a row each text was slow. */
  readonly #slowRuns = new Map<string, number>();
  /** How long requests took whose last run was long, by `nameOf`. */
  readonly #longMs = new Map<string, number>();
  /** With when each began to wait. */
  readonly #held = new Map<Job, number>();
  #holding: Holding = 'none';

  /** Those that wait. */
  get jobs(): Iterable<Job> {
    return this.#held.keys();
  }

  /** A job took so long. */
  ran(job: Job, ms: number): void {
    for (const text of job.texts) {
      if (ms <= aheadMsMax || text.length > textCharactersMax) this.#slowRuns.delete(text);
      else this.#slowRuns.set(text, (this.#slowRuns.get(text) ?? 0) + 1);
    }
    if (this.#slowRuns.size > textsMax) this.#slowRuns.clear();
    if (job.texts.length === 0 || (ms < longReadMs && this.#longMs.size === 0)) return;
    const name = nameOf(job);
    if (ms < longReadMs || name.length > textCharactersMax) this.#longMs.delete(name);
    else this.#longMs.set(name, ms);
    if (this.#longMs.size > textsMax) this.#longMs.clear();
  }

  /** Keeps a job if it has to wait; reads of its user take `expectedMs` of late. */
  keeps(job: Job, expectedMs: number, now: number): boolean {
    const holding = this.#holding;
    if (holding === 'none' || this.#held.size >= waitingMax) return false;
    const ofSlowUser = holding === 'slow-users' && expectedMs > aheadMsMax;
    const isSlow = (text: string): boolean =>
      ofSlowUser || (this.#slowRuns.get(text) ?? 0) >= slowRunsMin;
    const waits =
      holding === 'long-texts'
        ? job.heldMs < this.#patienceMs(job)
        : this.#patienceMs(job) > 0 || job.texts.some(isSlow);
    if (waits) this.#held.set(job, now);
    return waits;
  }

  /**
   * Which jobs wait from now on. Gives back, in order, all when that changes, else the long ones
   * that have waited enough; what they have waited counts against no deadline.
   */
  hold(holding: Holding, now: number): readonly Job[] {
    const isSame = holding === this.#holding;
    this.#holding = holding;
    const isDue = ([job, sinceMs]: readonly [Job, number]): boolean =>
      !isSame || (holding === 'long-texts' && job.heldMs + now - sinceMs >= this.#patienceMs(job));
    return [...this.#held].filter(isDue).map(([job, sinceMs]) => {
      this.#held.delete(job);
      job.since += now - sinceMs;
      job.heldMs += now - sinceMs;
      return job;
    });
  }

  /** 0 for one that was not long. */
  #patienceMs(job: Job): number {
    return Math.min(this.#longMs.get(nameOf(job)) ?? 0, heldMsMax);
  }
}
