// A leader that is asked to gives its leadership to another node, at once and while it goes on
// running.
import { isNodeName } from '#identity/node-name.ts';
import type { Clock } from '#io/clock.ts';
import type { BackendRefusal, DoneReply } from '#protocol/backend.ts';
import { backendRefusalOf, refused } from '#protocol/write-request.ts';
import type { NodeId } from '#raft/node-id.ts';
import type { Raft } from '#raft/raft.ts';
import type { Refusal } from '#raft/ready.ts';
import type { ConsensusDriver } from '#replication/raft-driver.ts';
import type { StepDownRequest } from '#server/api/cluster-rpc.ts';
import type { Transport } from '#transport/transport.ts';

const lookEveryMs = 10;

/** A transfer is given up after one election time-out (dissertation 3.10); then this node leads. */
const electionsMax = 2;

/** Hands over; resolves when that has begun, or with `waitMs` when another node leads. */
export const stepDown = async (
  context: HandOver,
  { to, waitMs }: StepDownRequest,
  electionMs: number,
): Promise<DoneReply> => {
  const { raft, driver, clock } = context;
  if (raft.softState.role !== 'leader') return refused('not_leader', 'this node does not lead');
  const heir = to === '' ? heirOf(context) : named(context, to);
  // Here and below rqlite's words, for programs that look for them.
  if (heir === undefined) return refused('unreachable', 'cannot find peer');
  if (typeof heir !== 'string') return heir;
  const refusal = raft.transferLeadership(heir);
  if (refusal !== undefined) return refusalOf(refusal);
  driver.drain();
  if (waitMs === 0) return { kind: 'done' };
  const begunMs = clock.monotonicMs();
  for (;;) {
    const { role, leader } = raft.softState;
    if (role !== 'leader' && leader !== undefined) return { kind: 'done' };
    const passedMs = clock.monotonicMs() - begunMs;
    if (role === 'leader' && passedMs > electionsMax * electionMs) {
      return refused('unreachable', `${heir} did not take over`);
    }
    if (passedMs > waitMs) return tooLate;
    await new Promise((resolve) => setTimeout(resolve, lookEveryMs));
  }
};

const tooLate: BackendRefusal = {
  ...refused('timeout', 'no other node leads yet'),
  applied: 'unknown',
};

/** A node that could take over, or why this one cannot. */
const named = (context: HandOver, to: string): NodeId | BackendRefusal => {
  const { raft, transport, self } = context;
  if (to === self) return refused('bad_request', 'cannot step down to the current Leader');
  const voter = raft.membership.voters.find((name) => name === to);
  if (voter === undefined || !isNodeName(voter)) {
    const known = raft.membership.learners.some((name) => name === to);
    return refused('bad_request', known ? `${to} is no voter` : 'node not found in cluster');
  }
  return transport.isUp(voter) ? voter : refused('unreachable', `${to} cannot be reached`);
};

/** What a client that writes should try again is here what somebody else asked for already. */
const refusalOf = (refusal: Refusal): BackendRefusal =>
  refusal.kind === 'transfer-in-progress'
    ? refused('not_ready', 'leadership is being handed over already')
    : backendRefusalOf(refusal);

// A leader that stops gives its leadership to somebody who is there to take it, so that the cluster
// does not wait for an election time-out.

/** How long a leader that stops waits for another one to take over. */
const handOverMs = 2000;


/** What it takes. */
export interface HandOver {
  readonly raft: Pick<Raft, 'softState' | 'membership' | 'followers' | 'transferLeadership'>;
  readonly driver: Pick<ConsensusDriver, 'drain'>;
  readonly transport: Pick<Transport, 'isUp'>;
  readonly self: NodeId;
  readonly clock: Clock;
}

/**
 * Who of the voters that can be reached and whose database keeps up has the most of the log;
 * undefined when nobody is there.
 *
 * @param isWanted leaves out voters that must not lead for another reason
 */
export const heirOf = (
  context: Pick<HandOver, 'transport'> & {
    readonly raft: Pick<Raft, 'membership' | 'followers'>;
  },
  isWanted: (name: NodeId) => boolean = () => true,
): NodeId | undefined => {
  const { raft, transport } = context;
  const isThere = (name: NodeId): boolean => isNodeName(name) && transport.isUp(name);
  const heirs = raft.followers
    .filter(({ node, isStalled }) => raft.membership.voters.includes(node) && !isStalled)
    .filter(({ node }) => isThere(node) && isWanted(node))
    .sort((left, right) => right.match - left.match);
  return heirs[0]?.node;
};

/** Resolves when another node leads, nobody can, or the time is over. */
export const handOver = async (context: HandOver): Promise<void> => {
  const { raft, driver, clock } = context;
  if (raft.softState.role !== 'leader') return;
  const heir = heirOf(context);
  if (heir === undefined || raft.transferLeadership(heir) !== undefined) return;
  driver.drain();
  const until = clock.monotonicMs() + handOverMs;
  while (raft.softState.role === 'leader' && clock.monotonicMs() < until) {
    await new Promise((resolve) => setTimeout(resolve, lookEveryMs));
  }
};
