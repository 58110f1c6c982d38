// Which statements a reader knows to be quick: their answers may wait for each other. Only a guess:
// the same text may take longer with other parameters.

/** Texts that are remembered; when there are more, all are forgotten. */
export const textsMax = 1000;
/** A longer text is a one-off. */
export const textCharactersMax = 4096;
/** What takes longer is not quick, however often it was before. */
const quickMs = 2;
/**
 * It is again behind so many quick runs for each millisecond that it took: on a busy machine every
 * text is kept from its processor for a moment, sooner or later.
 */
const runsOwedPerMs = 4;

/** Texts by how long they ran. */
export class QuickTexts {
  /** Quick runs that a text still has to show. */
  readonly #owed = new Map<string, number>();

  /** Whether every one of the texts is known to be quick. */
  all(texts: readonly string[]): boolean {
    return texts.every((text) => this.#owed.get(text) === 0);
  }

  /** Texts ran together, for so long. */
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
