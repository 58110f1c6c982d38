// Reads that wait while the write-ahead log gets its gap (wal-watch.ts). They are told by their
// texts: an application is mostly one user, whose reads by key must not wait for its reports.
import { textCharactersMax, textsMax } from './quick-texts.ts';
import { aheadMsMax } from './reader-choice.ts';
import { type Job, waitingMax } from './reader-jobs.ts';
import { type Holding, longReadMs } from './wal-watch.ts';

/** In a row: once any text is, on a busy machine. */
const slowRunsMin = 2;

/** A long read waits as long as it takes itself, but no longer than this. */
const heldMsMax = 10_000;

/** A text whose last run was slow. */
interface SlowText {
  /** How often in a row it was. */
  readonly runs: number;
  /** How long the last one took. */
  readonly ms: number;
}

/** See the head of this file. */
export class HeldReads {
  readonly #slow = new Map<string, SlowText>();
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
      if (ms <= aheadMsMax || text.length > textCharactersMax) this.#slow.delete(text);
      else this.#slow.set(text, { runs: (this.#slow.get(text)?.runs ?? 0) + 1, ms });
    }
    if (this.#slow.size > textsMax) this.#slow.clear();
  }

  /** Keeps a job if it has to wait; reads of its user take `expectedMs` of late. */
  keeps(job: Job, expectedMs: number, now: number): boolean {
    const { holding } = this;
    if (holding === 'none' || this.#held.size >= waitingMax) return false;
    const ofSlowUser = holding === 'slow-users' && expectedMs > aheadMsMax;
    const waits = (text: string): boolean => {
      const { runs, ms } = this.#slow.get(text) ?? { runs: 0, ms: 0 };
      if (holding !== 'long-texts') return ofSlowUser || runs >= slowRunsMin || ms >= longReadMs;
      return ms >= longReadMs && job.heldMs < Math.min(ms, heldMsMax);
    };
    if (!job.texts.some(waits)) return false;
    this.#held.set(job, now);
    return true;
  }

  /** Gives all of them back, in order; what they have waited counts against no deadline. */
  release(now: number): readonly Job[] {
    const jobs = [...this.jobs];
    for (const [job, sinceMs] of this.#held) {
      job.since += now - sinceMs;
      job.heldMs += now - sinceMs;
    }
    this.#held.clear();
    return jobs;
  }
}
