// Reads that wait while the write-ahead log gets its gap (wal-watch.ts). They are told by their
// texts: an application is mostly one user, whose reads by key must not wait for its reports.
import { textCharactersMax, textsMax } from './quick-texts.ts';
import { aheadMsMax } from './reader-choice.ts';
import { type Job, waitingMax } from './reader-jobs.ts';
import type { Holding } from './wal-watch.ts';

/** In a row: once any text is, on a busy machine. */
const slowRunsMin = 2;

/** See the head of this file. */
export class HeldReads {
  /** How often in a row each text was slow. */
  readonly #slowRuns = new Map<string, number>();
  /** With when each began to wait. */
  readonly #held = new Map<Job, number>();
  holding: Holding = 'none';

  /** Those that wait. */
  get jobs(): Iterable<Job> {
    return this.#held.keys();
  }

  /** A job took so long. */
  ran({ texts }: Job, ms: number): void {
    for (const text of texts) {
      if (ms <= aheadMsMax || text.length > textCharactersMax) this.#slowRuns.delete(text);
      else this.#slowRuns.set(text, (this.#slowRuns.get(text) ?? 0) + 1);
    }
    if (this.#slowRuns.size > textsMax) this.#slowRuns.clear();
  }

  /** Keeps a job if it has to wait; reads of its user take `expectedMs` of late. */
  keeps(job: Job, expectedMs: number, now: number): boolean {
    const { holding } = this;
    if (holding === 'none' || this.#held.size >= waitingMax) return false;
    const ofSlowUser = holding === 'slow-users' && expectedMs > aheadMsMax;
    const isSlow = (text: string): boolean =>
      ofSlowUser || (this.#slowRuns.get(text) ?? 0) >= slowRunsMin;
    if (!job.texts.some(isSlow)) return false;
    this.#held.set(job, now);
    return true;
  }

  /** Gives all of them back, in order; what they have waited counts against no deadline. */
  release(now: number): readonly Job[] {
    const jobs = [...this.jobs];
    for (const [job, sinceMs] of this.#held) job.since += now - sinceMs;
    this.#held.clear();
    return jobs;
  }
}
