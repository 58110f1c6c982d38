// Delays slow reads so that the WAL can be reset (see wal-watch.ts). Reads are classified by SQL
// text: an application is usually one user, whose key lookups must not wait because of its reports.

import { type Holding, longReadMs } from '#workers/writer/wal-watch.ts';
import { textCharactersMax, textsMax } from './quick-texts.ts';
import { type Job, waitingMax } from './reader-jobs.ts';
import { aheadMsMax } from './reader-scheduler.ts';

/** Consecutive slow runs. On a busy machine any statement is slow once. */
const slowRunsMin = 2;

/** A long read waits for as long as it last ran, up to this limit. */
const heldMsMax = 10_000;

/** Timing is known only per request, and parameters differ between users. */
const nameOf = ({ user, texts }: Job): string => [user, ...texts].join('\0');

export class HeldReads {
  /** The number of consecutive slow runs of each text. */
  readonly #slowRuns = new Map<string, number>();
  /** Durations of requests whose last run was long, by `nameOf`. */
  readonly #longMs = new Map<string, number>();
  /** Waiting jobs, and when each began to wait. */
  readonly #held = new Map<Job, number>();
  #holding: Holding = 'none';

  get jobs(): Iterable<Job> {
    return this.#held.keys();
  }

  /** Records the duration of a job. */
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

  /** Holds the job if it must wait. `expectedMs` is its user's recent average. */
  keeps(job: Job, expectedMs: number, now: number): boolean {
    const holding = this.#holding;
    if (holding === 'none' || this.#held.size >= waitingMax) return false;
    const ofSlowUser = holding === 'slow-users' && expectedMs > aheadMsMax;
    const isSlow = (text: string): boolean =>
      ofSlowUser || (this.#slowRuns.get(text) ?? 0) >= slowRunsMin;
    const waits =
      holding === 'long-texts'
        ? job.heldMs < this.#delayMsMax(job)
        : this.#delayMsMax(job) > 0 || job.texts.some(isSlow);
    if (waits) this.#held.set(job, now);
    return waits;
  }

  /**
   * Sets the policy and returns the released jobs in order: all if the policy changed, otherwise
   * long reads that have waited enough. The wait does not count against deadlines.
   */
  hold(holding: Holding, now: number): readonly Job[] {
    const isSame = holding === this.#holding;
    this.#holding = holding;
    const isDue = ([job, sinceMs]: readonly [Job, number]): boolean =>
      !isSame || (holding === 'long-texts' && job.heldMs + now - sinceMs >= this.#delayMsMax(job));
    return [...this.#held].filter(isDue).map(([job, sinceMs]) => {
      this.#held.delete(job);
      job.since += now - sinceMs;
      job.heldMs += now - sinceMs;
      return job;
    });
  }

  /** 0 unless the last run was long. */
  #delayMsMax(job: Job): number {
    return Math.min(this.#longMs.get(nameOf(job)) ?? 0, heldMsMax);
  }
}
