// The term of every log entry, stored as the first index of each term.
import { invariant } from '#base/invariant.ts';
import { indexAfter, indexZero, type LogIndex, minIndex, type Term, termZero } from './types.ts';

/** A term and its first index. */
export interface TermRange {
  readonly from: LogIndex;
  readonly term: Term;
}

/** The extent and the terms of a recovered log. */
export interface LogTerms {
  readonly compactedIndex: LogIndex;
  readonly compactedTerm: Term;
  readonly terms: readonly TermRange[];
  readonly lastIndex: LogIndex;
}

/** The terms of the entries after the compacted index. */
export class TermRanges {
  #compactedIndex = indexZero;
  #compactedTerm = termZero;
  #lastIndex = indexZero;
  #ranges: TermRange[] = [];

  /** Replaces the content with that of a recovered log. */
  restore({ compactedIndex, compactedTerm, terms, lastIndex }: LogTerms): void {
    this.reset(compactedIndex, compactedTerm);
    for (const [position, { from, term }] of terms.entries()) {
      const count = (terms[position + 1]?.from ?? lastIndex + 1) - from;
      invariant(from === this.#lastIndex + 1 && count > 0, 'the ranges of terms cover the log');
      invariant(term !== this.#ranges.at(-1)?.term, 'each term has one range');
      this.append(term, count);
    }
    invariant(this.#lastIndex === lastIndex, 'the terms of the log are known to its end');
  }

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

  /** The last index up to `through` whose term is at most `term`, or undefined if there is none. */
  lastAtMost(through: LogIndex, term: Term): LogIndex | undefined {
    const later = this.#ranges.find((range) => range.term > term);
    const index = minIndex(through, later ? indexAfter(later.from, -1) : this.#lastIndex);
    return index >= this.#compactedIndex && this.#compactedTerm <= term ? index : undefined;
  }

  /** Appends `count` entries of one term. */
  append(term: Term, count = 1): void {
    invariant(term >= this.lastTerm, 'entry terms never decrease');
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
