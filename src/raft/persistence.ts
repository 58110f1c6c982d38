// Tracks how much of the log in memory is on disk. The core never waits for a write, so there are
// three positions, of which only the first counts toward a quorum:
//
//   durableIndex <= submittedIndex <= the log's lastIndex
//
// A new leader may replace entries while they are being written. That write proves nothing about
// their replacements at the same indexes, so a truncation lowers the range of every pending batch.
import { invariant } from '#base/invariant.ts';
import type { LogView } from './log-view.ts';
import type { Ready } from './ready.ts';
import { type HardState, indexAfter, indexZero, type LogIndex, type Term } from './types.ts';

/** State for the driver to write, in this order, with one sync. */
export type UnwrittenBatch = Pick<
  Ready,
  'sequence' | 'snapshot' | 'truncateFrom' | 'entries' | 'hardState'
>;

interface PendingBatch {
  readonly sequence: number;
  /** The last entry that this batch makes durable. Truncation lowers it. */
  through: LogIndex;
  readonly hardState: HardState;
}

/** Durability state. `sequence` is the number of the last submitted batch. */
export interface Persistence {
  readonly sequence: number;
  /** The current log is durable through this index. */
  readonly durableIndex: LogIndex;
  /** The hard state that is on disk. */
  readonly durable: HardState;
  /** The last entry passed to the driver for writing. */
  readonly submittedIndex: LogIndex;
  /** Whether every submitted batch is durable. */
  readonly isIdle: boolean;
  /** Records a truncation for the next batch. */
  recordTruncation(index: LogIndex): void;
  /** Records for the next batch that a snapshot has replaced the log. */
  recordSnapshot(index: LogIndex, term: Term): void;
  /** Whether there is state that has not yet been passed to the driver for writing. */
  hasUnwrittenState(log: LogView, hardState: HardState): boolean;
  /** Returns all unwritten state as the next batch. */
  take(log: LogView, hardState: HardState): UnwrittenBatch;
  /** Marks the batches up to `sequence` as durable. */
  markDurable(sequence: number): void;
}

const sameVote = (a: HardState, b: HardState): boolean =>
  a.term === b.term && a.votedFor === b.votedFor;

/** Starts with the hard state and all entries up to `lastIndex` durable. */
export const createPersistence = (lastIndex: LogIndex, initialState: HardState): Persistence => {
  let sequence = 0;
  let durableIndex = lastIndex;
  let durable = initialState;
  let submittedIndex = lastIndex;
  let submittedState = initialState;
  let truncateFrom: LogIndex | undefined;
  let snapshot: { readonly index: LogIndex; readonly term: Term } | undefined;
  let pendingBatches: PendingBatch[] = [];

  const capDurableIndex = (through: LogIndex): void => {
    for (const batch of pendingBatches) if (batch.through > through) batch.through = through;
    if (durableIndex > through) durableIndex = through;
  };

  return {
    get sequence() {
      return sequence;
    },
    get durableIndex() {
      return durableIndex;
    },
    get durable() {
      return durable;
    },
    get submittedIndex() {
      return submittedIndex;
    },
    get isIdle() {
      return pendingBatches.length === 0;
    },

    recordTruncation(index) {
      const lastRetained = indexAfter(index, -1);
      if (index <= submittedIndex) {
        if (truncateFrom === undefined || index < truncateFrom) truncateFrom = index;
        submittedIndex = lastRetained;
      }
      capDurableIndex(lastRetained);
    },

    recordSnapshot(index, term) {
      snapshot = { index, term };
      truncateFrom = undefined;
      submittedIndex = index;
      // The old log stays on disk until this batch is written, but no longer counts as durable.
      capDurableIndex(indexZero);
    },

    hasUnwrittenState: (log, hardState) =>
      snapshot !== undefined ||
      truncateFrom !== undefined ||
      submittedIndex < log.lastIndex ||
      // The commit index is only a hint (3.8), so it waits for the next batch.
      !sameVote(hardState, submittedState),

    take(log, hardState) {
      const entries =
        submittedIndex < log.lastIndex
          ? log.slice(indexAfter(submittedIndex), log.lastIndex, Number.POSITIVE_INFINITY)
          : [];
      invariant(
        entries !== undefined,
        'entries stay in memory until they are submitted for writing',
      );
      invariant(hardState.term >= submittedState.term, 'the term never decreases');
      invariant(
        hardState.commitIndex >= submittedState.commitIndex,
        'the commit index never decreases',
      );
      invariant(
        hardState.term > submittedState.term ||
          submittedState.votedFor === undefined ||
          hardState.votedFor === submittedState.votedFor,
        'a node votes once per term (dissertation 3.4)',
      );
      const hasChanged =
        !sameVote(hardState, submittedState) || hardState.commitIndex > submittedState.commitIndex;
      sequence += 1;
      const batch: UnwrittenBatch = {
        sequence,
        snapshot,
        truncateFrom,
        entries,
        hardState: hasChanged ? hardState : undefined,
      };
      snapshot = undefined;
      truncateFrom = undefined;
      submittedIndex = log.lastIndex;
      submittedState = hardState;
      pendingBatches.push({ sequence, through: submittedIndex, hardState });
      return batch;
    },

    markDurable(durableSequence) {
      invariant(durableSequence <= sequence, 'only a submitted batch becomes durable');
      for (const batch of pendingBatches) {
        if (batch.sequence > durableSequence) break;
        if (batch.through > durableIndex) durableIndex = batch.through;
        durable = batch.hardState;
      }
      pendingBatches = pendingBatches.filter((batch) => batch.sequence > durableSequence);
      invariant(durableIndex <= submittedIndex, 'only submitted entries are durable');
    },
  };
};
