// Raft messages and their validation. Each kind has a handler in handlers/.
import { unreachable } from '#base/invariant.ts';
import { membershipProblem } from './configuration.ts';
import { messageNumberMax } from './limits.ts';
import type { ConfigurationCodec, Membership } from './membership.ts';
import type { Entry, LogIndex, NodeId, Term } from './types.ts';

interface Envelope {
  readonly from: NodeId;
  readonly to: NodeId;
  /** The sender's term. In a PreVote request, the term it would campaign in. */
  readonly term: Term;
}

/** AppendEntries (dissertation 3.5): entries that follow (prevIndex, prevTerm). */
export interface Append extends Envelope {
  readonly kind: 'append';
  readonly prevIndex: LogIndex;
  readonly prevTerm: Term;
  readonly entries: readonly Entry[];
  readonly commitIndex: LogIndex;
}

/**
 * If accepted, the log durably matches the leader's through `matchIndex`. If rejected, it has no
 * matching entry at `rejectedIndex`, and `hintIndex` and `hintTerm` give the last entry that may
 * match. A hint beyond `lastIndex` signals that the sender lost acknowledged entries (see
 * handlers/heartbeat.ts).
 */
export type AppendReply = Envelope & { readonly kind: 'append-reply' } & (
    | { readonly accepted: true; readonly matchIndex: LogIndex }
    | {
        readonly accepted: false;
        readonly rejectedIndex: LogIndex;
        readonly hintIndex: LogIndex;
        readonly hintTerm: Term;
        readonly lastIndex: LogIndex;
      }
  );

/** RequestVote (dissertation 3.4, 9.6 for `preVote`, 3.10 for `transfer`). */
export interface VoteRequest extends Envelope {
  readonly kind: 'vote-request';
  readonly preVote: boolean;
  /** The leader requested this election, so voters skip the check for a live leader. */
  readonly transfer: boolean;
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
}

/** The response to a vote request or a pre-vote request. */
export interface VoteReply extends Envelope {
  readonly kind: 'vote-reply';
  readonly preVote: boolean;
  readonly granted: boolean;
}

/** Asserts leadership. `readContext` is a read-index round (6.4), or 0 for none. */
export interface Heartbeat extends Envelope {
  readonly kind: 'heartbeat';
  readonly commitIndex: LogIndex;
  readonly readContext: number;
  /** The leader's uncapped commit index. Used only by drivers. */
  readonly leaderCommitIndex?: LogIndex;
  /** How far a wrong clock of the receiver is from the voters' median. Used only by drivers. */
  readonly clockSkewMs?: number;
  /** When it was sent, by the leader's monotonic clock. The core only echoes it. */
  readonly sentMs?: number;
}

/** What a follower tells its leader about itself. Used only by drivers. */
export interface NodeReport {
  /** See cluster/leadership/ranks.ts. */
  readonly rank: number;
  /** Its clock, in milliseconds since 1970. */
  readonly wallMs: number;
  /** It cannot append to its log. */
  readonly isFull: boolean;
  /** For how long its database has been applying the next entries. */
  readonly applyingMs: number;
  /** The names of its faults. */
  readonly faults: readonly string[];
  /** Bit N is set if it is connected to voter N. */
  readonly reachedVoters: number;
}

/** Echoes a heartbeat's `readContext`. `note` is driver data, opaque to the core. */
export interface HeartbeatReply extends Envelope {
  readonly kind: 'heartbeat-reply';
  readonly readContext: number;
  readonly note?: Uint8Array;
  /** How much of the leader's next message has arrived, if only a part. Used only by drivers. */
  readonly partialBytes?: number;
  readonly report?: NodeReport;
  /** That of the heartbeat. */
  readonly sentMs?: number;
  /** The sender's election timeout. Used only by drivers. */
  readonly electionMs?: number;
}

/**
 * InstallSnapshot (dissertation 5) for a snapshot that ends at `index`. The file is transferred
 * separately, and the receiver's driver delivers this message once it is on disk.
 */
export interface Snapshot extends Envelope {
  readonly kind: 'snapshot';
  readonly index: LogIndex;
  readonly indexTerm: Term;
  readonly membership: Membership;
}

/** Leadership transfer (3.10): the receiver campaigns at once. */
export interface TimeoutNow extends Envelope {
  readonly kind: 'timeout-now';
}

/** Any message of the protocol. */
export type Message =
  | Append
  | AppendReply
  | VoteRequest
  | VoteReply
  | Heartbeat
  | HeartbeatReply
  | Snapshot
  | TimeoutNow;

/**
 * Returns why a message is malformed, or undefined. Authenticated peers can still be faulty, and
 * network input must never break an invariant.
 */
export const messageProblem = (
  message: Message,
  self: NodeId,
  codec: ConfigurationCodec,
): string | undefined => {
  if (message.to !== self) return 'it is for another node';
  if (message.from === self) return 'it is from this node';
  if (termsAndIndexesOf(message).some((value) => value > messageNumberMax))
    return 'a number is too large';
  switch (message.kind) {
    case 'append':
      return appendProblem(message, codec);
    case 'vote-request':
      return message.lastTerm >= message.term
        ? 'the last log term is not below the requested term'
        : undefined;
    case 'snapshot':
      if (message.indexTerm > message.term) return 'the snapshot has a later term than its sender';
      return membershipProblem(message.membership);
    case 'append-reply':
    case 'vote-reply':
    case 'heartbeat':
    case 'heartbeat-reply':
    case 'timeout-now':
      return undefined;
    default:
      return unreachable(message);
  }
};

const termsAndIndexesOf = (message: Message): readonly number[] => {
  switch (message.kind) {
    case 'append':
      return [message.term, message.prevIndex + message.entries.length, message.commitIndex];
    case 'append-reply':
      return message.accepted
        ? [message.term, message.matchIndex]
        : [message.term, message.rejectedIndex, message.hintIndex, message.hintTerm];
    case 'vote-request':
      return [message.term, message.lastIndex];
    case 'heartbeat':
      return [message.term, message.commitIndex];
    case 'snapshot':
      return [message.term, message.index];
    case 'vote-reply':
    case 'heartbeat-reply':
    case 'timeout-now':
      return [message.term];
    default:
      return unreachable(message);
  }
};

const appendProblem = (message: Append, codec: ConfigurationCodec): string | undefined => {
  if (message.prevTerm > message.term) return 'the previous entry has a later term than its sender';
  if ((message.prevIndex === 0) !== (message.prevTerm === 0)) {
    return 'prevTerm must be 0 exactly when prevIndex is 0';
  }
  let index: number = message.prevIndex;
  let term: number = message.prevTerm;
  for (const entry of message.entries) {
    index += 1;
    if (entry.index !== index) return 'the entries have a gap';
    if (entry.term < term || entry.term === 0) return 'the terms of the entries decrease';
    if (entry.kind === 'configuration') {
      const problem = configurationProblem(entry, codec);
      if (problem !== undefined) return problem;
    }
    term = entry.term;
  }
  return term > message.term ? 'an entry has a later term than its sender' : undefined;
};

/** An invalid configuration must be rejected now. Once in the log, it would crash the node. */
const configurationProblem = (entry: Entry, codec: ConfigurationCodec): string | undefined => {
  try {
    return membershipProblem(codec.decode(entry.data).membership);
  } catch {
    return 'a configuration entry cannot be read';
  }
};
