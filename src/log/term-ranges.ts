// The term of every log entry, stored as the first index of each term.
import { indexAfter, indexZero, type LogIndex, type Term, termZero } from '#raft/types.ts';

/** A term and its first index. */
export interface TermRange {
  readonly from: LogIndex;
  readonly term: Term;
}

/** The terms of the entries after the compacted index. */
export class TermRanges {
  #compactedIndex = indexZero;
  #compactedTerm = termZero;
  #lastIndex = indexZero;
  #ranges: TermRange[] = [];

  get compactedIndex(): LogIndex {
    return this.#compactedIndex;
  }

  get compactedTerm(): Term {
    return this.#compactedTerm;
  }

  get lastIndex(): LogIndex {
    return this.#lastIndex;
  }

  get lastTerm(): Term {
    return this.#ranges.at(-1)?.term ?? this.#compactedTerm;
  }

  /** Ascending; empty when the log holds no entry. */
  get ranges(): readonly TermRange[] {
    return this.#ranges;
  }

  /** The term of an entry in the log or of the compacted one; undefined outside. */
  termOf(index: LogIndex): Term | undefined {
    if (index > this.#lastIndex || index < this.#compactedIndex) return undefined;
    if (index === this.#compactedIndex) return this.#compactedTerm;
    return this.#ranges.findLast((range) => range.from <= index)?.term;
  }

  /** Appends `count` entries of one term. */
  append(term: Term, count = 1): void {
    const from = indexAfter(this.#lastIndex);
    if (this.#ranges.at(-1)?.term !== term) this.#ranges.push({ from, term });
    this.#lastIndex = indexAfter(this.#lastIndex, count);
  }

  /** Removes the entries starting at `from`, which must be in the log. */
  truncate(from: LogIndex): void {
    while ((this.#ranges.at(-1)?.from ?? indexZero) >= from) this.#ranges.pop();
    this.#lastIndex = indexAfter(from, -1);
  }

  /** Removes the entries through `index`, which must be in the log. */
  compact(index: LogIndex): void {
    const term = this.termOf(index) ?? termZero;
    const first = indexAfter(index);
    const laterRanges = this.#ranges.filter((range) => range.from > first);
    const firstTerm = this.termOf(first);
    this.#ranges =
      firstTerm === undefined ? [] : [{ from: first, term: firstTerm }, ...laterRanges];
    this.#compactedIndex = index;
    this.#compactedTerm = term;
  }

  /** Empties the log, which continues after this entry. */
  reset(index: LogIndex, term: Term): void {
    this.#ranges = [];
    this.#compactedIndex = index;
    this.#compactedTerm = term;
    this.#lastIndex = index;
  }
}
