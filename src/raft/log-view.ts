// The core's view of the log: a window of recent entries, and the term of every entry. The driver
// owns the log on disk and supplies older entries through Ready.loads. Durability is tracked in
// persistence.ts.
import { invariant } from '#base/invariant.ts';
import { cachedEntriesMax, entryOverheadBytes } from './limits.ts';
import { type LogTerms, TermRanges } from './term-ranges.ts';
import { type Entry, indexAfter, type LogIndex, type Term } from './types.ts';

/** The initial state of a log view. */
export interface LogViewStart extends LogTerms {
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
  const terms = new TermRanges();
  terms.restore(start);
  const window = createWindow();
  for (const [position, entry] of start.recentEntries.entries()) {
    const expected = terms.lastIndex - start.recentEntries.length + 1 + position;
    invariant(
      entry.index === expected,
      'the recent entries reach the end of the log without a gap',
    );
    invariant(
      terms.termOf(entry.index) === entry.term,
      'the recent entries have the terms of the log',
    );
    window.push(entry);
  }

  const firstInMemory = (): LogIndex => indexAfter(terms.lastIndex, 1 - window.length);

  return {
    get compactedIndex() {
      return terms.compactedIndex;
    },
    get lastIndex() {
      return terms.lastIndex;
    },
    get lastTerm() {
      return terms.lastTerm;
    },
    termAt: (index) => terms.termOf(index),
    matches: (index, term) => terms.termOf(index) === term,
    lastAtMost: (through, term) => terms.lastAtMost(through, term),

    append(entries) {
      for (const entry of entries) {
        invariant(entry.index === terms.lastIndex + 1, 'entries are appended without a gap');
        terms.append(entry.term);
        window.push(entry);
      }
    },

    truncateFrom(index) {
      invariant(
        index > terms.compactedIndex && index <= terms.lastIndex,
        'only entries of the log are truncated',
      );
      for (let last: number = terms.lastIndex; last >= index && window.length > 0; last--)
        window.pop();
      terms.truncate(index);
    },

    resetToSnapshot(index, term) {
      window.clear();
      terms.reset(index, term);
    },

    compactThrough(index) {
      if (index <= terms.compactedIndex) return;
      invariant(index <= terms.lastIndex, 'a log is compacted within its bounds');
      while (window.length > 0 && firstInMemory() <= index) window.shift();
      terms.compact(index);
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
      if (from < first || from > terms.lastIndex || from > through) return undefined;
      const entries: Entry[] = [];
      let bytes = 0;
      const end = Math.min(through, terms.lastIndex);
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
