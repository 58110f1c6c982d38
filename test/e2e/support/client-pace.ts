// The pauses of clients that run in the background of a test.
import { setTimeout as pause } from 'node:timers/promises';
import { isFullSize } from '#test/support/full-size.ts';

const slowPauseMs = 250;

/**
 * Clients are fast around the events that a test is about. Otherwise they are slow, so that they do
 * not take a core for as long as a node starts. At full size they are always fast.
 */
export class ClientPace {
  readonly #fastPauseMs: number;
  #hurrying = 0;

  constructor(fastPauseMs: number) {
    this.#fastPauseMs = fastPauseMs;
  }

  /** A client calls this between two requests. */
  pause(): Promise<void> {
    const isFast = isFullSize || this.#hurrying > 0;
    return pause(isFast ? this.#fastPauseMs : slowPauseMs * (0.5 + Math.random()));
  }

  /** Clients are fast until `work` is done. */
  async hurry<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#hurrying += 1;
    try {
      return await work();
    } finally {
      this.#hurrying -= 1;
    }
  }
}
