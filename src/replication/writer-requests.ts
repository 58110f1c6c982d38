// What the sequencer passes to the writer: writes, and the calls of interactive transactions.

import type { WriterUsage } from '#db/workers/writer/watchdog.ts';
import type { StaleRequest, TransactionStep, TriedStep } from '#db/writer/writer.ts';
import type { Idempotency } from '#protocol/command.ts';
import type { Outcome } from '#protocol/outcome.ts';
import type {
  BeginAttempt,
  QueuedRequest,
  WriteRefusal,
  WriteReply,
  WriteRequest,
} from '#protocol/write-request.ts';
import type { Entry, LogIndex } from '#raft/types.ts';
import type { RanStep, TransactionRecord } from './transaction-record.ts';

interface TransactionRequest extends QueuedRequest {
  /** Opaque to the sequencer. */
  readonly transaction: TransactionRecord;
}

/** Asks for the writer, which the transaction then holds until it ends. */
export interface BeginRequest extends TransactionRequest {
  readonly kind: 'begin';
  readonly attempt?: BeginAttempt | undefined;
  /** Raises the limit on how long its pauses together may keep other writes waiting. */
  readonly pausesMs?: number | undefined;
  /** The step for which a concurrent transaction needs the writer. */
  readonly waitingStep?: TransactionStep;
}

export interface StepRequest extends TransactionRequest {
  readonly kind: 'step';
  readonly step: TransactionStep;
}

export interface CommitRequest extends TransactionRequest {
  readonly kind: 'commit';
  readonly idempotency?: Idempotency | undefined;
}

/** The steps and commits of a batch are those of concurrent transactions. */
export type BatchedRequest = WriteRequest | StepRequest | CommitRequest;

export type WriterRequest = BatchedRequest | BeginRequest;

/** After a refusal, or if `rolledBack` is set, the transaction is lost. */
export type StepReply = RanStep | TriedStep | StaleRequest | WriteRefusal;

/** About the memory that a request takes in the queue, and its size in a batch. */
export const bytesOf = (request: WriterRequest): number => {
  if (request.kind === 'write') return request.command.length;
  if (request.kind === 'begin') return request.waitingStep?.command.length ?? 0;
  const { replayedBytes } = request.transaction;
  return replayedBytes + (request.kind === 'step' ? request.step.command.length : 0);
};

/** Requests to execute as the entries from `firstIndex` on. Steps come first. */
export interface SequencedBatch<Request = BatchedRequest> {
  readonly term: number;
  readonly firstIndex: number;
  /**
   * Before it begins request `n`, the writer records `firstTicket + n` in its marker file. That
   * identifies the request if the writer hangs or dies. Tickets are never used twice, so that the
   * mark of an earlier batch blames no request of this one.
   */
  readonly firstTicket: number;
  readonly requests: readonly Request[];
}

/** The result of one request of a batch. Only an `entry` has changed something. */
export type SequencedResult = { readonly wallMs: number } & (
  | {
      readonly kind: 'entry';
      readonly data: Uint8Array;
      /**
       * Undefined for work done at commit (VACUUM, a load), whose outcome arrives with `applied`.
       */
      readonly outcome: Outcome | undefined;
    }
  | { readonly kind: 'unlogged'; readonly reply: WriteReply }
  | { readonly kind: 'step'; readonly reply: StepReply }
);

export type BatchDone = (results: readonly SequencedResult[]) => void;

/**
 * The writer, across process restarts. Calls run in order. Callbacks are asynchronous, and are not
 * called if the process dies first.
 */
export interface SequencedWriter {
  /** Applies the log up to `index`, in this process or the next. Reports `applied`. */
  applyThrough(index: LogIndex): void;
  /** Executes at least the first request. The transaction stays open if there is an entry. */
  execute(batch: SequencedBatch, done: BatchDone): void;
  /** Opens a held transaction. */
  begin(request: BeginRequest, done: () => void): void;
  /** Executes statements in the held transaction. */
  run(request: StepRequest, done: (reply: StepReply) => void): void;
  /** Turns the held transaction into an executed batch of one request. */
  finish(batch: SequencedBatch<CommitRequest>, done: BatchDone): void;
  /**
   * Commits the open transaction, which holds exactly these entries. Reports `applied`. Returns
   * false if the call is postponed, so that a later one would overtake it.
   */
  commit(entries: readonly Entry[]): boolean;
  /** Harmless if no transaction is open. */
  rollback(): void;
  /** Kills the process. `writerReady` follows for the next one. */
  kill(request: WriterRequest, reason: WriteRefusal): void;
  /** The ticket is still valid after the process has died. */
  usage(): WriterUsage;
}
