// Finds the entries that keep the writer long by themselves: by the processor's time, so that a
// slow disk, a checkpoint or other processes make no entry slow. A quick one costs a look at a
// clock.

/** What takes less is not worth a word. */
const slowMs = 10;

/** An entry that took long. */
export interface SlowEntry {
  readonly index: number;
  /** Processor time, milliseconds: at least so much was its own. */
  readonly processorMs: number;
}

/** Times the entries of a batch. */
export class EntryTimes {
  readonly #nowMs: () => number;
  readonly #processorNowMs: () => number;
  /** Both clocks when the batch began, or behind the last slow entry. */
  #begunMs = 0;
  #begunProcessorMs = 0;
  /** When the last entry ended. */
  #sinceMs = 0;
  #slow: SlowEntry[] = [];

  constructor(nowMs: () => number, processorNowMs: () => number) {
    this.#nowMs = nowMs;
    this.#processorNowMs = processorNowMs;
  }

  /** The slow ones of this batch so far, in order. */
  get slow(): readonly SlowEntry[] {
    return this.#slow;
  }

  /** When the last entry ended, or the batch began. */
  get lastMs(): number {
    return this.#sinceMs;
  }

  /** A batch begins. */
  begin(): void {
    this.#slow = [];
    this.#begin();
  }

  /** An entry ended; the next one begins. */
  ended(index: number): void {
    const sinceMs = this.#sinceMs;
    this.#sinceMs = this.#nowMs();
    if (this.#sinceMs - sinceMs < slowMs) return;
    // Those before it took no more of the processor than they lasted.
    const others = sinceMs - this.#begunMs;
    const processorMs = this.#processorNowMs() - this.#begunProcessorMs - others;
    if (processorMs >= slowMs) this.#slow.push({ index, processorMs });
    this.#begin();
  }

  #begin(): void {
    this.#begunMs = this.#nowMs();
    this.#sinceMs = this.#begunMs;
    this.#begunProcessorMs = this.#processorNowMs();
  }
}
