// Formats the state of a node, for golden transcripts and simulator traces.

import type { Progress } from './follower-progress.ts';
import type { Membership } from './membership.ts';
import { leaderOf, membershipOf, type RaftState } from './raft-state.ts';

/** `voters=(a b)&&(a) learners=(c) learners-next=(d) auto-leave`; empty lists are left out. */
export const describeMembership = (membership: Membership): string => {
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = membership;
  const list = (nodes: readonly string[]) => `(${nodes.join(' ')})`;
  const joint = votersOutgoing.length > 0 ? `&&${list(votersOutgoing)}` : '';
  const parts = [`voters=${list(voters)}${joint}`];
  if (learners.length > 0) parts.push(`learners=${list(learners)}`);
  if (learnersNext.length > 0) parts.push(`learners-next=${list(learnersNext)}`);
  if (autoLeave) parts.push('auto-leave');
  return parts.join(' ');
};

/** `name state match=M next=N`, followed by flow control details. */
const describeProgress = (name: string, progress: Progress): string => {
  const parts = [`${name} ${progress.state} match=${progress.match} next=${progress.next}`];
  if (progress.probeSent) parts.push('waits');
  if (progress.state === 'snapshot') parts.push(`snapshot=${progress.pendingSnapshot}`);
  if (progress.inFlight.length > 0) parts.push(`in-flight=${progress.inFlight.length}`);
  return parts.join(' ');
};

/** A one-line summary of a node. A leader's includes its followers. */
export const describeState = (state: RaftState): string => {
  const { role } = state;
  const followers =
    role.kind === 'leader'
      ? [...role.progress].map(([name, progress]) => `; ${describeProgress(name, progress)}`)
      : [];
  return (
    `${state.self} ${role.kind} term=${state.term} voted=${state.votedFor ?? '-'} ` +
    `leader=${leaderOf(state) ?? '-'} commit=${state.commitIndex} applied=${state.appliedIndex} ` +
    `durable=${state.persistence.durableIndex} log=${state.log.compactedIndex}..${state.log.lastIndex} ` +
    `${describeMembership(membershipOf(state))}${followers.join('')}`
  );
};
