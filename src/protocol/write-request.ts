// The requests that the sequencer accepts, and its replies.
import type { Applied, ErrorCode, ErrorDetails } from '#base/errors.ts';
import { unreachable } from '#base/invariant.ts';
import type { Refusal } from '#raft/ready.ts';
import type { Outcome } from './outcome.ts';

/** The writer's CPU time that a request may use, and where that number comes from. */
export interface TimeLimit {
  readonly ms: number;
  /** The setting or parameter to name in the error, such as `db.writeTimeoutMs`. */
  readonly name: string;
}

/** One of a client's attempts at a BEGIN. They share a key, and a later one has a higher number. */
export interface BeginAttempt {
  readonly key: string;
  readonly number: number;
}

/** What every request for the leader's writer has. */
export interface QueuedRequest {
  /** Empty for the node's own requests. */
  readonly user: string;
  readonly requestId: string;
  readonly limit: TimeLimit;
  /** It changes the schema or loads data, so its COMMIT may take long too. */
  readonly long?: boolean;
  /** How long it may wait in the queue, and how long for its commit once it is proposed. */
  readonly deadlineMs: number;
  /**
   * How long it may wait for the writer before its client gives up. Unlike `deadlineMs`, this is
   * never extended.
   */
  readonly startWithinMs?: number | undefined;
  /**
   * It is refused in any other term. Meanwhile another leader may have told its client that its
   * transaction was not committed.
   */
  readonly term?: number;
}

/** A command that becomes an entry. replication/writer-requests.ts has the other kinds. */
export interface WriteRequest extends QueuedRequest {
  readonly kind: 'write';
  /** Encoded, and opaque to the sequencer. */
  readonly command: Uint8Array;
  /** `renderBits` of the outcome. */
  readonly render: number;
}

/** Why a request has no outcome, and whether it took effect nevertheless. */
export interface WriteRefusal extends Pick<ErrorDetails, 'condition' | 'reason'> {
  readonly kind: 'refused';
  readonly code: ErrorCode;
  readonly message: string;
  readonly applied: Applied;
}

/** An outcome with the index of its entry (0 if it was not logged), or a refusal. */
export type WriteReply =
  { readonly kind: 'outcome'; readonly index: number; readonly outcome: Outcome } | WriteRefusal;

/** Receives a reply, exactly once. */
export type Respond = (reply: WriteReply) => void;

/** A refusal of a request that did not reach the log. */
export const refused = (code: ErrorCode, message: string): WriteRefusal => ({
  kind: 'refused',
  code,
  message,
  applied: 'no',
});

/** A refusal whose outcome is unknown. A peer may read its wording: see previous-release.ts. */
export const inDoubt = (
  code: ErrorCode,
  reason: string,
  subject: 'it is' | 'a write was' | 'the write was',
): WriteRefusal => ({
  ...refused(code, `${reason}; whether ${subject} applied is not known`),
  applied: 'unknown',
  reason,
});

export const notLeader = refused('not_leader', 'this node is not the leader');

/** Translates a refusal of the Raft core into an API error. */
export const backendRefusalOf = (refusal: Refusal): WriteRefusal => {
  switch (refusal.kind) {
    case 'not-leader':
      return notLeader;
    case 'too-much-uncommitted':
      return refused('queue_full', 'too many writes are waiting for a quorum; try again');
    case 'transfer-in-progress':
      return refused('no_leader', 'leadership is being transferred; try again');
    case 'configuration-in-progress':
      return refused('queue_full', 'a membership change is in progress; try again');
    case 'no-entry-of-own-term-committed':
      return refused('no_leader', 'the new leader is not ready yet; try again');
    case 'invalid':
      return refused('bad_request', refusal.reason);
    default:
      return unreachable(refusal);
  }
};

export const stepInProgress = refused(
  'queue_full',
  'another step of this transaction is running; send one at a time',
);
