// What the API server needs from the rest of the node; server/api implements it.

import type { BackupRequest } from '#backup/backup-main.ts';
import type { ClusterOverview } from '#base/json/cluster-overview.ts';
import type { Message } from '#base/json/message-shape.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import type { StatementTotals } from '#base/telemetry/statement-statistics.ts';
import type { AuthorizeReply, AuthorizeRequest, SeenSchema } from '#protocol/authorization.ts';
import type {
  BackendRefusal,
  ClusterNode,
  DoneReply,
  JobSignal,
  LoadJob,
  ReaderJob,
  ReadIndexReply,
  ReportReply,
} from '#protocol/backend.ts';
import type { ChangesPage, ChangesRange } from '#protocol/changes.ts';
import type { ForwardReply, ForwardRequest, Holder } from '#protocol/forward.ts';
import type { MemberRecord } from '#protocol/member.ts';
import type { StatementCost } from '#protocol/statement-cost.ts';
import type { WriteReply } from '#protocol/write-request.ts';
import type { TransactionReply } from '#replication/transactions/replies.ts';
import type { TransactionStep } from '#replication/transactions/step-schema.ts';
import type { SubmittedWrite } from '#replication/write-path.ts';
import type { AuditEvent } from '#security/audit/audit-event.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import type { UsersReply } from '#security/auth/auth-file-watcher.ts';
import type { runningQuerySchema } from './query-schema.ts';

/** The API server's interface to its node. An expected failure is a `BackendRefusal`. */
export interface Backend {
  readonly view: NodeView;
  /** This API server. */
  readonly holder: Holder;
  /** Milliseconds since `view` was published. Add it to the ages in the view. */
  viewAgeMs(): number;
  /** Why this API server cannot start readers, if so. */
  readerFailure?(): string | undefined;
  /** `raft.electionMs`. */
  readonly electionMs: number;
  propose(proposal: BackendProposal): Promise<WriteReply>;
  /** A step of an interactive transaction, at the leader. */
  transact(step: TransactionStep): Promise<TransactionReply>;
  /** `linearizable`: a quorum confirmed the leader. `strong`: a barrier entry was committed. */
  readIndex(kind: 'linearizable' | 'strong', deadlineMs: number): Promise<ReadIndexReply>;
  /** Waits until this node has applied `index`. Yields false on timeout. */
  whenApplied(index: number, deadlineMs: number): Promise<boolean>;
  /** `signal` cancels the job, here and in `read`, and kills a reader that runs it. */
  authorize(
    request: ReaderJob & AuthorizeRequest,
    signal: JobSignal,
  ): Promise<AuthorizeReply | BackendRefusal>;
  /** Returns the first chunk. If that names a new snapshot, the caller must close it. */
  read(request: BackendRead, signal: JobSignal): Promise<BackendRows | BackendRefusal>;
  /** Returns the next chunk of the last read in a snapshot. */
  readMore(
    request: ReaderJob & { readonly snapshot: string },
    signal: JobSignal,
  ): Promise<BackendRows | BackendRefusal>;
  /** May be repeated. */
  closeSnapshot(snapshot: string): void;
  /** Reads captured changes. Fails with `changes_off` if capture is disabled. */
  changes(request: ReaderJob & ChangesRange): Promise<ChangesPage | BackendRefusal>;
  /** The history of those changes; see cluster/cdc/history.ts. @throws CodedError `not_ready` */
  changesHistory(): Promise<string>;
  /**
   * Sends a request to the holder of its `transactionId` if there is one, or to the leader. Fails
   * with `killed`, and sends nothing, if it `isCancelled` once it is encoded.
   */
  forward(request: ForwardRequest, isCancelled?: () => boolean): Promise<ForwardedReply>;
  /** Probes every member; `replicas` includes learners. */
  nodes(replicas: boolean, timeoutMs: number): Promise<readonly ClusterNode[]>;
  /**
   * Reports how the replicas compare. With `check`, first waits up to `waitMs` for a content check.
   */
  consistency(check: boolean, waitMs: number): Promise<ReportReply>;
  /**
   * Transfers leadership to `to`, or to any voter if it is empty. Waits up to `waitMs` for the new
   * leader.
   */
  stepDown(to: string, waitMs: number): Promise<DoneReply>;
  /** Removes a member permanently. To remove the leader, this node takes over first. */
  removeMember(name: string): Promise<DoneReply>;
  /** Deletes replaced database files and checkpoints the WAL. */
  reap(): Promise<ReapReply>;
  /** The entries of the auth file that is in force, including their hashes. */
  users(): Promise<readonly UserEntry[]>;
  /** The latest denials at this node, newest first. */
  denials(): Promise<readonly AuditEvent[]>;
  /** Reads the auth file again, for all API servers of this node. */
  reloadUsers(requestId: string): Promise<UsersReply>;
  /**
   * Starts a backup of this node's database.
   *
   * @throws CodedError `queue_full` if too many are running, `disk_full`, `storage_failed`,
   *   `bad_request`, `statement_too_expensive`
   */
  backup(request: BackendBackup, mayBeStale: boolean): Promise<ByteSource>;
  /**
   * Starts a load.
   *
   * @throws CodedError `queue_full` during another load, `disk_full`, `storage_failed`,
   *   `statement_too_expensive`
   */
  openLoad(): Promise<LoadJob>;
  /** The statement statistics of the cluster, and the members that they leave out. */
  statistics(): Promise<{
    readonly statements: readonly StatementTotals[];
    readonly unanswered: readonly string[];
  }>;
  /** Resets them, and returns the members that did not respond. */
  resetStatistics(): Promise<readonly string[]>;
  /** Makes applied entries durable and compacts the log to `trailing` entries (0: the default). */
  snapshot(trailing: number): Promise<SnapshotReply>;
  /** Lists the running requests of all API servers of this node. */
  queries(): Promise<readonly ListedQuery[]>;
  /** Kills a request in any API server of this node, or in its writer. */
  kill(id: string): Promise<DoneReply>;
  /** Asks all members for their alarms, backups, lag and running requests. */
  overview(): Promise<ClusterOverview>;
  /** Kills a request on any member. */
  killAnywhere(id: string): Promise<DoneReply>;
  /** Asks `node`, or else the leader, to cancel a forwarded request. There is no reply. */
  abandon(requestId: string, node: string | undefined): void;
  /** Readers killed because a read passed its deadline. */
  readonly readersKilled: number;
  /** The number of running readers. */
  readonly readers: number;
  /** The number of snapshots that they hold. */
  readonly snapshots: number;
  /** The metrics of the node and of all its API servers. */
  metrics(): Promise<NodeMetrics>;
  /** The node's part of `/status`, with its keys in output order. */
  status(): Promise<Record<string, unknown>>;
}

/** The node's state, pushed to the API server with every batch and every heartbeat. */
export interface NodeView {
  readonly name: string;
  readonly role: 'leader' | 'follower' | 'candidate';
  readonly voter: boolean;
  readonly term: number;
  readonly leader: LeaderView | undefined;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly schemaIndex: number;
  /** Time since the last contact with a leader; 0 on the leader. */
  readonly leaderContactMs: number;
  /** Everything that was committed this long ago has been applied here. */
  readonly dataAgeMs: number;
  /** The index that a new leader must apply before it serves weak reads; otherwise 0. */
  readonly inheritedIndex: number;
  /** For this long after the view was published, no other node can lead. 0 on a follower. */
  readonly leaseMs: number;
  /** The database is open and everything committed before the start is applied. */
  readonly ready: boolean;
  /** This replica differs from the others and must not be read. */
  readonly quarantined: boolean;
  /**
   * Counts replacements of the database. Schema indexes are comparable only within a generation.
   */
  readonly generation: number;
  /** See `historyOf`. Empty while the node has no log. */
  readonly history: string;
  /** Whether the cluster enforces foreign keys. `unasked`: it does, but only by default. */
  readonly foreignKeys: boolean | 'unasked';
}

/** The leader's name, URL and peer address. */
export type LeaderView = Pick<MemberRecord, 'name' | 'apiUrl' | 'peerAddress'>;

/** A write for the leader to execute and replicate. */
export interface BackendProposal extends SubmittedWrite {
  /** The write only frees space, so it is accepted on a nearly full disk. */
  readonly frees: boolean;
}

/** A running data request of an API server. */
export type RunningQuery = Message<typeof runningQuerySchema>;

/** An entry of `/queries`: a request, or the transaction that holds the writer. */
export type ListedQuery = Omit<ClusterOverview['queries'][number], 'node'>;

/** A read to run in one snapshot; statements are encoded as a Command. */
export interface BackendRead extends ReaderJob {
  /** The client accepts data of any age. */
  readonly mayBeStale: boolean;
  readonly command: Uint8Array;
  readonly render: number;
  readonly rowsMax: number;
  readonly bytesMax: number;
  /** Keep the new snapshot for later reads. */
  readonly beginsTransaction?: boolean;
}

/** The snapshot of a read-only transaction. */
export interface ReadSnapshot extends SeenSchema {
  readonly id: string;
}

/** A chunk of the elements of `results`, as JSON without the brackets. */
export interface BackendRows extends SeenSchema {
  readonly json: Buffer;
  /** There is another chunk. This one then ends after a row. */
  readonly hasMore: boolean;
  /** Set while a reader keeps the snapshot, for the next chunk or for a transaction. */
  readonly snapshot?: string;
  readonly microseconds: number;
  /** Of the whole read so far. */
  readonly costs?: readonly StatementCost[];
}

/** The leader's reply to a forwarded request. */
export type ForwardedReply = ({ readonly kind: 'reply' } & ForwardReply) | BackendRefusal;

/** A node's contribution to `/metrics`. */
export interface NodeMetrics {
  readonly proposalsInFlight: number;
  /** The names of the active alarms. */
  readonly alarms: readonly string[];
  /** Metrics of consensus, log, database, disk and processes. */
  readonly samples: readonly Sample[];
  /** Restarts after unexpected exits, by kind of process. */
  readonly restarts: { readonly writer: number; readonly api: number };
  /** The metrics of each running API server. */
  readonly apiServers: readonly (readonly Sample[])[];
}

/** The result of `Backend.reap`. */
export type ReapReply =
  | {
      readonly kind: 'reaped';
      /** Replaced databases that were deleted. */
      readonly generations: number;
      /** Non-empty WALs that were checkpointed. */
      readonly checkpoints: number;
    }
  | BackendRefusal;

/** The options of a backup. */
export type BackendBackup = Omit<BackupRequest, 'directory' | 'temporary'>;

/** A stream that is produced on demand. On failure `chunks` throws; it never just ends early. */
export interface ByteSource {
  /** The total size, if it is known in advance. */
  readonly bytes: number | undefined;
  readonly chunks: AsyncIterable<Uint8Array>;
  /** Cancels the stream. Harmless after it has ended. */
  release(): void;
}

/** `made` is false if nothing was applied since the last snapshot. */
export type SnapshotReply = { readonly kind: 'done'; readonly made: boolean } | BackendRefusal;

/**
 * Time since the last contact with a leader. It is 0 on the leader, unless the node has stalled for
 * an election timeout and may have been replaced.
 */
export const leaderSilentMs = (backend: Backend): number => {
  const { role, leaderContactMs } = backend.view;
  const silentMs = leaderContactMs + backend.viewAgeMs();
  return role === 'leader' && silentMs <= backend.electionMs ? 0 : silentMs;
};
