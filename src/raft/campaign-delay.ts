// A leader that gives up may have entries that reach no quorum. Its log is then among the longest,
// so it would often win the next elections, and be stuck again. It therefore lets the others
// campaign first, until any entry is committed. Like any timeout, this has no bearing on safety.
import { stepDownTimeouts } from './limits.ts';
import type { RaftState } from './raft-state.ts';

export const delayCampaigns = (state: RaftState): void => {
  const ticksLeft = stepDownTimeouts * state.options.electionTicks;
  state.campaignDelay = { commitIndex: state.commitIndex, ticksLeft };
};

/** Counts a tick without a leader. Returns whether this node must still wait. */
export const tickCampaignDelay = ({ campaignDelay: delay, commitIndex }: RaftState): boolean => {
  if (delay?.commitIndex !== commitIndex || delay.ticksLeft === 0) return false;
  delay.ticksLeft -= 1;
  return true;
};
