// A leader's appends and heartbeats (dissertation 3.5, 10.2.1). Handlers only update a follower's
// progress. What to send follows from that once a turn, when the driver takes a Ready, so all
// proposals of the turn share one message per follower.
//
// No timer repeats an append. If a follower responds to heartbeats while its match index stands
// still, it is sent an empty append, which it rejects if earlier ones were lost. Entries are thus
// sent again only when they are known to be missing, however slow the link is.
import { invariant } from '#base/invariant.ts';
import { updateFollowers } from './append.ts';
import { getOrRequestEntries } from './entry-loads.ts';
import {
  becomeProbe,
  becomeSnapshot,
  isPaused,
  type Progress,
  recordEntriesSent,
  recordProbeSent,
} from './follower-progress.ts';
import { announcementBurst, announcementTicks } from './limits.ts';
import { entryBytes } from './log-view.ts';
import { type LeaderState, membershipOf, type RaftState, send } from './raft-state.ts';
import { currentReadContext } from './read-index.ts';
import { type Entry, indexAfter, type LogIndex, maxIndex, minIndex, type NodeId } from './types.ts';

/** Sends pending entries to each follower, subject to flow control. */
export const replicate = (state: RaftState, role: LeaderState): void => {
  maybeAnnounceCommit(state, role);
  for (const [node, progress] of role.progress) replicateTo(state, role, node, progress);
  if (!role.followersNeedUpdate) return;
  // Removed members have now been sent the commit of their removal, if flow control allowed.
  role.followersNeedUpdate = false;
  updateFollowers(state, role);
};

/**
 * Under a stream of writes most commits get no message of their own, because each would wake every
 * follower. A configuration is announced at once, because a removed member is sent nothing later.
 */
const maybeAnnounceCommit = (state: RaftState, role: LeaderState): void => {
  if (role.dueCommitIndex === state.commitIndex) return;
  if (role.announcementsLeft > 0) role.announcementsLeft -= 1;
  else if (role.dueCommitIndex >= state.history.latest.index) return;
  announceCommit(state, role);
};

const announceCommit = (state: RaftState, role: LeaderState): void => {
  role.announcedIndex = state.commitIndex;
  role.dueCommitIndex = state.commitIndex;
};

/**
 * Lets the next entries carry the commit index. That happens only once a tick, so that followers
 * apply many entries in one transaction.
 */
export const tickAnnouncements = (state: RaftState, role: LeaderState): void => {
  role.announcedIndex = state.commitIndex;
  if (role.announcementsLeft === announcementBurst) return;
  role.announcementElapsedTicks = (role.announcementElapsedTicks + 1) % announcementTicks;
  if (role.announcementElapsedTicks === 0) role.announcementsLeft += 1;
};

const replicateTo = (
  state: RaftState,
  role: LeaderState,
  node: NodeId,
  progress: Progress,
): void => {
  // In-flight entries may be lost and later ones are compacted, so restart from `match`.
  if (progress.emptyAppendDue && isCompacted(state, progress)) becomeProbe(progress);
  if (progress.emptyAppendDue && progress.probeSent) {
    // Heartbeats overtake appends, so on a slow link the first probe is still on its way. Repeating
    // its entries with every heartbeat would fill the link with copies.
    sendProbe(state, role, node, progress, []);
    return;
  }
  while (!isPaused(progress, state.options)) {
    if (isCompacted(state, progress)) {
      requestSnapshot(state, node, progress);
      return;
    }
    const entries = entriesFor(state, role, progress.next);
    if (progress.state === 'probe') {
      sendProbe(state, role, node, progress, entries);
      return;
    }
    if (entries.length === 0) break;
    sendAppend(state, role, node, progress, entries);
  }
  const hasUnsentCommit = progress.commitSent < role.dueCommitIndex;
  const maySendCommit = progress.state === 'replicate' && !isPaused(progress, state.options);
  if (progress.emptyAppendDue || (hasUnsentCommit && maySendCommit))
    sendAppend(state, role, node, progress, []);
};

/** Whether the term of the entry before `next` was lost to compaction. */
const isCompacted = (state: RaftState, progress: Progress): boolean =>
  indexAfter(progress.next, -1) < state.log.compactedIndex;

/** The entries for the follower's next append. Empty if none are in memory. */
const entriesFor = (state: RaftState, role: LeaderState, next: LogIndex): readonly Entry[] => {
  const { lastIndex } = state.log;
  if (next > lastIndex) return [];
  const { appendBytesMax } = state.options;
  return (
    state.log.slice(next, lastIndex, appendBytesMax) ??
    getOrRequestEntries(role.loads, next, appendBytesMax) ??
    []
  );
};

const sendProbe = (
  state: RaftState,
  role: LeaderState,
  node: NodeId,
  progress: Progress,
  entries: readonly Entry[],
): void => {
  sendAppend(state, role, node, progress, entries);
  recordProbeSent(progress, indexAfter(progress.next, entries.length - 1));
};

const sendAppend = (
  state: RaftState,
  role: LeaderState,
  node: NodeId,
  progress: Progress,
  entries: readonly Entry[],
): void => {
  const prevIndex = indexAfter(progress.next, -1);
  const prevTerm = state.log.termAt(prevIndex);
  invariant(prevTerm !== undefined, 'the term before the entries that are sent is known');
  const last = entries.at(-1);
  if (last !== undefined) {
    let bytes = 0;
    for (const entry of entries) bytes += entryBytes(entry);
    recordEntriesSent(progress, last.index, bytes);
  }
  progress.commitSent = role.announcedIndex;
  progress.emptyAppendDue = false;
  send(state, {
    kind: 'append',
    from: state.self,
    to: node,
    term: state.term,
    prevIndex,
    prevTerm,
    entries,
    commitIndex: role.announcedIndex,
  });
};

/**
 * Requests a snapshot for a follower whose next entry is compacted (5), if it was recently active.
 */
const requestSnapshot = (state: RaftState, node: NodeId, progress: Progress): void => {
  if (!progress.recentlyActive) return;
  const index = state.appliedIndex;
  const indexTerm = state.log.termAt(index);
  invariant(indexTerm !== undefined, 'the term of the applied entry is known');
  invariant(index >= progress.next - 1, 'the snapshot covers the compacted entries');
  becomeSnapshot(progress, index);
  state.outbox.snapshotRequests.push({
    to: node,
    message: {
      kind: 'snapshot',
      from: state.self,
      to: node,
      term: state.term,
      index,
      indexTerm,
      membership: state.history.at(index).membership,
    },
  });
};

/**
 * The commit index is capped at the follower's match index, because the rest of its log may come
 * from another leader.
 */
const sendHeartbeat = (
  state: RaftState,
  role: LeaderState,
  node: NodeId,
  progress: Progress,
): void => {
  const commitIndex = minIndex(progress.match, state.commitIndex);
  progress.commitSent = maxIndex(progress.commitSent, commitIndex);
  send(state, {
    kind: 'heartbeat',
    from: state.self,
    to: node,
    term: state.term,
    commitIndex,
    readContext: currentReadContext(role),
  });
};

/** Called every `heartbeatTicks`. */
export const sendHeartbeats = (state: RaftState, role: LeaderState): void => {
  for (const [node, progress] of role.progress) sendHeartbeat(state, role, node, progress);
};

/**
 * Sends a read-index round's heartbeats, to voters only (6.4). The reader may be on any member, and
 * waits there for the commit index, so those that the heartbeats do not tell get an append.
 */
export const sendReadHeartbeats = (state: RaftState, role: LeaderState): void => {
  announceCommit(state, role);
  const { voters, votersOutgoing } = membershipOf(state);
  for (const [node, progress] of role.progress) {
    if (voters.includes(node) || votersOutgoing.includes(node)) {
      sendHeartbeat(state, role, node, progress);
    }
  }
};
