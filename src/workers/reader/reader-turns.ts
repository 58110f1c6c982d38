// What a reader does, in the order in which it was asked. SQLite lets go of the process only when a
// statement is over, so before one that may take long all that was answered must have left: the
// pipe takes a large answer in several writes, and one that is stuck here would count as a slow
// read of whoever asked for it.
import type { Channel } from '#ipc/channel.ts';

interface Turn {
  readonly isQuick: () => boolean;
  readonly work: () => void;
}

/** See the head of this file. */
export class ReaderTurns {
  readonly #channel: Channel;
  readonly #together: (work: () => void) => void;
  readonly #waiting: Turn[] = [];
  #sending = false;

  /** @param together runs turns that have all arrived before the first of them begins */
  constructor(channel: Channel, together: (work: () => void) => void) {
    this.#channel = channel;
    this.#together = together;
  }

  /** Does `work` when its turn comes; answers may wait for it when it `isQuick`. */
  take(isQuick: () => boolean, work: () => void): void {
    this.#waiting.push({ isQuick, work });
  }

  /** All that came together was taken. */
  begin(): void {
    if (!this.#sending && this.#waiting.length > 0) this.#together(this.#go);
  }

  readonly #go = (): void => {
    for (let turn = this.#waiting[0]; turn !== undefined; turn = this.#waiting[0]) {
      if (!turn.isQuick() && !this.#channel.flush()) {
        this.#sending = true;
        this.#channel.whenTaken(this.#goOn);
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
