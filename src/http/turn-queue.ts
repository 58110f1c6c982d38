// What the front answers by itself is written once per turn of the event loop, all together: the
// clients then send their next requests together, which halves the cost of each.

/** Runs what was queued in one turn of the event loop at its end, in order. */
export class TurnQueue {
  readonly #later: (run: () => void) => unknown;
  #jobs: (() => void)[] = [];

  /** @param later calls back when they are to run, if that is sooner than at the end of the turn */
  constructor(later: (run: () => void) => unknown = setImmediate) {
    this.#later = later;
  }

  /** Queues a job for the end of this turn. */
  push(job: () => void): void {
    this.#jobs.push(job);
    if (this.#jobs.length === 1) this.#later(this.#run);
  }

  readonly #run = (): void => {
    const jobs = this.#jobs;
    this.#jobs = [];
    for (const job of jobs) job();
  };
}
