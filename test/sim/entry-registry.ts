// Interns log entries, so that checks can compare them by identity. An entry read from disk maps to
// the original object only if its bytes are equal.
import type { Entry } from '#raft/types.ts';

/** The entries of a run by index and term. */
export class EntryRegistry {
  readonly #entries = new Map<string, Entry>();

  /** Returns the interned entry, or the argument if it is new or differs. */
  canonical(entry: Entry): Entry {
    const key = `${entry.index}/${entry.term}`;
    const known = this.#entries.get(key);
    if (known === entry) return entry;
    if (known === undefined) {
      this.#entries.set(key, entry);
      return entry;
    }
    const isSame = known.kind === entry.kind && Buffer.compare(known.data, entry.data) === 0;
    return isSame ? known : entry;
  }
}
