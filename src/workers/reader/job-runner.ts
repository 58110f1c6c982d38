// Runs a reader's jobs in order. SQLite blocks the process, so all buffered replies must be sent
// before a job that may be slow. A large reply takes several pipe writes, and if it were stuck here
// the pool would blame the wrong request.
import type { Channel } from '#ipc/channel.ts';

interface QueuedJob {
  readonly isFast: () => boolean;
  readonly work: () => void;
}

export class JobRunner {
  readonly #channel: Channel;
  readonly #runBatch: (work: () => void) => void;
  readonly #waiting: QueuedJob[] = [];
  #sending = false;

  /** @param runBatch wraps a batch of jobs that all arrived before the first one starts */
  constructor(channel: Channel, runBatch: (work: () => void) => void) {
    this.#channel = channel;
    this.#runBatch = runBatch;
  }

  /** Queues a job. If it `isFast`, earlier replies may stay buffered while it runs. */
  enqueue(isFast: () => boolean, work: () => void): void {
    this.#waiting.push({ isFast, work });
  }

  /** Runs the queued jobs. Call at the end of a batch of messages. */
  run(): void {
    if (!this.#sending && this.#waiting.length > 0) this.#runBatch(this.#runJobs);
  }

  readonly #runJobs = (): void => {
    for (let job = this.#waiting[0]; job !== undefined; job = this.#waiting[0]) {
      if (!job.isFast() && !this.#channel.flush()) {
        this.#sending = true;
        this.#channel.whenDrained(this.#onDrained);
        return;
      }
      this.#waiting.shift();
      job.work();
    }
  };

  readonly #onDrained = (): void => {
    this.#sending = false;
    this.run();
  };
}
