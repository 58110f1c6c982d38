// The interface of the writer, the only connection that changes the database.
//
// A follower calls `apply` with committed entries. A leader calls `execute`, proposes the entries
// that it returns, and calls `commit` once Raft has committed all of them, or else `rollback`. An
// interactive transaction replaces `execute` with `beginHeld`, `stepHeld` and `finishHeld`. A
// concurrent one leaves nothing here between its calls: its steps and its commit are requests of
// `execute`, and each brings the earlier steps along.

import type { Message } from '#base/json/message-shape.ts';
import type { CaptureMetrics } from '#db/changes/open-capture.ts';
import type { Findings, TransactionCommit, TransactionStart } from '#protocol/entry-data.ts';
import type { Outcome } from '#protocol/outcome.ts';
import type { Proposal } from '#protocol/proposal.ts';
import type { RowidRequest } from '#protocol/reserved-rowids.ts';
import type { EntryKind } from '#raft/types.ts';
import type * as results from './result-schemas.ts';

/** A committed entry to apply. */
export interface CommittedEntry {
  readonly index: number;
  readonly term: number;
  readonly kind: EntryKind;
  readonly data: Uint8Array;
  /** Replaces `data` in the writer's own entries, so that it need not decode them. */
  readonly proposal?: Proposal | undefined;
  /** `renderBits` of the outcome; 0 if no client of this node waits for it. */
  readonly render: number;
}

/** The result of `apply` or `commit`. Everything that it reports is committed in SQLite. */
export type AppliedBatch = Message<typeof results.batch>;

/** A committed entry that this writer cannot apply with the outcome that it had on its leader. */
export type BlockedEntry = Message<typeof results.blocked>;

/** A request that is not in the log yet. */
export interface TicketedRequest {
  /** A positive number that the marker file holds while this request executes. */
  readonly ticket: number;
  /** Milliseconds since 1970: the value of 'now'. */
  readonly timeMs: number;
  /** 16 random bytes. */
  readonly seed: Uint8Array;
  /** An encoded Command, load step or maintenance command. Empty: a `barrier` entry. */
  readonly command: Uint8Array;
  /** `renderBits` of its outcome. */
  readonly render: number;
}

/** A call that depends on what has expired. */
export interface Timed {
  /** See replication/cluster-clock.ts. By default that of the last entry. */
  readonly clusterTimeMs?: number;
}

/** Requests to execute in one transaction. */
export interface WriteBatch<Request = TicketedRequest> extends Timed {
  readonly term: number;
  /** The index of the first entry: the applied index plus one. */
  readonly firstIndex: number;
  readonly requests: readonly Request[];
  /** A member has other functions or extensions, so the entries get a digest of their rows. */
  readonly digestsRows?: boolean;
}

/** The statements were authorized for another schema, and must be authorized again. */
export type StaleRequest = Message<typeof results.stale>;

/** The request had no effect: respond with this error and `applied: no`. */
export type RefusedRequest = Message<typeof results.refused>;

/** The request finished. Only such requests take an index. */
export interface ExecutedRequest {
  readonly kind: 'executed';
  /** Undefined for a barrier. The node builds its own from `findings`. */
  readonly proposal: Proposal | undefined;
  readonly findings: Findings;
  /** An upper bound on the size of the entry's data, in bytes. */
  readonly entryBytes: number;
  /**
   * To be sent after `commit`. It is absent for a barrier, and for work that cannot be rolled back
   * (maintenance, loading a file): `commit` does that and reports its outcome.
   */
  readonly outcome?: Outcome;
}

export type RequestResult = (ExecutedRequest | StaleRequest | RefusedRequest) & {
  /** How long the request occupied the writer, in milliseconds. */
  readonly wallMs: number;
};

/** Opens an interactive transaction. */
export interface HeldBegin extends TransactionStart {
  /** See `WriteBatch`. */
  readonly digestsRows?: boolean;
}

/** One request within an interactive transaction. */
export interface TransactionStep {
  /**
   * An encoded Command. With `transaction` a failed statement undoes and ends the step. Its
   * `schemaIndex` is that of the committed schema.
   */
  readonly command: Uint8Array;
  readonly render: number;
  /** See protocol/bulk-step.ts. It needs `renderBits.hrana`. */
  readonly isBulk?: boolean | undefined;
  readonly rowids?: readonly RowidRequest[] | undefined;
}

/** An earlier step of a concurrent transaction. It must give the same result each time. */
export interface ReplayedStep extends TransactionStep {
  /** Of all that its client was given. */
  readonly digest: string;
  readonly firstRowids?: readonly string[] | undefined;
}

export interface HeldStep extends TransactionStep, Timed {
  readonly ticket: number;
  /** With the first step for which a concurrent transaction holds the writer: its earlier ones. */
  readonly replayed?: readonly ReplayedStep[] | undefined;
}

interface ConcurrentRequest {
  readonly ticket: number;
  readonly start: TransactionStart;
  readonly replayed: readonly ReplayedStep[];
}

/** Runs on the committed state, so it must precede the requests of its batch that are logged. */
export interface ConcurrentStep extends ConcurrentRequest {
  readonly step: TransactionStep;
}

export interface ConcurrentCommit extends ConcurrentRequest {
  readonly commit: TransactionCommit;
  /** The time of the commit, in milliseconds since 1970. */
  readonly timeMs: number;
}

export type BatchRequest = TicketedRequest | ConcurrentStep | ConcurrentCommit;

/** Only a `ConcurrentStep` has these results. It may also be stale or refused. */
export type TriedStep = Message<typeof results.tried> | Message<typeof results.needsWriter>;

export type BatchResult = RequestResult | (TriedStep & Pick<RequestResult, 'wallMs'>);

/** After `stale` the transaction continues. After `refused` it has been rolled back. */
export type StepResult = Message<typeof results.step>;

/** Turns an interactive transaction into an entry. */
export interface HeldFinish extends TransactionCommit, Timed {
  readonly ticket: number;
  readonly term: number;
  /** The time of the commit, in milliseconds since 1970. */
  readonly timeMs: number;
}

/** The committed position of the database. */
export type WriterState = Message<typeof results.state>;

export type WriterEngine = NonNullable<AppliedBatch['switchedTo']>;

export type Remnants = Message<typeof results.remnants>;

/** The result of `reap`. */
export type ReapResult = Message<typeof results.reap>;

/** The state of periodic maintenance. */
export interface MaintenanceStatus {
  /** When each kind last ran, in milliseconds since 1970; absent if it never did. */
  readonly lastMs: Readonly<Record<string, number>>;
  /** How often this disk had no space for a VACUUM since the writer was opened. */
  readonly vacuumsSkipped: number;
}

/** An open writer. Every method is synchronous. Only `apply` and `commit` commit entries. */
export interface Writer {
  readonly state: WriterState;
  /**
   * Rolls back any open transaction, then applies and commits the entries.
   *
   * @throws CodedError `storage_failed` or `disk_full` for faults of this machine, `config_invalid`
   *   if the cluster's settings differ from this writer's. The writer is unusable afterwards.
   * @param mustPause asked after each entry; true commits and leaves the rest for another call
   */
  apply(entries: readonly CommittedEntry[], mustPause?: () => boolean): AppliedBatch;
  /** No transaction is open. */
  readonly isIdle: boolean;
  /** Drops prepared statements and compiled patterns. */
  emptyCaches(): void;
  /**
   * Executes a prefix of the requests, at least one, and returns a result for each of those. The
   * transaction stays open if any result is `executed`; otherwise the writer is idle again.
   */
  execute(batch: WriteBatch): readonly RequestResult[];
  execute(batch: WriteBatch<BatchRequest>): readonly BatchResult[];
  /** Commits what `execute` or `finishHeld` left open. @throws as `apply` */
  commit(): AppliedBatch;
  /** Discards an open batch or interactive transaction, if there is one. */
  rollback(): void;
  beginHeld(begin: HeldBegin): void;
  stepHeld(step: HeldStep): StepResult;
  /**
   * Continues like a batch of one request. If a deferred foreign key is violated, the entry changes
   * nothing and its outcome has an `error`. If configuration entries have taken its index, call
   * `rollback` and apply it from the log.
   */
  finishHeld(finish: HeldFinish): ExecutedRequest | RefusedRequest;
  /** Bytes of the pages in use, less what users cannot delete: stored outcomes, load chunks. */
  usedBytes(): number;
  /** Bytes of the free pages, which are filled before the file grows. */
  reusableBytes(): number;
  maintained(): MaintenanceStatus;
  /**
   * Erases the members and users from the database and its WAL. If a transaction or a reader is in
   * the way, `maintain` continues. Returns whether that is done, and no earlier generation is left.
   *
   * @throws as `apply`
   */
  eraseConfiguration(): boolean;
  /** Captured changes up to this entry have been delivered. */
  noteHighWater(index: number): void;
  /** Metrics of change capture; undefined if it is off. */
  readonly captured: CaptureMetrics | undefined;
  /** Checkpoints if the WAL is large and no transaction is open. Returns whether it did. */
  maintain(): boolean;
  /** Whether `maintain` has work left, and should be called again soon. */
  readonly needsMaintenance: boolean;
  /** Syncs the WAL and returns the committed index, which now survives a power failure. */
  durableIndex(): number;
  /** Removes unused generations, and with `temporary` (at startup) unfinished snapshots too. */
  removeLeftovers(temporary: boolean): void;
  /** Removes unused generations, and checkpoints unless a transaction is open. */
  reap(): ReapResult;
  /** Undefined while an open transaction has changed the schema, which it may still undo. */
  findRemnants(clusterTimeMs: number): Remnants | undefined;
  /** Erases the captured changes up to an entry. Returns why that failed, or ''. */
  eraseChanges(index: number): string;
  /** Rolls back any open transaction and closes the database. */
  close(): void;
}
