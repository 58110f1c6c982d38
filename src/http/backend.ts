// What the API server needs from the rest of the node; server/api implements it. Calls on the
// request path take callbacks instead of promises, because their replies arrive in batches.

import type { UsersReply } from '#auth/auth-file-watcher.ts';
import type {
  AuthorizationOptions,
  AuthorizationResult,
  SeenSchema,
} from '#protocol/authorization.ts';
import type {
  BackendRefusal,
  ClusterNode,
  DoneReply,
  LoadJob,
  ProposeReply,
  ReadIndexReply,
  ReportReply,
} from '#protocol/backend.ts';
import type { ForwardKind, ForwardReply, ForwardRequest } from '#protocol/forward.ts';
import type { SubmittedWrite } from '#replication/write-path.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { TransactionReply, TransactionStep } from '#transactions/transactions.ts';

/** The node behind an API server. `done` is called exactly once, never before the call returned. */
export interface Backend {
  readonly view: NodeView;
  /** Milliseconds since the view was said: a node that says nothing makes all in it older. */
  viewAgeMs(): number;
  /** `raft.electionMs`. */
  readonly electionMs: number;
  propose(proposal: BackendProposal, done: (reply: ProposeReply) => void): void;
  /** A step of an interactive transaction, at the leader. */
  transact(step: TransactionStep, done: (reply: TransactionReply) => void): void;
  /** `linearizable`: a quorum confirmed the leader. `strong`: a barrier entry was committed. */
  readIndex(
    kind: 'linearizable' | 'strong',
    deadlineMs: number,
    done: (reply: ReadIndexReply) => void,
  ): void;
  /** Waits until this node's database holds `index`; false when the deadline passed first. */
  whenApplied(index: number, deadlineMs: number, done: (applied: boolean) => void): void;
  authorize(
    request: BackendAuthorize,
    done: (reply: BackendAuthorizations | BackendRefusal) => void,
  ): void;
  read(request: BackendRead, done: (reply: ReadReply) => void): void;
  /** Reads captured changes; refused with `changes_off` where none are. */
  changes(request: BackendChanges, done: (reply: ChangesReply) => void): void;
  forward(request: ForwardRequest, done: (reply: ForwardedReply) => void): void;
  /** Probes every member; `replicas` includes learners. */
  nodes(replicas: boolean, timeoutMs: number): Promise<readonly ClusterNode[]>;
  /**
   * Hands leadership over to a node, empty: to any. With `waitMs` over 0 it waits until another
   * node leads, at most so long.
   */
  /** How replicas compare; `check`: after a check of all content, waited for at most so long. */
  consistency(check: boolean, waitMs: number): Promise<ReportReply>;
  stepDown(to: string, waitMs: number): Promise<DoneReply>;
  /** Removes a member for good; this node takes over the leadership for it, if need be. */
  removeMember(name: string): Promise<DoneReply>;
  /** Removes databases that this node has no use for any more, and writes back its WAL. */
  reap(): Promise<ReapReply>;
  /** Reads the auth file again, for all API servers of this node. */
  reloadUsers(requestId: string): Promise<UsersReply>;
  /**
   * Makes a backup of what this node's database holds now.
   *
   * @throws CodedError `queue_full` while as many are made as may be, `disk_full`,
   *   `storage_failed`, `bad_request`
   */
  backup(request: BackendBackup, mayBeStale: boolean): Promise<ByteSource>;
  /**
   * Starts a load.
   *
   * @throws CodedError `queue_full` while another one is taken in, `disk_full`, `storage_failed`
   */
  openLoad(): Promise<LoadJob>;
  /** Makes what is applied here durable and trims the log; `trailing` 0: to the usual length. */
  snapshot(trailing: number): Promise<SnapshotReply>;
  /** What all API servers of this node have under way. */
  queries(): Promise<readonly RunningQuery[]>;
  /** Ends a request, whichever API server of this node has it. */
  kill(id: string): Promise<DoneReply>;
  /** Ends what runs in this API server's readers for a request; whether there was something. */
  cancel(requestId: string): boolean;
  /** Has the leader end a query that was forwarded to it; nobody hears whether it did. */
  abandon(requestId: string): void;
  /** Readers killed because a read passed its deadline. */
  readonly readersKilled: number;
  /** Readers that run now. */
  readonly readers: number;
  /** The numbers of the node and of all its API servers. */
  numbers(): Promise<NodeNumbers>;
  /** The node's own part of `/status`: an object, keys in order. */
  status(): Promise<Record<string, unknown>>;
}

/**
 * What this node knows of itself and the cluster right now; pushed with every batch and every 20
 * ms.
 */
export interface NodeView {
  readonly name: string;
  readonly role: 'leader' | 'follower' | 'candidate';
  readonly voter: boolean;
  readonly term: number;
  readonly leader: LeaderView | undefined;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly schemaIndex: number;
  /** Milliseconds since a leader was last heard, when this was said; 0 on one that runs. */
  readonly leaderContactMs: number;
  /** So many milliseconds before this was said, nothing was committed that is not applied here. */
  readonly dataAgeMs: number;
  /** What a leader that has just taken leadership applies before its weak reads; otherwise 0. */
  readonly inheritedIndex: number;
  /** The database is open and everything committed before the start is applied. */
  readonly ready: boolean;
  /** The data here is not that of the others: nobody reads it. */
  readonly quarantined: boolean;
  /** How often the database was replaced: then even a schema's index may mean another one. */
  readonly generation: number;
}

/** How the leader is reached. */
export interface LeaderView {
  readonly name: string;
  readonly apiUrl: string;
  /** host:port of its peer port. */
  readonly peerAddress: string;
}

/** What the guard said. */
export interface BackendAuthorizations extends SeenSchema {
  readonly kind: 'authorizations';
  readonly authorizations: readonly AuthorizationResult[];
}

/** A write for the leader to execute and replicate. */
export interface BackendProposal extends SubmittedWrite {
  /** It only frees space, so a nearly full disk takes it. */
  readonly frees: boolean;
}

/** A request for data that is under way at a node. */
export interface RunningQuery {
  /** Its request id, the same at every node that works for it. */
  readonly id: string;
  readonly user: string;
  /** The client's. */
  readonly address: string;
  readonly kind: ForwardKind;
  /**
   * `executing`: the writer runs it. `proposed`: it waits for the writer, or is in the log.
   * `forwarded`: the leader has it.
   */
  readonly state: 'waiting' | 'authorizing' | 'reading' | 'executing' | 'proposed' | 'forwarded';
  /** Its first text, cut, without the values in it. */
  readonly text: string;
  readonly statements: number;
  /** Since it began. */
  readonly ms: number;
}

/** Texts for the guard, in the order in which they would run. */
export interface BackendAuthorize extends AuthorizationOptions {
  readonly user: string;
  readonly requestId: string;
  readonly texts: readonly string[];
  readonly deadlineMs: number;
}

/** A read to run in one snapshot; statements are encoded as a Command. */
export interface BackendRead {
  readonly user: string;
  readonly requestId: string;
  /** Its client has asked for whatever is here, however old. */
  readonly mayBeStale: boolean;
  /** Those of `command`. */
  readonly texts: readonly string[];
  readonly command: Uint8Array;
  readonly render: number;
  readonly rowsMax: number;
  readonly bytesMax: number;
  readonly deadlineMs: number;
}

/** Rows as JSON: the elements of `results` without the brackets. */
export type ReadReply =
  | (SeenSchema & {
      readonly kind: 'rows';
      readonly json: Buffer;
      readonly error: string;
      readonly microseconds: number;
    })
  | BackendRefusal;

/** What the leader answered to a forwarded request, or why it did not. */
export type ForwardedReply = ({ readonly kind: 'reply' } & ForwardReply) | BackendRefusal;

/** What a node counts, for `/metrics`. */
export interface NodeNumbers {
  readonly proposalsInFlight: number;
  /** Names of what is wrong at the moment. */
  readonly alarms: readonly string[];
  /** What the node and its writer count besides: consensus, log, database, disk, processes. */
  readonly samples: readonly Sample[];
  /** Processes that ended unasked and were replaced, by kind. */
  readonly restarts: { readonly writer: number; readonly api: number };
  /** What each running API server counts. */
  readonly apiServers: readonly (readonly Sample[])[];
}

/** What tidying up a node's disk came to. */
export type ReapReply =
  | {
      readonly kind: 'reaped';
      /** Databases that had been replaced, and were still there. */
      readonly generations: number;
      /** WALs that held something that was not in the database file, and now is. */
      readonly checkpoints: number;
    }
  | BackendRefusal;

/** Which backup. */
export interface BackendBackup {
  /** A database file or SQL text. */
  readonly format: 'file' | 'sql';
  /** Of a file: without free pages. */
  readonly vacuum: boolean;
  /** Of SQL: only these tables; none: all. */
  readonly tables: readonly string[];
  /** As a gzip file. */
  readonly compress: boolean;
}

/** Bytes, made as they are taken. What goes wrong on the way is an error, never an end. */
export interface ByteSource {
  /** Undefined: not known before the end. */
  readonly bytes: number | undefined;
  readonly chunks: AsyncIterable<Uint8Array>;
  /** Nobody wants them (any longer); harmless when they were taken to the end. */
  release(): void;
}

/** Whether there was something new to make durable. */
export type SnapshotReply = { readonly kind: 'done'; readonly made: boolean } | BackendRefusal;

/**
 * In milliseconds. It is 0 on the leader, unless the node has stalled for an election timeout and
 * may have been replaced.
 */
export const leaderSilentMs = (backend: Backend): number => {
  const { role, leaderContactMs } = backend.view;
  const silentMs = leaderContactMs + backend.viewAgeMs();
  return role === 'leader' && silentMs <= backend.electionMs ? 0 : silentMs;
};

/** Which captured changes to read. */
export interface BackendChanges {
  readonly user: string;
  readonly requestId: string;
  /** Only those of entries behind this one. */
  readonly after: number;
  /** No further entry is begun when the ones before have so many bytes. */
  readonly bytesMax: number;
  readonly deadlineMs: number;
}

/** Events of one entry; `head` and `images` are members of JSON objects. */
export interface EntryChanges {
  readonly index: number;
  /** Log time, milliseconds since 1970. */
  readonly timeMs: number;
  /** `table` is empty for a gap. */
  readonly events: readonly {
    readonly table: string;
    readonly head: string;
    readonly images: string;
  }[];
}

/** Changes, or why there are none. */
export type ChangesReply =
  | {
      readonly kind: 'changes';
      readonly entries: readonly EntryChanges[];
      /** The next look begins behind this entry. */
      readonly through: number;
      readonly storedIndex: number;
      /** Changes up to this entry are gone. */
      readonly droppedIndex: number;
    }
  | BackendRefusal;
