// The core's output and the driver's obligations.
import type { Message, Snapshot } from './message.ts';
import type { Entry, HardState, LogIndex, NodeId, Term } from './types.ts';

/** A protocol violation by `node`. The core has rejected it; the driver logs and counts it. */
export type Alarm =
  /** The node lost entries it had acknowledged, for example because its disk was replaced. */
  | {
      readonly kind: 'acknowledged-entries-lost';
      readonly node: NodeId;
      readonly acknowledged: LogIndex;
      readonly lastIndex: LogIndex;
    }
  /** The node sent entries that conflict with committed ones. */
  | {
      readonly kind: 'committed-entry-contradicted';
      readonly node: NodeId;
      readonly index: LogIndex;
    }
  /** The node claims leadership of a term that has another leader. */
  | { readonly kind: 'second-leader'; readonly node: NodeId; readonly term: Term }
  /** The node sent a malformed message. */
  | { readonly kind: 'malformed-message'; readonly node: NodeId; readonly reason: string };

// The driver must process each Ready as follows:
//
// - Persist `truncateFrom`, `entries` and `hardState`, in this order, in one append with one sync.
// - Send `messagesNow` immediately, in parallel with the write (dissertation 10.2.1).
// - Send `messagesAfterSync` once the write is durable, or immediately if there is nothing to
//   persist. The core withholds them while an earlier batch is pending.
// - Call `durable(sequence)` after the sync. Several Readys may be pending; report them in order.
// - Apply entries up to `commitIndex` in order, at any pace, and call `applied(index)`.
// - Read the entries requested in `loads` and pass them to `loaded`.

/** A node's current role. */
export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

/** Volatile state for observers. The object is reused until a field changes. */
export interface SoftState {
  readonly role: Role;
  readonly term: Term;
  readonly leader: NodeId | undefined;
}

/**
 * A read-index round that a quorum confirmed: reads at `index` or later are linearizable. A round
 * that can no longer succeed comes back with `refused` set.
 */
export interface ReadState {
  readonly context: number;
  /** 0 when refused. */
  readonly index: LogIndex;
  readonly refused: boolean;
}

/** A request to read entries from disk. */
export interface LoadRequest {
  readonly from: LogIndex;
  readonly bytesMax: number;
}

/**
 * A request to send a snapshot to a follower whose next entry is compacted. The driver may send a
 * newer snapshot if it updates `message` to match. It must always call `reportSnapshot`, because
 * replication to the follower is paused until then.
 */
export interface SnapshotRequest {
  readonly to: NodeId;
  readonly message: Snapshot;
}

/** One turn's work for the driver. Absent parts are empty or undefined. */
export interface Ready {
  /** Incremented for each Ready with state to persist. Pass it to `durable`. */
  readonly sequence: number;
  /** Remove this entry and all later ones before appending `entries`. */
  readonly truncateFrom: LogIndex | undefined;
  readonly entries: readonly Entry[];
  readonly hardState: HardState | undefined;
  /** An installed snapshot. Reset the log to it before persisting anything else. */
  readonly snapshot: { readonly index: LogIndex; readonly term: Term } | undefined;
  /** Whether there is state to persist, which requires a call to `durable`. */
  readonly mustSync: boolean;
  readonly messagesNow: readonly Message[];
  readonly messagesAfterSync: readonly Message[];
  /** Entries up to here are committed, locally durable and may be applied. Never decreases. */
  readonly commitIndex: LogIndex;
  readonly softState: SoftState;
  readonly readStates: readonly ReadState[];
  readonly loads: readonly LoadRequest[];
  readonly snapshotRequests: readonly SnapshotRequest[];
  /** Protocol violations that the core rejected, for logs and metrics. */
  readonly alarms: readonly Alarm[];
}

/** Why a proposal, membership change, read or transfer was refused. */
export type Refusal =
  | { readonly kind: 'not-leader'; readonly leader: NodeId | undefined }
  | { readonly kind: 'too-much-uncommitted' }
  | { readonly kind: 'transfer-in-progress' }
  | { readonly kind: 'configuration-in-progress' }
  | { readonly kind: 'no-entry-of-own-term-committed' }
  | { readonly kind: 'invalid'; readonly reason: string };

/** The result of a proposal. */
export type ProposeResult =
  | { readonly kind: 'accepted'; readonly index: LogIndex; readonly term: Term }
  | { readonly kind: 'refused'; readonly refusal: Refusal };
