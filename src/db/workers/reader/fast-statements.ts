// Tracks which statements are fast, so that their replies can be batched. This is a heuristic: the
// same text may be slow with other parameters.

/** The table is cleared when it reaches this size. */
const textsMax = 1000;
/** Longer texts are unlikely to repeat. */
const textCharactersMax = 4096;
/** One run of this length makes a text slow. */
const fastMsMax = 2;
/**
 * Fast runs needed, per millisecond of a slow run, to count as fast again. On a busy machine every
 * statement is preempted sooner or later, so a permanent mark would end all batching.
 */
const penaltyRunsPerMs = 4;

export class FastStatements {
  /** Fast runs that each text still needs. */
  readonly #runsNeeded = new Map<string, number>();

  /** Whether all of the texts are known to be fast. */
  includesAll(texts: readonly string[]): boolean {
    return texts.every((text) => this.#runsNeeded.get(text) === 0);
  }

  /** Records the total duration of texts that ran together. */
  recordRun(texts: readonly string[], ms: number): void {
    const penalty = ms < fastMsMax ? 0 : Math.ceil(ms * penaltyRunsPerMs);
    for (const text of texts) {
      const previous = this.#runsNeeded.get(text);
      const runsNeeded = Math.max(penalty, (previous ?? 0) - 1);
      if (previous === runsNeeded || text.length > textCharactersMax) continue;
      if (previous === undefined && this.#runsNeeded.size >= textsMax) this.#runsNeeded.clear();
      this.#runsNeeded.set(text, runsNeeded);
    }
  }
}
