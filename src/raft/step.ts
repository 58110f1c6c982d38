// The entry point of every message. Terms act as a logical clock (dissertation 3.3): a higher term
// makes this node a follower in that term, and the sender of a lower one is told that it is out of
// date. Those rules are applied here, so the handlers see only messages of the current term, apart
// from PreVotes and snapshots.
import { unreachable } from '#base/invariant.ts';
import { receiveAppend, rejectAppend } from '#raft/handlers/append.ts';
import { receiveAppendReply } from '#raft/handlers/append-reply.ts';
import { receiveHeartbeat } from '#raft/handlers/heartbeat.ts';
import { receiveHeartbeatReply } from '#raft/handlers/heartbeat-reply.ts';
import { receiveSnapshot } from '#raft/handlers/snapshot.ts';
import { receiveTimeoutNow } from '#raft/handlers/timeout-now.ts';
import { receiveVoteReply } from '#raft/handlers/vote-reply.ts';
import { receiveVoteRequest } from '#raft/handlers/vote-request.ts';
import { type Message, messageProblem } from './message.ts';
import { raiseAlarm } from './outbox.ts';
import { isBound, type RaftState, send } from './raft-state.ts';
import { becomeFollower } from './role.ts';

/** Handles one message. The sender need not be a member. */
export const step = (state: RaftState, message: Message): void => {
  const problem = messageProblem(message, state.self, state.options.configurationCodec);
  if (problem !== undefined) {
    raiseAlarm(state.outbox, { kind: 'malformed-message', node: message.from, reason: problem });
    return;
  }
  if (message.term > state.term) {
    // Such a candidate must neither disrupt the leader (4.2.3) nor win during its lease (6.4.1).
    if (message.kind === 'vote-request' && !message.transfer && isBound(state)) return;
    if (advancesTerm(message)) becomeFollower(state, message.term, undefined);
  }
  if (message.term < state.term && !isValidFromStaleTerm(message)) rejectStaleTerm(state, message);
  else receive(state, message);
};

/** PreVote requests and grants name a future term and do not advance the current one (9.6). */
const advancesTerm = (message: Message): boolean => {
  if (message.kind === 'vote-request') return !message.preVote;
  if (message.kind === 'vote-reply') return !(message.preVote && message.granted);
  return true;
};

/** A snapshot contains only committed entries, so it is valid even from a stale term. */
const isValidFromStaleTerm = (message: Message): boolean => message.kind === 'snapshot';

/**
 * Sends the current term to a stale sender. Otherwise a node returning with a higher term could
 * never rejoin, because followers of a live leader ignore its vote requests (6.2).
 */
const rejectStaleTerm = (state: RaftState, message: Message): void => {
  const envelope = { from: state.self, to: message.from, term: state.term };
  if (message.kind === 'append') rejectAppend(state, message);
  if (message.kind === 'heartbeat')
    send(state, { kind: 'heartbeat-reply', ...envelope, readContext: 0 });
  if (message.kind === 'vote-request') {
    const { preVote } = message;
    send(state, { kind: 'vote-reply', ...envelope, preVote, granted: false });
  }
};

const receive = (state: RaftState, message: Message): void => {
  switch (message.kind) {
    case 'append':
      receiveAppend(state, message);
      return;
    case 'append-reply':
      receiveAppendReply(state, message);
      return;
    case 'vote-request':
      receiveVoteRequest(state, message);
      return;
    case 'vote-reply':
      receiveVoteReply(state, message);
      return;
    case 'heartbeat':
      receiveHeartbeat(state, message);
      return;
    case 'heartbeat-reply':
      receiveHeartbeatReply(state, message);
      return;
    case 'snapshot':
      receiveSnapshot(state, message);
      return;
    case 'timeout-now':
      receiveTimeoutNow(state, message);
      return;
    default:
      unreachable(message);
  }
};
