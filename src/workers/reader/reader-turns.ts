// Runs a reader's jobs in order. SQLite blocks the process, so all buffered replies must be sent
// before a job that may be slow. A large reply takes several pipe writes, and if it were stuck here
// the pool would blame the wrong request.
import type { Channel } from '#ipc/channel.ts';

interface Turn {
  readonly isQuick: () => boolean;
  readonly work: () => void;
}

export class ReaderTurns {
  readonly #channel: Channel;
  readonly #together: (work: () => void) => void;
  readonly #waiting: Turn[] = [];
  #sending = false;

  /** @param together wraps a batch of jobs that all arrived before the first one starts */
  constructor(channel: Channel, together: (work: () => void) => void) {
    this.#channel = channel;
    this.#together = together;
  }

  /** Queues a job. If it `isQuick`, earlier replies may stay buffered while it runs. */
  take(isQuick: () => boolean, work: () => void): void {
    this.#waiting.push({ isQuick, work });
  }

  /** Runs the queued jobs. Call at the end of a batch of messages. */
  begin(): void {
    if (!this.#sending && this.#waiting.length > 0) this.#together(this.#go);
  }

  readonly #go = (): void => {
    for (let turn = this.#waiting[0]; turn !== undefined; turn = this.#waiting[0]) {
      if (!turn.isQuick() && !this.#channel.flush()) {
        this.#sending = true;
        this.#channel.whenDrained(this.#goOn);
        return;
      }
      this.#waiting.shift();
      turn.work();
    }
  };

  readonly #goOn = (): void => {
    this.#sending = false;
    this.begin();
  };
}
