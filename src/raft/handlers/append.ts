// AppendEntries at the receiver (dissertation 3.5, figure 3.1). A follower accepts entries only if
// it has the one before them, with the same term. By induction, its log then equals the leader's up
// to the last of them.
//
// An append may be late or repeated, and so says nothing about entries beyond its own. Those may
// have been acknowledged since, so the log is truncated only at an entry whose term differs.
import { invariant } from '#base/invariant.ts';
import { applyConfigurations } from '#raft/append.ts';
import { advanceCommit } from '#raft/commit.ts';
import type { Append } from '#raft/message.ts';
import { retractAcknowledgements } from '#raft/outbox.ts';
import { type RaftState, send } from '#raft/raft-state.ts';
import {
  type Entry,
  indexAfter,
  type LogIndex,
  maxIndex,
  minIndex,
  termZero,
} from '#raft/types.ts';
import { detectCommitConflict, followLeader } from './leader-checks.ts';

/** Appends the entries if they match the log. The reply is sent after the sync. */
export const receiveAppend = (state: RaftState, message: Append): void => {
  if (!followLeader(state, message)) return;
  if (detectCommitConflict(state, message.from, message.prevIndex, message.prevTerm)) return;
  if (message.prevIndex < state.commitIndex) {
    receiveBelowCommit(state, message);
    return;
  }
  if (!state.log.matches(message.prevIndex, message.prevTerm)) {
    rejectAppend(state, message);
    return;
  }
  appendFromLeader(state, message.entries);
  acceptUpTo(state, message, indexAfter(message.prevIndex, message.entries.length));
};

/**
 * Handles a delayed or duplicate message that starts below the commit index. The leader has all
 * committed entries (3.6.3), so only later ones are appended.
 */
const receiveBelowCommit = (state: RaftState, message: Append): void => {
  if (
    message.entries.some(({ index, term }) =>
      detectCommitConflict(state, message.from, index, term),
    )
  )
    return;
  const uncommitted = message.entries.filter((entry) => entry.index > state.commitIndex);
  appendFromLeader(state, uncommitted);
  acceptUpTo(state, message, uncommitted.at(-1)?.index ?? state.commitIndex);
};

/** Truncates conflicting entries and appends missing ones. Matching entries are kept (3.5). */
const appendFromLeader = (state: RaftState, entries: readonly Entry[]): void => {
  const position = entries.findIndex((entry) => !state.log.matches(entry.index, entry.term));
  if (position < 0) return;
  const newEntries = entries.slice(position);
  const first = newEntries[0];
  invariant(first !== undefined, 'there is at least one new entry');
  if (first.index <= state.log.lastIndex) {
    invariant(first.index > state.commitIndex, 'a committed entry is never truncated');
    state.log.truncateFrom(first.index);
    state.persistence.recordTruncation(first.index);
    retractAcknowledgements(state.outbox, first.index);
    // Truncating a configuration entry reverts that configuration (4.1).
    state.history.truncateFrom(first.index);
  }
  state.log.append(newEntries);
  applyConfigurations(state, newEntries);
};

const acceptUpTo = (state: RaftState, message: Append, matchIndex: LogIndex): void => {
  invariant(matchIndex <= state.log.lastIndex, 'only entries of the log are acknowledged');
  // Entries after `matchIndex` may come from another leader and must not be committed.
  const committed = minIndex(message.commitIndex, matchIndex);
  if (committed > state.commitIndex) advanceCommit(state, committed);
  send(state, {
    kind: 'append-reply',
    from: state.self,
    to: message.from,
    term: state.term,
    accepted: true,
    matchIndex,
  });
};

/**
 * Rejects an append whose previous entry does not match. The hint is the last local entry whose
 * term is at most `prevTerm` (3.5). It is never below the commit index, because committed entries
 * always match.
 */
export const rejectAppend = (state: RaftState, message: Append): void => {
  const { log } = state;
  const possibleMatch = log.lastAtMost(message.prevIndex, message.prevTerm);
  const hintIndex = maxIndex(possibleMatch ?? state.commitIndex, state.commitIndex);
  send(state, {
    kind: 'append-reply',
    from: state.self,
    to: message.from,
    term: state.term,
    accepted: false,
    rejectedIndex: message.prevIndex,
    hintIndex,
    hintTerm: log.termAt(hintIndex) ?? termZero,
    lastIndex: log.lastIndex,
  });
};
