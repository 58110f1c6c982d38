// Leadership transfer (dissertation 3.10), which is an ordinary election that starts early. The
// target can win it only with the whole log. So the leader refuses proposals until the target has
// caught up, and then tells it to campaign (TimeoutNow).
//
// Writes stop meanwhile, so the leader gives up after an election timeout.
import { invariant } from '#base/invariant.ts';
import { type LeaderState, leaderOf, membershipOf, type RaftState, send } from './raft-state.ts';
import type { Refusal } from './ready.ts';
import type { NodeId } from './types.ts';

/** Starts a transfer to a voter. Success shows in the soft state; a timeout is not reported. */
export const transferLeadership = (state: RaftState, to: NodeId): Refusal | undefined => {
  const { role } = state;
  if (role.kind !== 'leader') return { kind: 'not-leader', leader: leaderOf(state) };
  if (role.transfer !== undefined) return { kind: 'transfer-in-progress' };
  if (to === state.self) return { kind: 'invalid', reason: 'this node is already the leader' };
  if (!membershipOf(state).voters.includes(to)) {
    return { kind: 'invalid', reason: 'only a voter can become the leader' };
  }
  role.transfer = { to, elapsedTicks: 0, timeoutNowSent: false };
  maybeSendTimeoutNow(state, role);
  return undefined;
};

const sendTimeoutNow = (state: RaftState, to: NodeId): void => {
  send(state, { kind: 'timeout-now', from: state.self, to, term: state.term });
};

/** Whether a follower has the complete log. */
const isEligibleTarget = (state: RaftState, role: LeaderState, node: NodeId): boolean =>
  role.progress.get(node)?.match === state.log.lastIndex;

/** Sends TimeoutNow once, as soon as the target is eligible. */
export const maybeSendTimeoutNow = (state: RaftState, role: LeaderState): void => {
  const { transfer } = role;
  if (transfer === undefined || transfer.timeoutNowSent) return;
  if (!isEligibleTarget(state, role, transfer.to)) return;
  invariant(transfer.to !== state.self, 'the transfer target is another node');
  transfer.timeoutNowSent = true;
  sendTimeoutNow(state, transfer.to);
};

/** Aborts a transfer after an election timeout (3.10). */
export const tickTransfer = (state: RaftState, role: LeaderState): void => {
  if (role.transfer === undefined) return;
  role.transfer.elapsedTicks += 1;
  if (role.transfer.elapsedTicks >= state.options.electionTicks) role.transfer = undefined;
};

/**
 * Sends TimeoutNow to one eligible voter, preferring the target of a pending transfer. Two would
 * split the vote.
 */
export const transferBeforeLeaving = (state: RaftState, role: LeaderState): void => {
  const { transfer } = role;
  if (transfer?.timeoutNowSent === true) return;
  const preferred = transfer === undefined ? [] : [transfer.to];
  const candidates = [...preferred, ...membershipOf(state).voters];
  const target = candidates.find((node) => isEligibleTarget(state, role, node));
  if (target !== undefined) sendTimeoutNow(state, target);
};
