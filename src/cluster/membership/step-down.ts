// Transfers leadership away from this node, on request or before shutdown.
import { isNodeName } from '#identity/names.ts';
import type { Clock } from '#io/clock.ts';
import type { BackendRefusal, DoneReply } from '#protocol/backend.ts';
import { backendRefusalOf, refused } from '#protocol/write-request.ts';
import type { Raft } from '#raft/raft.ts';
import type { Refusal } from '#raft/ready.ts';
import type { NodeId } from '#raft/types.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import type { Transport } from '#transport/transport.ts';

const pollIntervalMs = 10;

/** Raft aborts a transfer after one election timeout (dissertation 3.10). */
const electionsMax = 2;

/** Starts a transfer and, unless `waitMs` is 0, waits for another node to become leader. */
export const stepDown = async (
  context: TransferContext,
  { to, waitMs }: { readonly to: string; readonly waitMs: number },
  electionMs: number,
): Promise<DoneReply> => {
  const { raft, driver, clock } = context;
  if (raft.softState.role !== 'leader') return refused('not_leader', 'this node is not the leader');
  const successor = to === '' ? transferTarget(context) : resolveTarget(context, to);
  // This message and those for invalid targets match rqlite's, for clients that test them.
  if (successor === undefined) return refused('unreachable', 'cannot find peer');
  if (typeof successor !== 'string') return successor;
  const refusal = raft.transferLeadership(successor);
  if (refusal !== undefined) return refusalOf(refusal);
  driver.drain();
  if (waitMs === 0) return { kind: 'done' };
  const startMs = clock.monotonicMs();
  for (;;) {
    const { role, leader } = raft.softState;
    if (role !== 'leader' && leader !== undefined) return { kind: 'done' };
    const elapsedMs = clock.monotonicMs() - startMs;
    if (role === 'leader' && elapsedMs > electionsMax * electionMs) {
      return refused('unreachable', `${successor} did not take over`);
    }
    if (elapsedMs > waitMs) return timeoutRefusal;
    await new Promise((resolve) => setTimeout(resolve, pollIntervalMs));
  }
};

const timeoutRefusal: BackendRefusal = {
  ...refused('timeout', 'no other node has become leader yet'),
  applied: 'unknown',
};

/** Validates the requested target. */
const resolveTarget = (context: TransferContext, to: string): NodeId | BackendRefusal => {
  const { raft, transport, self } = context;
  if (to === self) return refused('bad_request', 'cannot step down to the current Leader');
  const voter = raft.membership.voters.find((name) => name === to);
  if (voter === undefined || !isNodeName(voter)) {
    const isLearner = raft.membership.learners.some((name) => name === to);
    return refused('bad_request', isLearner ? `${to} is not a voter` : 'node not found in cluster');
  }
  return transport.isUp(voter) ? voter : refused('unreachable', `${to} cannot be reached`);
};

/** A transfer in progress needs a different message here than for a write. */
const refusalOf = (refusal: Refusal): BackendRefusal =>
  refusal.kind === 'transfer-in-progress'
    ? refused('not_ready', 'a leadership transfer is already in progress')
    : backendRefusalOf(refusal);

/** How long shutdown waits for the transfer. */
const transferTimeoutMs = 2000;

export interface TransferContext {
  readonly raft: Pick<Raft, 'softState' | 'membership' | 'followers' | 'transferLeadership'>;
  readonly driver: Pick<RaftDriver, 'drain'>;
  readonly transport: Pick<Transport, 'isUp'>;
  readonly self: NodeId;
  readonly clock: Clock;
}

/**
 * Returns the reachable voter with the longest log whose database is not stalled, if any.
 * @param isEligible excludes further voters
 */
export const transferTarget = (
  context: Pick<TransferContext, 'transport'> & {
    readonly raft: Pick<Raft, 'membership' | 'followers'>;
  },
  isEligible: (name: NodeId) => boolean = () => true,
): NodeId | undefined => {
  const { raft, transport } = context;
  const isConnected = (name: NodeId): boolean => isNodeName(name) && transport.isUp(name);
  const candidates = raft.followers
    .filter(({ node, isStalled }) => raft.membership.voters.includes(node) && !isStalled)
    .filter(({ node }) => isConnected(node) && isEligible(node))
    .sort((left, right) => right.match - left.match);
  return candidates[0]?.node;
};

/** Tries to transfer leadership before shutdown, which saves the cluster an election timeout. */
export const transferBeforeShutdown = async (context: TransferContext): Promise<void> => {
  const { raft, driver, clock } = context;
  if (raft.softState.role !== 'leader') return;
  const successor = transferTarget(context);
  if (successor === undefined || raft.transferLeadership(successor) !== undefined) return;
  driver.drain();
  const deadlineMs = clock.monotonicMs() + transferTimeoutMs;
  while (raft.softState.role === 'leader' && clock.monotonicMs() < deadlineMs) {
    await new Promise((resolve) => setTimeout(resolve, pollIntervalMs));
  }
};
