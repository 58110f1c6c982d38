// A leader whose transfers are recorded, and never complete.
import { Leadership, type LeadershipOptions } from '#cluster/membership/leadership.ts';
import { nodeNameFrom } from '#identity/names.ts';
import { createCallNetwork } from '#test/cluster/peers/local-calls.ts';

export const idleSequencer = () => ({
  pause: () => undefined,
  resume: () => undefined,
  mayTransfer: true,
});

/** The leader n1. The logs of the voters n2 to n4 are successively longer. */
export const createLeadership = (
  { stalled = '', down = '', behind = '', catchUpMs = 0 } = {},
  calls = createCallNetwork()('n1'),
) => {
  /** The targets of the transfers. */
  const events: string[] = [];
  const raft = {
    softState: { role: 'leader' },
    membership: { voters: ['n1', 'n2', 'n3', 'n4'], learners: [] },
    followers: ['n2', 'n3', 'n4'].map((node, at) => ({
      node,
      match: at + 1,
      isStalled: node === stalled,
      needsSnapshot: node === behind,
    })),
    commitIndex: 7,
    reportStalled: () => undefined,
    transferLeadership: (to: string) => void events.push(to),
  } as unknown as LeadershipOptions['raft'];
  const sequencer = idleSequencer();
  let nowMs = 0;
  const leadership = new Leadership({
    self: nodeNameFrom('n1'),
    raft,
    driver: { drain: () => undefined },
    transport: { isUp: (name) => name !== down },
    calls,
    sequencer,
    electionMs: 600,
    catchUpMs,
    blockMs: 5000,
    // Every look at the clock takes half a second, so that waits end quickly.
    clock: { monotonicMs: () => (nowMs += 500) },
    log: { info: () => undefined },
  });
  return { leadership, raft, sequencer, events };
};
