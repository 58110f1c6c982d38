// Majority (dissertation 3.4, 3.5) and joint majority (4.3) calculations.
import type { Membership } from './membership.ts';
import type { NodeId } from './types.ts';

/** The state of an election. */
export type VoteResult = 'won' | 'lost' | 'pending';

/** How many of `size` are a majority. */
export const majorityOf = (size: number): number => Math.floor(size / 2) + 1;

/**
 * The highest value that a majority of `voters` has reached. Infinity if there are none, so that an
 * empty outgoing half has no effect.
 */
export const majorityValue = (
  voters: readonly NodeId[],
  valueOfNode: (node: NodeId) => number,
): number => {
  if (voters.length === 0) return Number.POSITIVE_INFINITY;
  const values = voters.map(valueOfNode).sort((a, b) => b - a);
  return values[majorityOf(voters.length) - 1] ?? 0;
};

/** The highest value that a quorum has reached. A joint quorum needs both majorities (4.3). */
export const quorumValue = (
  membership: Pick<Membership, 'voters' | 'votersOutgoing'>,
  valueOfNode: (node: NodeId) => number,
): number =>
  Math.min(
    majorityValue(membership.voters, valueOfNode),
    majorityValue(membership.votersOutgoing, valueOfNode),
  );

/** Tallies the votes of `voters`. An undefined vote is pending. */
export const majorityVote = (
  voters: readonly NodeId[],
  voteOf: (node: NodeId) => boolean | undefined,
): VoteResult => {
  if (voters.length === 0) return 'won';
  let yes = 0;
  let no = 0;
  for (const node of voters) {
    const vote = voteOf(node);
    if (vote === true) yes += 1;
    if (vote === false) no += 1;
  }
  const needed = majorityOf(voters.length);
  if (yes >= needed) return 'won';
  return voters.length - no < needed ? 'lost' : 'pending';
};

/** Tallies an election. A joint configuration needs both majorities (4.3). */
export const quorumVote = (
  membership: Pick<Membership, 'voters' | 'votersOutgoing'>,
  voteOf: (node: NodeId) => boolean | undefined,
): VoteResult => {
  const incoming = majorityVote(membership.voters, voteOf);
  const outgoing = majorityVote(membership.votersOutgoing, voteOf);
  if (incoming === outgoing) return incoming;
  return incoming === 'lost' || outgoing === 'lost' ? 'lost' : 'pending';
};
