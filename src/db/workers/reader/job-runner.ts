// Runs a reader's jobs in order. SQLite blocks the process, so a reply that is still buffered when
// a slow job begins would wait for that job, and the pool would blame the request that had
// finished. Before a job that may be slow, the runner therefore waits until all replies have left,
// which for a large one takes several writes to the pipe.
import type { Channel } from '#base/ipc/channel.ts';

interface QueuedJob {
  readonly isFast: () => boolean;
  readonly work: () => void;
}

export class JobRunner {
  readonly #channel: Channel;
  readonly #runBatch: (work: () => void) => void;
  readonly #waiting: QueuedJob[] = [];
  /** While `draining`, no job runs until the pipe has taken the buffered replies. */
  #state: 'ready' | 'draining' = 'ready';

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
    if (this.#state === 'ready' && this.#waiting.length > 0) this.#runBatch(this.#runJobs);
  }

  readonly #runJobs = (): void => {
    for (let job = this.#waiting[0]; job !== undefined; job = this.#waiting[0]) {
      const mayRun = job.isFast() || this.#channel.flush();
      if (!mayRun) {
        this.#state = 'draining';
        this.#channel.whenDrained(this.#onDrained);
        return;
      }
      this.#waiting.shift();
      job.work();
    }
  };

  readonly #onDrained = (): void => {
    this.#state = 'ready';
    this.run();
  };
}
