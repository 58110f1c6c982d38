// The terms of all log entries, stored as one range per term. Maintained by log-view.ts.
import { invariant } from '#invariant.ts';
import { indexAfter, type LogIndex, type Term } from './types.ts';

/** Entries from `from` up to the next range's `from` (exclusive) have `term`. */
export interface TermRange {
  readonly from: LogIndex;
  readonly term: Term;
}

/** The table; indexes and terms both ascend. */
export interface TermRanges {
  /** The term of an entry that the table covers; undefined before the first range. */
  at(index: LogIndex): Term | undefined;
  /** Records an appended entry. */
  add(index: LogIndex, term: Term): void;
  /** Removes the entries from `index` on. */
  truncateFrom(index: LogIndex): void;
  /** Removes the entries through `index` from a log that ends at `lastIndex`. */
  dropThrough(index: LogIndex, lastIndex: LogIndex): void;
  clear(): void;
  /** The last index up to `through` whose term is `term` or earlier, if the table covers one. */
  lastAtMost(through: LogIndex, term: Term): LogIndex | undefined;
}

/** Creates a table from the ranges of a recovered log. */
export const createTermRanges = (initial: readonly TermRange[]): TermRanges => {
  const ranges: TermRange[] = [...initial];
  for (const [position, range] of ranges.entries()) {
    const previous = ranges[position - 1];
    invariant(
      previous === undefined || (previous.from < range.from && previous.term < range.term),
      'the ranges of terms ascend in index and in term',
    );
  }

  /** The position of the range that covers `index`, or -1: a binary search. */
  const positionOf = (index: LogIndex): number => {
    let low = 0;
    let high = ranges.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const range = ranges[middle];
      if (range !== undefined && range.from <= index) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  };

  return {
    at: (index) => ranges[positionOf(index)]?.term,

    add(index, term) {
      const last = ranges.at(-1);
      invariant(last === undefined || last.from < index, 'an entry is added after the last range');
      invariant(last === undefined || last.term <= term, 'entry terms never decrease');
      if (last?.term !== term) ranges.push({ from: index, term });
    },

    truncateFrom(index) {
      while ((ranges.at(-1)?.from ?? -1) >= index) ranges.pop();
    },

    dropThrough(index, lastIndex) {
      invariant(index <= lastIndex, 'a log is compacted within its bounds');
      const first = index === lastIndex ? undefined : ranges[positionOf(indexAfter(index))];
      while ((ranges[0]?.from ?? Number.POSITIVE_INFINITY) <= index) ranges.shift();
      const firstRemaining = ranges[0];
      if (first !== undefined && firstRemaining?.term !== first.term) {
        ranges.unshift({ from: indexAfter(index), term: first.term });
      }
    },

    clear() {
      ranges.length = 0;
    },

    lastAtMost(through, term) {
      let end = through;
      for (let position = positionOf(through); position >= 0; position -= 1) {
        const range = ranges[position];
        invariant(range !== undefined, 'a position within the table has a range');
        if (range.term <= term) return end;
        end = indexAfter(range.from, -1);
      }
      return undefined;
    },
  };
};
