// Delays slow reads so that the WAL can be reset (see wal-watch.ts). Reads are classified by SQL
// text: an application is usually one user, whose key lookups must not wait because of its reports.
// A read-only transaction counts as slow.

import { type HoldPolicy, longReadMs } from '#workers/writer/wal-watch.ts';
import { textCharactersMax, textsMax } from './fast-statements.ts';
import { type Job, waitingMax } from './reader-jobs.ts';
import { backlogMsMax } from './reader-scheduler.ts';

/** Consecutive slow runs. On a busy machine any statement is slow once. */
const slowRunsMin = 2;

/** A long read waits for as long as it last ran, up to this limit. */
const heldMsMax = 10_000;

/** Timing is known only per request, and parameters differ between users. */
const requestKey = ({ user, texts }: Job): string => [user, ...texts].join('\0');

export class HeldReads {
  /** The number of consecutive slow runs of each text. */
  readonly #slowRuns = new Map<string, number>();
  /** Durations of requests whose last run was long, by `requestKey`. */
  readonly #longMs = new Map<string, number>();
  /** Waiting jobs, and when each began to wait. */
  readonly #held = new Map<Job, number>();
  #policy: HoldPolicy = 'none';

  /** Records the duration of a job. */
  recordRun(job: Job, ms: number): void {
    for (const text of job.texts) {
      if (ms <= backlogMsMax || text.length > textCharactersMax) this.#slowRuns.delete(text);
      else this.#slowRuns.set(text, (this.#slowRuns.get(text) ?? 0) + 1);
    }
    if (this.#slowRuns.size > textsMax) this.#slowRuns.clear();
    if (job.texts.length === 0 || (ms < longReadMs && this.#longMs.size === 0)) return;
    const key = requestKey(job);
    if (ms < longReadMs || key.length > textCharactersMax) this.#longMs.delete(key);
    else this.#longMs.set(key, ms);
    if (this.#longMs.size > textsMax) this.#longMs.clear();
  }

  /** Holds the job if it must wait. `expectedMs` is its user's recent average. */
  holdIfNeeded(job: Job, expectedMs: number, now: number): boolean {
    const policy = this.#policy;
    if (policy === 'none' || this.#held.size >= waitingMax) return false;
    const isSlowUser = policy === 'slow-users' && expectedMs > backlogMsMax;
    const isSlow = (text: string): boolean =>
      isSlowUser || (this.#slowRuns.get(text) ?? 0) >= slowRunsMin;
    const mustWait =
      policy === 'long-texts'
        ? job.heldMs < this.#delayMsMax(job)
        : job.beginsTransaction === true || this.#delayMsMax(job) > 0 || job.texts.some(isSlow);
    if (mustWait) this.#held.set(job, now);
    return mustWait;
  }

  /**
   * Sets the policy and returns the released jobs in order: all if the policy changed, otherwise
   * long reads that have waited enough. The wait does not count against deadlines.
   */
  hold(policy: HoldPolicy, now: number): readonly Job[] {
    const isSame = policy === this.#policy;
    this.#policy = policy;
    const isDue = ([job, sinceMs]: readonly [Job, number]): boolean =>
      !isSame || (policy === 'long-texts' && job.heldMs + now - sinceMs >= this.#delayMsMax(job));
    return [...this.#held].filter(isDue).map(([job, sinceMs]) => {
      this.#held.delete(job);
      job.sinceMs += now - sinceMs;
      job.heldMs += now - sinceMs;
      return job;
    });
  }

  /** 0 unless the last run was long. */
  #delayMsMax(job: Job): number {
    return Math.min(this.#longMs.get(requestKey(job)) ?? 0, heldMsMax);
  }
}
