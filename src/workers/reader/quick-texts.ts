// Tracks which statements are fast, so that their replies can be batched. This is a heuristic: the
// same text may be slow with other parameters.

/** The table is cleared when it reaches this size. */
export const textsMax = 1000;
/** Longer texts are unlikely to repeat. */
export const textCharactersMax = 4096;
/** One run of this length makes a text slow. */
const quickMs = 2;
/**
 * Fast runs needed, per millisecond of a slow run, to count as fast again. On a busy machine every
 * statement is preempted sooner or later.
 */
const runsOwedPerMs = 4;

export class QuickTexts {
  /** Fast runs that each text still needs. */
  readonly #owed = new Map<string, number>();

  /** Whether every one of the texts is known to be quick. */
  all(texts: readonly string[]): boolean {
    return texts.every((text) => this.#owed.get(text) === 0);
  }

  /** Records the total duration of texts that ran together. */
  ran(texts: readonly string[], ms: number): void {
    const more = ms < quickMs ? 0 : Math.ceil(ms * runsOwedPerMs);
    for (const text of texts) {
      const before = this.#owed.get(text);
      const owed = Math.max(more, (before ?? 0) - 1);
      if (before === owed || text.length > textCharactersMax) continue;
      if (before === undefined && this.#owed.size >= textsMax) this.#owed.clear();
      this.#owed.set(text, owed);
    }
  }
}
