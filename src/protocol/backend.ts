// Replies of the node that both the API server and lower layers use. The interface that returns
// them is `Backend` in service/backend.ts.
import type { DoubleQuotedStrings } from './authorization.ts';
import type { ObjectionKind } from './load-objections.ts';
import type { WriteRefusal } from './write-request.ts';

/** The reason why an operation failed. It becomes a coded error. */
export type BackendRefusal = WriteRefusal;

/** The part of an AbortSignal that cancels one job. Creating a real one is slow. */
export interface JobSignal {
  readonly aborted: boolean;
}

/** What every job of a reader has. */
export interface ReaderJob {
  readonly user: string;
  /** `Principal.rights`. Without them, the user shares a reader with no other. */
  readonly rights?: string | undefined;
  readonly requestId: string;
  readonly deadlineMs: number;
  /** The job runs in this snapshot, and so only on the reader that holds it. */
  readonly snapshot?: string | undefined;
}

/** The index that must be applied before a read may run. */
export type ReadIndexReply = { readonly kind: 'index'; readonly index: number } | BackendRefusal;

/** One node as `/nodes` shows it. */
export interface ClusterNode {
  readonly name: string;
  readonly apiUrl: string;
  readonly peerAddress: string;
  readonly version: string;
  readonly voter: boolean;
  readonly reachable: boolean;
  readonly leader: boolean;
  /** The last entry in its database. Absent if it is unreachable. */
  readonly appliedIndex?: number;
  /** For how long it has been applying the next entries. Absent if it is unreachable. */
  readonly applyingMs?: number;
  /** Seconds the probe took. */
  readonly seconds: number;
  readonly error: string;
}

/** The result of an administrative operation. A transfer without a wait is `done` once started. */
export type DoneReply = { readonly kind: 'done' } | BackendRefusal;

/** A checked database file, ready to be replicated. */
export interface LoadableFile {
  /** The applied index of the database that it extends; 0 if it replaces the database. */
  readonly baseIndex: number;
  readonly bytes: number;
  /** SHA-256. */
  readonly digest: Uint8Array;
  /** Reads a chunk. @throws CodedError `storage_failed` */
  read(position: number, bytes: number): Promise<Uint8Array>;
}

/**
 * The values of `?plan`, which limit how SQL text is added to the database. With any of them, even
 * short text is all or nothing.
 *
 * - `write`: never on a copy.
 * - `step`: the same, for a part of a script.
 * - `copy`: always on a copy.
 * - `check`: not at all. It only gets the objections that a write would get.
 */
export const loadPlans = ['write', 'step', 'copy', 'check'] as const;

export interface PlanOptions {
  /** SQL text starts from an empty database. */
  readonly replace: boolean;
  readonly plan?: (typeof loadPlans)[number] | undefined;
  /** The objections in spite of which the load goes on. */
  readonly allow?: readonly ObjectionKind[] | undefined;
  /** The parameters of a write for which the API server has memory. */
  readonly valuesMax: number;
  /** For SQL text that runs on a copy. By default, as dumps need them. */
  readonly doubleQuotedStrings?: DoubleQuotedStrings | undefined;
}

/** SQL text as the statements of one atomic write. The last of them only checks foreign keys. */
export interface WritePlan {
  readonly kind: 'write';
  /** Consecutive statements, each part from `encodeStatements`. */
  readonly parts: readonly Uint8Array[];
  /** Where each of the others begins in the text, counted from 1. */
  readonly lines: readonly number[];
  /** The position of the last statement that changes rows. */
  readonly lastChange: number;
}

/**
 * One load, in a process of its own. Methods throw CodedError, and change nothing in the cluster.
 */
export interface LoadJob {
  /**
   * Stores the input, which may be gzipped, and says how to load it: as the one text of a
   * `request`, as a `write`, or as a file that will `replace` the database or `extend` a copy of
   * it. A `write` that is refused can still extend a copy.
   */
  receive(
    chunks: AsyncIterable<Buffer>,
    options: PlanOptions,
  ): Promise<
    | { readonly kind: 'request'; readonly text: string }
    | WritePlan
    | { readonly kind: 'replace' | 'extend' }
  >;
  /**
   * Builds and validates that file. `result` is the content of the response's `results`, and
   * `warning` is one line or empty.
   */
  build(): Promise<LoadableFile & { readonly result: string; readonly warning: string }>;
  /** Ends the job; may be called twice. Resolves when its files are gone and another can start. */
  release(): Promise<void>;
}

/** The JSON body of `/consistency`. */
export type ReportReply = { readonly kind: 'report'; readonly report: string } | BackendRefusal;
