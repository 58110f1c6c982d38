// A leader whose transfers are recorded, and never complete.

import { nodeNameFrom } from '#base/identity/names.ts';
import { Leadership, type LeadershipOptions } from '#cluster/leadership/leadership.ts';
import type { Ranking } from '#cluster/leadership/ranking.ts';
import type { Raft } from '#raft/raft.ts';
import { createCallNetwork } from '#test/cluster/peers/local-calls.ts';

export const idleSequencer = () => ({
  pause: () => undefined,
  resume: () => undefined,
  mayTransfer: true,
});

/** A ranking in which the last follower is the best. All can write, except for `unfit`. */
export const rankingOf = (
  raft: Pick<Raft, 'followers'>,
  unfit: readonly string[] = [],
): Pick<Ranking, 'successors' | 'canWrite'> => ({
  get successors() {
    return raft.followers.toReversed();
  },
  canWrite: (name) => !unfit.includes(name),
});

/** The leader n1. Of the voters n2 to n4, each is better than the one before. */
export const createLeadership = (
  { down = '', unfit = [] as readonly string[], catchUpMs = 0 } = {},
  calls = createCallNetwork()('n1'),
) => {
  /** The targets of the transfers. */
  const events: string[] = [];
  const raft = {
    softState: { role: 'leader' },
    membership: { voters: ['n1', 'n2', 'n3', 'n4'], learners: [] },
    followers: ['n2', 'n3', 'n4'].map((node) => ({ node })),
    commitIndex: 7,
    transferLeadership: (to: string) => void events.push(to),
  } as unknown as LeadershipOptions['raft'];
  const sequencer = idleSequencer();
  const ranking = rankingOf(raft, unfit);
  const transport = { isUp: (name: string) => name !== down };
  let nowMs = 0;
  // Every look at the clock takes half a second, so that waits end quickly.
  const clock = { monotonicMs: () => (nowMs += 500) };
  const leadership = new Leadership({
    self: nodeNameFrom('n1'),
    raft,
    ranking,
    driver: { drain: () => undefined },
    transport,
    calls,
    sequencer,
    electionMs: 600,
    catchUpMs,
    blockMs: 5000,
    clock,
    log: { info: () => undefined },
  });
  return { leadership, ranking, sequencer, transport, clock, events };
};
