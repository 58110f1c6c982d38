// The data of a `command` entry: the command and what the leader adds so that every replica
// computes the same. `timeMs` never goes back from entry to entry.

/** `data` of an entry of kind `command`, decoded. */
export interface Proposal {
  /** Milliseconds since 1970 UTC: the meaning of 'now' while this entry is applied. */
  readonly timeMs: number;
  /** 16 random bytes: the source of random() and randomblob() while this entry is applied. */
  readonly seed: Uint8Array;
  /** Absent if the leader did not execute it first: maintenance, and the steps of a load. */
  readonly execution?: Execution;
  /** An encoded Command. */
  readonly command: Uint8Array;
}

/** What the leader found when it executed the command. */
export interface Execution {
  /** 8 bytes, of each statement's result code, rows changed and last insert id. */
  readonly digest: Uint8Array;
  /** CPU time on the leader. It tells a follower how long is too long. */
  readonly cpuMs: number;
  /** Whether the connection enforces foreign keys during this entry. */
  readonly foreignKeys: boolean;
  readonly failures: readonly RecordedFailure[];
  /** What to store under the idempotency key, if followers cannot compute it: they skip reads. */
  readonly kept: KeptOutcome | undefined;
}

/**
 * A statement that followers do not execute: a failed read, or one that rolled a transaction back.
 */
export interface RecordedFailure {
  /** Its number among the SQL statements of the entry, from 0. */
  readonly statement: number;
  readonly code: string;
  readonly message: string;
}

/** The response to a repeated request. */
export interface KeptOutcome {
  /** An error of the request as a whole; otherwise empty. */
  readonly error: string;
  /** The elements of `results`; undefined if they were too long to store. */
  readonly results: string | undefined;
}
