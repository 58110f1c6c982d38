// What a leader knows about one follower. `match` is a fact: the follower has acknowledged the log
// up to there. It decides what is committed, and never decreases. `next` is a guess, which runs
// ahead as entries are sent and falls back when they are rejected. It is always above `match`.
//
//   snapshot <-> probe <-> replicate
//
// - probe: the leader does not know where the logs agree. It sends one append at a time, because
//   all that followed a wrong guess would be rejected too.
// - replicate: the logs agree, so appends are sent without waiting, up to the limits in flight.
// - snapshot: the next entry is compacted, so no entries are sent until the driver has reported.
import { invariant } from '#base/invariant.ts';
import { indexAfter, indexZero, type LogIndex, maxIndex, minIndex, type NodeId } from './types.ts';

/** Limits of the in-flight window. */
export interface InFlightLimits {
  readonly inFlightMessagesMax: number;
  readonly inFlightBytesMax: number;
}

/** An unacknowledged append. */
interface InFlight {
  readonly lastIndex: LogIndex;
  readonly bytes: number;
}

/** One follower's progress. */
export interface Progress {
  state: 'probe' | 'replicate' | 'snapshot';
  /** The follower's log is known to match, durably, up to here (dissertation 3.5). */
  match: LogIndex;
  /** The next entry to send. Always greater than `match`. */
  next: LogIndex;
  /** A probe is in flight. No more entries are sent until the follower has responded to one. */
  probeSent: boolean;
  /** The last entry of the probe in flight, or `next - 1` if the probe is empty. */
  probeEnd: LogIndex;
  /** In state `snapshot`, the index of the requested snapshot. */
  pendingSnapshot: LogIndex;
  inFlight: InFlight[];
  /**
   * Congestion window, in messages: 1 after a rejection, plus 1 per acknowledgement. On a network
   * that reorders, resending a full window after each rejection would cause endless rejections.
   */
  window: number;
  inFlightBytes: number;
  /** Has responded since the last CheckQuorum (6.2). */
  recentlyActive: boolean;
  /** The last commit index sent to the follower. */
  commitSent: LogIndex;
  /** Send an empty append to detect lost messages, even if flow control allows no entries. */
  emptyAppendDue: boolean;
  /** `match` at the last heartbeat exchange: no advance since then means that appends were lost. */
  matchAtHeartbeat: LogIndex;
  /** The latest read-index round that the follower confirmed (6.4). */
  readRound: number;
  /** The follower lost acknowledged entries, and has not shown that it has them again. */
  hasLostLog: boolean;
}

/** Creates a follower's initial progress. */
const createProgress = (next: LogIndex, recentlyActive: boolean): Progress => ({
  state: 'probe',
  match: indexZero,
  next,
  probeSent: false,
  probeEnd: indexZero,
  pendingSnapshot: indexZero,
  inFlight: [],
  window: Number.POSITIVE_INFINITY,
  inFlightBytes: 0,
  recentlyActive,
  commitSent: indexZero,
  emptyAppendDue: false,
  matchAtHeartbeat: indexZero,
  readRound: 0,
  hasLostLog: false,
});

/**
 * Adds progress for new members and removes it for former ones.
 *
 * @param isActive whether new members count as active until the next CheckQuorum
 */
export const reconcileProgress = (
  progress: Map<NodeId, Progress>,
  members: readonly NodeId[],
  next: LogIndex,
  isActive: boolean,
): void => {
  for (const node of progress.keys()) if (!members.includes(node)) progress.delete(node);
  for (const node of members)
    if (!progress.has(node)) progress.set(node, createProgress(next, isActive));
};

const clearInFlight = (progress: Progress): void => {
  progress.inFlight = [];
  progress.inFlightBytes = 0;
  progress.emptyAppendDue = false;
};

/** Whatever was in flight may be lost, so probing starts after the last entry known to match. */
export const becomeProbe = (progress: Progress): void => {
  const afterSnapshot = progress.state === 'snapshot' ? progress.pendingSnapshot : indexZero;
  progress.next = indexAfter(maxIndex(progress.match, afterSnapshot));
  progress.state = 'probe';
  progress.probeSent = false;
  progress.probeEnd = indexAfter(progress.next, -1);
  progress.pendingSnapshot = indexZero;
  clearInFlight(progress);
};

/** Enters the replicate state, starting after `match`. */
export const becomeReplicate = (progress: Progress): void => {
  progress.state = 'replicate';
  progress.next = indexAfter(progress.match);
  progress.probeSent = false;
  progress.pendingSnapshot = indexZero;
  clearInFlight(progress);
};

/** Enters the snapshot state, for a snapshot that ends at `index`. */
export const becomeSnapshot = (progress: Progress, index: LogIndex): void => {
  invariant(index >= progress.match, 'the snapshot index is at least the match index');
  progress.state = 'snapshot';
  progress.pendingSnapshot = index;
  progress.probeSent = false;
  clearInFlight(progress);
};

/** Whether flow control prevents sending to the follower. */
export const isPaused = (progress: Progress, limits: InFlightLimits): boolean => {
  if (progress.state === 'snapshot') return true;
  if (progress.state === 'probe') return progress.probeSent;
  return (
    progress.inFlight.length >= Math.min(progress.window, limits.inFlightMessagesMax) ||
    progress.inFlightBytes >= limits.inFlightBytesMax
  );
};

/** Records that entries up to `lastIndex` were sent. */
export const recordEntriesSent = (progress: Progress, lastIndex: LogIndex, bytes: number): void => {
  invariant(
    progress.state !== 'snapshot',
    'a follower that waits for a snapshot is sent no entries',
  );
  invariant(lastIndex >= progress.next, 'entries in flight ascend');
  if (progress.state === 'probe') return;
  progress.next = indexAfter(lastIndex);
  progress.inFlight.push({ lastIndex, bytes });
  progress.inFlightBytes += bytes;
};

/** Records a probe with entries up to `end`, and pauses until its response. */
export const recordProbeSent = (progress: Progress, end: LogIndex): void => {
  invariant(progress.state === 'probe', 'a probe is sent in state probe');
  progress.probeSent = true;
  progress.probeEnd = end;
};

/** Records an acknowledgement of entries up to `index`. Returns whether `match` advanced. */
export const acknowledge = (progress: Progress, index: LogIndex): boolean => {
  const matchAdvanced = index > progress.match;
  if (matchAdvanced) {
    progress.match = index;
    progress.window += 1;
  }
  if (progress.next <= index) progress.next = indexAfter(index);
  const acknowledgedCount = progress.inFlight.findIndex((sent) => sent.lastIndex > index);
  const acknowledgedAppends = progress.inFlight.splice(
    0,
    acknowledgedCount < 0 ? progress.inFlight.length : acknowledgedCount,
  );
  for (const sent of acknowledgedAppends) progress.inFlightBytes -= sent.bytes;
  invariant(progress.inFlightBytes >= 0, 'the bytes in flight are never negative');
  invariant(progress.next > progress.match, 'the next index exceeds the match index');
  return matchAdvanced;
};

/**
 * Backs off after the follower rejected the entry at `rejected`. `matchHint` is the last index that
 * may match. Returns false for a stale rejection (3.5).
 */
export const backOff = (progress: Progress, rejected: LogIndex, matchHint: LogIndex): boolean => {
  if (progress.state === 'snapshot') return false;
  // The follower has acknowledged this entry, so either the rejection is stale or its disk was
  // rolled back. In that case, an immediate retry would get the same rejection, and the two nodes
  // would exchange them as fast as the network allows.
  if (rejected <= progress.match) return false;
  if (progress.state === 'replicate') {
    becomeProbe(progress);
    progress.window = 1;
    return true;
  }
  if (progress.next !== rejected + 1) return false;
  // Retry after the hint. Go back at least one entry, but stay above `match`.
  progress.next = maxIndex(minIndex(indexAfter(matchHint), rejected), indexAfter(progress.match));
  progress.probeSent = false;
  progress.probeEnd = indexAfter(progress.next, -1);
  return true;
};
