// An in-memory Raft log. Batches become durable in order, and a crash drops unsynced ones.
import { invariant } from '#base/invariant.ts';
import type { TermRange } from '#raft/term-ranges.ts';
import {
  type Entry,
  type HardState,
  indexAfter,
  type LogIndex,
  logIndex,
  type Term,
  term,
} from '#raft/types.ts';

/** The changes of one write, in order. */
export interface DiskBatch {
  readonly sequence: number;
  readonly snapshot: { readonly index: LogIndex; readonly term: Term } | undefined;
  readonly truncateFrom: LogIndex | undefined;
  readonly entries: readonly Entry[];
  readonly hardState: HardState | undefined;
}

/** The hard state and the entries after the compacted index. */
export interface DiskContents {
  hardState: HardState;
  compactedIndex: LogIndex;
  compactedTerm: Term;
  entries: Entry[];
}

export const emptyContents = (): DiskContents => ({
  hardState: { term: term(0), votedFor: undefined, commitIndex: logIndex(0) },
  compactedIndex: logIndex(0),
  compactedTerm: term(0),
  entries: [],
});

export const copyOf = (contents: DiskContents): DiskContents => ({
  ...contents,
  entries: [...contents.entries],
});

export const lastIndexOf = (contents: DiskContents): LogIndex =>
  indexAfter(contents.compactedIndex, contents.entries.length);

/** The term at an index that the contents cover. */
export const termOn = (contents: DiskContents, index: LogIndex): Term | undefined =>
  index === contents.compactedIndex
    ? contents.compactedTerm
    : contents.entries[index - contents.compactedIndex - 1]?.term;

/** The first index of each term, for RaftStart. */
export const termsOf = (contents: DiskContents): TermRange[] => {
  const ranges: TermRange[] = [];
  for (const entry of contents.entries) {
    if (ranges.at(-1)?.term !== entry.term) ranges.push({ from: entry.index, term: entry.term });
  }
  return ranges;
};

const applyTo = (contents: DiskContents, batch: DiskBatch): void => {
  if (batch.snapshot !== undefined) {
    contents.entries = [];
    contents.compactedIndex = batch.snapshot.index;
    contents.compactedTerm = batch.snapshot.term;
  }
  if (batch.truncateFrom !== undefined) {
    invariant(batch.truncateFrom > contents.compactedIndex, 'compacted entries are not truncated');
    invariant(batch.truncateFrom <= lastIndexOf(contents), 'only entries on disk are truncated');
    contents.entries.length = batch.truncateFrom - contents.compactedIndex - 1;
  }
  for (const entry of batch.entries) {
    invariant(entry.index === lastIndexOf(contents) + 1, 'entries reach the disk without a gap');
    contents.entries.push(entry);
  }
  if (batch.hardState !== undefined) {
    invariant(batch.hardState.term >= contents.hardState.term, 'the term on disk never goes back');
    contents.hardState = batch.hardState;
  }
};

/** A node's interface to its disk. */
export interface NodeDisk {
  /** The contents that would survive a crash. */
  readonly durable: DiskContents;
  /** What was written, synced or not. */
  readonly written: DiskContents;
  readonly unsynced: readonly DiskBatch[];
  write(batch: DiskBatch): void;
  /** Syncs the oldest `count` pending batches (default 1) and returns the last sequence number. */
  syncNext(count?: number): number | undefined;
  compact(index: LogIndex): void;
  read(from: LogIndex, bytesMax: number): readonly Entry[];
}

/** A disk that can crash. */
export interface MemoryDisk extends NodeDisk {
  /** Discards unsynced batches, except for the oldest `survivingBatches`. */
  crash(survivingBatches: number): void;
}

/** A disk that holds `contents`. */
export const createMemoryDisk = (contents: DiskContents): MemoryDisk => {
  const durable = copyOf(contents);
  let written = copyOf(contents);
  let unsynced: DiskBatch[] = [];

  const compactContents = (target: DiskContents, index: LogIndex): void => {
    const compactedTerm = termOn(target, index);
    if (index <= target.compactedIndex || compactedTerm === undefined) return;
    target.entries.splice(0, index - target.compactedIndex);
    target.compactedIndex = index;
    target.compactedTerm = compactedTerm;
  };

  const syncNext = (count = 1): number | undefined => {
    const batches = unsynced.splice(0, count);
    for (const batch of batches) applyTo(durable, batch);
    return batches.at(-1)?.sequence;
  };

  return {
    durable,
    get written() {
      return written;
    },
    get unsynced() {
      return unsynced;
    },
    write(batch) {
      applyTo(written, batch);
      unsynced.push(batch);
    },
    syncNext,
    compact(index) {
      compactContents(durable, index);
      compactContents(written, index);
    },
    crash(survivingBatches) {
      syncNext(survivingBatches);
      unsynced = [];
      written = copyOf(durable);
    },
    read(from, bytesMax) {
      const entries: Entry[] = [];
      let bytes = 0;
      for (const entry of written.entries.slice(from - written.compactedIndex - 1)) {
        bytes += entry.data.length;
        if (entries.length > 0 && bytes > bytesMax) break;
        entries.push(entry);
      }
      return entries;
    },
  };
};
