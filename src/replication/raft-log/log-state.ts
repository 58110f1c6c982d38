// The log's metadata, updated record by record. Writing and recovery share this code: an
// inconsistent record is a bug in the first case and corruption in the second.

import { unreachable } from '#base/invariant.ts';
import { TermRanges } from '#raft/term-ranges.ts';
import {
  type HardState,
  indexAfter,
  indexZero,
  type LogIndex,
  type Term,
  termZero,
} from '#raft/types.ts';
import type { RecoveredLog } from './durable-log.ts';
import type { LogRecord } from './log-record.ts';

/** The state before a log's first record. */
export interface InitialLogState {
  readonly hardState: HardState;
  readonly index: LogIndex;
  readonly term: Term;
}

/** The initial state of a new log. */
export const emptyLogState: InitialLogState = {
  hardState: { term: termZero, votedFor: undefined, commitIndex: indexZero },
  index: indexZero,
  term: termZero,
};

/** The state of a log. */
export class LogState {
  readonly terms = new TermRanges();
  #hardState: HardState;

  constructor(initial: InitialLogState) {
    this.#hardState = initial.hardState;
    this.terms.reset(initial.index, initial.term);
  }

  /** Creates the state of a recovered log. */
  static of(recovered: RecoveredLog): LogState {
    const { hardState, compactedIndex, compactedTerm } = recovered;
    const state = new LogState({ hardState, index: compactedIndex, term: compactedTerm });
    state.terms.restore(recovered);
    return state;
  }

  get hardState(): HardState {
    return this.#hardState;
  }

  /**
   * Applies a batch. Returns a reason if a record is inconsistent, after which the state is
   * unusable.
   */
  apply(records: readonly LogRecord[]): string | undefined {
    for (const record of records) {
      const reason = this.#applyOne(record);
      if (reason !== undefined) return reason;
    }
    const { commitIndex } = this.#hardState;
    if (commitIndex > this.terms.lastIndex) {
      return `the commit index ${commitIndex} is beyond the last entry ${this.terms.lastIndex}`;
    }
    return undefined;
  }

  #applyOne(record: LogRecord): string | undefined {
    switch (record.kind) {
      case 'entry':
        return this.#append(record.entry.index, record.entry.term);
      case 'hard-state':
        if (record.hardState.term < this.#hardState.term) {
          return `term ${record.hardState.term} comes after term ${this.#hardState.term}`;
        }
        this.#hardState = record.hardState;
        return undefined;
      case 'truncate':
        return this.#truncate(record.from, record.previousTerm);
      case 'snapshot':
        this.terms.reset(record.index, record.term);
        return undefined;
      default:
        return unreachable(record);
    }
  }

  #append(index: LogIndex, entryTerm: Term): string | undefined {
    const { lastIndex, lastTerm } = this.terms;
    if (index !== lastIndex + 1) return `entry ${index} comes after entry ${lastIndex}`;
    if (entryTerm < lastTerm) {
      return `entry ${index} of term ${entryTerm} comes after term ${lastTerm}`;
    }
    this.terms.append(entryTerm);
    return undefined;
  }

  #truncate(from: LogIndex, previousTerm: Term): string | undefined {
    if (from <= this.#hardState.commitIndex) {
      return `entry ${from} is removed, but entry ${this.#hardState.commitIndex} was committed`;
    }
    const { compactedIndex, lastIndex } = this.terms;
    if (from > lastIndex) return `entry ${from} is removed, but the last entry is ${lastIndex}`;
    if (from > compactedIndex) {
      this.terms.truncate(from);
      return undefined;
    }
    // The truncation reaches into segments that have since been compacted, so the log starts
    // earlier than the first remaining segment's header says.
    this.terms.reset(indexAfter(from, -1), previousTerm);
    return undefined;
  }
}
