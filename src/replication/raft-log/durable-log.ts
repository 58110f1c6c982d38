// The interface of the durable log. A dedicated thread writes entries and hard state to segment
// files, with one fdatasync per batch. The main thread never accesses the files.
import { CodedError } from '#base/errors.ts';
import type { LogTerms } from '#raft/term-ranges.ts';
import type { Entry, HardState, LogIndex, Term } from '#raft/types.ts';

/** The state of a log when it was opened. */
export interface RecoveredLog extends LogTerms {
  readonly hardState: HardState;
  /** Consecutive entries ending at `lastIndex`, up to `recentBytesMax`. */
  readonly recentEntries: readonly Entry[];
  /** Every configuration entry in the log, in order. */
  readonly configurationEntries: readonly Entry[];
}

/** The changes of one append, applied in this order. */
export interface LogAppend {
  /** An installed snapshot. The log is emptied and continues after this entry. */
  readonly snapshot: { readonly index: LogIndex; readonly term: Term } | undefined;
  /** Removes any entries from this index on. Must be above the commit index. */
  readonly truncateFrom: LogIndex | undefined;
  readonly entries: readonly Entry[];
  readonly hardState: HardState | undefined;
}

/** Options for opening a log. */
export interface DurableLogOptions {
  /** Created with mode 0700 if missing. Its parent must exist. */
  readonly directory: string;
  /** Size of a segment file. An oversized batch gets a larger segment. */
  readonly segmentBytes: number;
  /** Size limit of `RecoveredLog.recentEntries`, counting 32 bytes of overhead per entry. */
  readonly recentBytesMax: number;
}

/** Callbacks to the log's owner. */
export interface DurableLogEvents {
  /** Called for every append, in the order of the calls. */
  readonly onDurable: (sequence: number) => void;
  /** Called with the duration of each sync. */
  readonly onSynced?: (syncMicroseconds: number) => void;
  /** Called once, with `storage_failed` or an internal error. The process must exit. */
  readonly onFailed: (error: Error) => void;
  /**
   * While `full`, pending appends are retried every second and the owner should refuse new work.
   */
  readonly onDiskFull?: (full: boolean) => void;
}

/**
 * An open log. After `onFailed` the process must exit: a failed sync leaves the disk state unknown,
 * and a retry could falsely succeed.
 */
export interface DurableLog {
  readonly recovered: RecoveredLog;
  /**
   * Queues an atomic append, and passes `sequence` to `onDurable` when it is synced. Appends queued
   * during a sync share the next batch. An append that is inconsistent with the log breaks an
   * invariant.
   */
  append(sequence: number, append: LogAppend): void;
  /**
   * Reads durable or queued entries starting at `from`: at least one, then up to `bytesMax`. It may
   * return fewer than are available, and returns none if `from` is outside the log. Rejects with
   * CodedError `log_damaged` if a record is corrupt, and as {@link isMissingFileError} describes.
   */
  read(from: LogIndex, bytesMax: number): Promise<readonly Entry[]>;
  /**
   * Removes segments that contain no entries after `index`. The caller must ensure that the entries
   * are applied and durable in the database.
   */
  compact(index: LogIndex): void;
  /**
   * Continues in a new file of zeros, and returns the last durable index before that file. Unless
   * the log is reopened first, compacting to that index leaves no byte of the earlier entries in
   * any file. Rejects with CodedError `disk_full`.
   */
  seal(): Promise<LogIndex>;
  /**
   * Has the thread look for deleted, replaced or truncated segments, and returns the path of one
   * that the previous look found. The thread does not fail on such a file, but writes nothing more
   * once it has needed it.
   */
  findMissingFile(): string | undefined;
  /** Pauses or resumes writing, to leave the remaining disk space to the database. */
  hold(held: boolean): void;
  /** Closes the log after queued appends are written. Does not wait if the disk is full. */
  close(): Promise<void>;
}

/** Whether a read failed on a deleted file. That is not fatal: `findMissingFile` reports it. */
export const isMissingFileError = (error: unknown): boolean =>
  error instanceof CodedError && error.code === 'data_directory_foreign';
