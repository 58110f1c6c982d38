// The outcomes of one batch, within a bound: each of a thousand entries may have megabytes of rows.
import type { Outcome } from '#command/outcome.ts';
import { encodeOutcome } from '#command/outcome-codec.ts';
import { batchOutcomesBytesMax } from '#limits.ts';
import type { CommittedEntry } from './writer.ts';

/** Such a one is never lost for the sake of what others have asked for. */
const shortBytesMax = 16 * 1024;

/** See the head of this file. */
export class BatchOutcomes {
  /** Encoded, in order. */
  all: { readonly index: number; readonly outcome: Uint8Array }[] = [];
  #bytes = 0;

  /** Keeps it if somebody waits for it, and there is room. */
  add({ index, render }: CommittedEntry, what: Outcome | undefined): void {
    if (render === 0 || what === undefined) return;
    const outcome = encodeOutcome(what);
    if (outcome.length > shortBytesMax) {
      if (this.#bytes + outcome.length > batchOutcomesBytesMax) return;
      this.#bytes += outcome.length;
    }
    this.all.push({ index, outcome });
  }

  /** Entries behind this one were undone. */
  returnTo(last: number): void {
    this.all = this.all.filter(({ index }) => index <= last);
  }
}
