// The core's view of the log: a window of recent entries, and the term of every entry. The driver
// owns the log on disk and supplies older entries through Ready.loads. Durability is tracked in
// persistence.ts.
import { invariant } from '#invariant.ts';
import { cachedEntriesMax, entryOverheadBytes } from './limits.ts';
import { createTermRanges, type TermRange } from './term-ranges.ts';
import { type Entry, indexAfter, type LogIndex, minIndex, type Term } from './types.ts';

/** The initial state of a log view. */
export interface LogViewStart {
  readonly compactedIndex: LogIndex;
  readonly compactedTerm: Term;
  readonly terms: readonly TermRange[];
  readonly lastIndex: LogIndex;
  readonly recentEntries: readonly Entry[];
  /** Cache limit for entries that are committed and submitted for writing. */
  readonly cachedBytesMax: number;
}

/** The log contains the entries after `compactedIndex`, through `lastIndex`. */
export interface LogView {
  readonly compactedIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  /** The term of an entry from `compactedIndex` to `lastIndex`; undefined outside. */
  termAt(index: LogIndex): Term | undefined;
  matches(index: LogIndex, term: Term): boolean;
  /** The last index up to `through` whose term is at most `term`, or undefined if there is none. */
  lastAtMost(through: LogIndex, term: Term): LogIndex | undefined;
  /** Appends entries that follow `lastIndex`. */
  append(entries: readonly Entry[]): void;
  truncateFrom(index: LogIndex): void;
  /** Empties the log, which continues after the snapshot's last entry. */
  resetToSnapshot(index: LogIndex, term: Term): void;
  compactThrough(index: LogIndex): void;
  /** Evicts the oldest entries, up to `through`, until the cache is within its limits. */
  evict(through: LogIndex): void;
  /** At least one entry from `from`, in memory, up to `through` and about `bytesMax`. */
  slice(from: LogIndex, through: LogIndex, bytesMax: number): readonly Entry[] | undefined;
}

/** The size of an entry for byte limits. */
export const entryBytes = (entry: Entry): number => entry.data.length + entryOverheadBytes;

/** With fewer evicted slots than this, compacting the array is not worth the cost. */
const emptySlotsMax = 1024;

/** A queue of the newest log entries. */
const createWindow = () => {
  // Evicted slots are emptied at once, so their data can be collected, and removed in bulk.
  let slots: (Entry | undefined)[] = [];
  let head = 0;
  let bytes = 0;
  return {
    get length(): number {
      return slots.length - head;
    },
    get bytes(): number {
      return bytes;
    },
    /** The entry at `position` of the window, 0 the oldest. */
    at: (position: number): Entry | undefined => slots[head + position],
    push(entry: Entry) {
      slots.push(entry);
      bytes += entryBytes(entry);
    },
    pop() {
      const entry = slots.pop();
      invariant(entry !== undefined, 'only an entry in memory is removed from it');
      bytes -= entryBytes(entry);
    },
    shift() {
      const entry = slots[head];
      invariant(entry !== undefined, 'only an entry in memory is evicted from it');
      slots[head] = undefined;
      head += 1;
      bytes -= entryBytes(entry);
      if (head > emptySlotsMax && head * 2 > slots.length) {
        slots = slots.slice(head);
        head = 0;
      }
    },
    clear() {
      slots = [];
      head = 0;
      bytes = 0;
    },
  };
};

/** Creates a view of a recovered log. */
export const createLogView = (start: LogViewStart): LogView => {
  const terms = createTermRanges(start.terms);
  const window = createWindow();
  let { compactedIndex, compactedTerm, lastIndex } = start;
  invariant(compactedIndex <= lastIndex, 'the log does not end before its beginning');
  invariant(
    compactedIndex === lastIndex || start.terms[0]?.from === indexAfter(compactedIndex),
    'the terms of the log are known from its first entry on',
  );
  invariant(
    compactedIndex !== lastIndex || start.terms.length === 0,
    'an empty log has no terms beside the compacted one',
  );
  for (const [position, entry] of start.recentEntries.entries()) {
    const expected = lastIndex - start.recentEntries.length + 1 + position;
    invariant(
      entry.index === expected,
      'the recent entries reach the end of the log without a gap',
    );
    invariant(terms.at(entry.index) === entry.term, 'the recent entries have the terms of the log');
    window.push(entry);
  }

  const firstInMemory = (): LogIndex => indexAfter(lastIndex, 1 - window.length);

  const termAt = (index: LogIndex): Term | undefined => {
    if (index === compactedIndex) return compactedTerm;
    return index > compactedIndex && index <= lastIndex ? terms.at(index) : undefined;
  };

  return {
    get compactedIndex() {
      return compactedIndex;
    },
    get lastIndex() {
      return lastIndex;
    },
    get lastTerm() {
      const last = termAt(lastIndex);
      invariant(last !== undefined, 'the term of the last entry is known');
      return last;
    },
    termAt,
    matches: (index, term) => termAt(index) === term,

    lastAtMost(through, term) {
      const bounded = minIndex(through, lastIndex);
      const found = bounded > compactedIndex ? terms.lastAtMost(bounded, term) : undefined;
      if (found !== undefined && found > compactedIndex) return found;
      return bounded >= compactedIndex && compactedTerm <= term ? compactedIndex : undefined;
    },

    append(entries) {
      for (const entry of entries) {
        invariant(entry.index === lastIndex + 1, 'entries are appended without a gap');
        invariant(entry.term >= (termAt(lastIndex) ?? 0), 'entry terms never decrease');
        terms.add(entry.index, entry.term);
        window.push(entry);
        lastIndex = entry.index;
      }
    },

    truncateFrom(index) {
      invariant(
        index > compactedIndex && index <= lastIndex,
        'only entries of the log are truncated',
      );
      for (let last = lastIndex; last >= index && window.length > 0; last = indexAfter(last, -1)) {
        window.pop();
      }
      terms.truncateFrom(index);
      lastIndex = indexAfter(index, -1);
    },

    resetToSnapshot(index, term) {
      window.clear();
      terms.clear();
      compactedIndex = index;
      compactedTerm = term;
      lastIndex = index;
    },

    compactThrough(index) {
      if (index <= compactedIndex) return;
      const term = termAt(index);
      invariant(term !== undefined, 'a log is compacted within its bounds');
      while (window.length > 0 && firstInMemory() <= index) window.shift();
      terms.dropThrough(index, lastIndex);
      compactedIndex = index;
      compactedTerm = term;
    },

    evict(through) {
      while (
        (window.bytes > start.cachedBytesMax || window.length > cachedEntriesMax) &&
        window.length > 0 &&
        firstInMemory() <= through
      ) {
        window.shift();
      }
    },

    slice(from, through, bytesMax) {
      const first = firstInMemory();
      if (from < first || from > lastIndex || from > through) return undefined;
      const entries: Entry[] = [];
      let bytes = 0;
      const end = Math.min(through, lastIndex);
      for (let position = from - first; position <= end - first; position += 1) {
        const entry = window.at(position);
        invariant(entry !== undefined, 'the window has no gap');
        bytes += entryBytes(entry);
        if (entries.length > 0 && bytes > bytesMax) break;
        entries.push(entry);
      }
      return entries;
    },
  };
};
