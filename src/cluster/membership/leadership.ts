// Leadership transfers: at an operator's request, before a shutdown, or because this node cannot
// lead well. These are only requests: the Raft election decides the result.

import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import { CodedError } from '#errors.ts';
import type { NodeName } from '#identity/names.ts';
import type { Clock } from '#io/clock.ts';
import { pollUntil } from '#io/timers.ts';
import { backendRefusalOf } from '#protocol/write-request.ts';
import type { Raft } from '#raft/raft.ts';
import { type NodeId, nodeId } from '#raft/types.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { Transport } from '#transport/transport.ts';

/** How long the leader may take to acknowledge a transfer request. */
const transferRequestMs = 1000;
/** How long the transfer may then take. */
const transferMs = 5000;
/** How long a node that resigns waits for the transfer. */
const resignMs = 2000;
/** Raft aborts a transfer after one election timeout (dissertation 3.10). */
const electionsMax = 2;

export interface LeadershipOptions {
  readonly self: NodeName;
  readonly raft: Pick<Raft, 'softState' | 'membership' | 'followers' | 'transferLeadership'>;
  readonly driver: Pick<RaftDriver, 'drain'>;
  readonly transport: Pick<Transport, 'isUp'>;
  readonly calls: PeerCalls;
  /** `raft.electionMs`. */
  readonly electionMs: number;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly log: Pick<Logger, 'info'>;
}

export class Leadership {
  readonly #options: LeadershipOptions;

  constructor(options: LeadershipOptions) {
    this.#options = options;
    options.calls.serve(peerCalls.transferLeadership, (to, requestedBy) => {
      options.log.info({ to, requestedBy }, 'leadership transfer requested');
      return this.stepDown(to, 0);
    });
  }

  get isLeader(): boolean {
    return this.#options.raft.softState.role === 'leader';
  }

  /** The reachable voter with the longest log whose database is not stalled, if any. */
  successor(isEligible: (name: NodeId) => boolean = () => true): NodeId | undefined {
    const { raft, transport } = this.#options;
    const candidates = raft.followers
      .filter(({ node, isStalled }) => raft.membership.voters.includes(node) && !isStalled)
      .filter(({ node }) => transport.isUp(node) && isEligible(node))
      .sort((left, right) => right.match - left.match);
    return candidates[0]?.node;
  }

  /** Passes leadership to the `successor`, if there is one, and waits briefly. Never rejects. */
  async resign(isEligible?: (name: NodeId) => boolean): Promise<void> {
    const { raft, driver, clock } = this.#options;
    const successor = this.successor(isEligible);
    if (successor === undefined || raft.transferLeadership(successor) !== undefined) return;
    driver.drain();
    await pollUntil(() => !this.isLeader, resignMs, clock);
  }

  /**
   * On the leader: starts a transfer to the voter `to`, or to any if it is empty. Unless `waitMs`
   * is 0, waits for another node to become the leader. The messages match rqlite's, for clients
   * that test them.
   *
   * @throws CodedError `not_leader`, `bad_request`, `unreachable`, `not_ready`, `timeout`
   */
  async stepDown(to: string, waitMs: number): Promise<void> {
    const { raft, driver, electionMs, clock } = this.#options;
    if (!this.isLeader) throw new CodedError('not_leader', 'this node is not the leader');
    const successor = to === '' ? this.successor() : this.#requireTarget(to);
    if (successor === undefined) throw new CodedError('unreachable', 'cannot find peer');
    const refusal = raft.transferLeadership(successor);
    if (refusal?.kind === 'transfer-in-progress') {
      throw new CodedError('not_ready', 'a leadership transfer is already in progress');
    }
    if (refusal !== undefined) {
      const { code, message } = backendRefusalOf(refusal);
      throw new CodedError(code, message);
    }
    driver.drain();
    if (waitMs === 0) return;
    const abortedMs = clock.monotonicMs() + electionsMax * electionMs;
    const hasSuccessor = (): boolean => {
      if (this.isLeader && clock.monotonicMs() > abortedMs) {
        throw new CodedError('unreachable', `${successor} did not take over`);
      }
      return !this.isLeader && raft.softState.leader !== undefined;
    };
    if (await pollUntil(hasSuccessor, waitMs, clock)) return;
    throw new CodedError('timeout', 'no other node has become leader yet', { applied: 'unknown' });
  }

  /**
   * On any voter: transfers leadership to the voter `to`, or to any other if it is empty. Returns
   * the new leader.
   *
   * @throws CodedError as `stepDown`, or `no_leader`
   */
  async transfer(to: string): Promise<string> {
    const { self, raft, calls, clock } = this.#options;
    if (raft.membership.learners.includes(nodeId(self))) {
      const message = `${self} is not a voter and cannot transfer the leadership`;
      throw new CodedError('not_leader', message, { hint: 'Run the command on a voter.' });
    }
    const previous = raft.softState.leader;
    if (to === self) await this.acquire(transferMs);
    else if (this.isLeader) await this.stepDown(to, transferMs);
    else if (to !== previous)
      await calls.call(previous, peerCalls.transferLeadership, to, transferMs);
    const isDone = (): boolean => {
      const { leader } = raft.softState;
      return to === '' ? leader !== undefined && leader !== previous : leader === to;
    };
    if (await pollUntil(isDone, transferMs, clock)) return raft.softState.leader ?? to;
    const message = `the leadership transfer${to === '' ? '' : ` to ${to}`} has not completed`;
    throw new CodedError('timeout', message, {
      hint: 'Check the current leader with: stockade nodes',
    });
  }

  /**
   * Asks for leadership until this node has it, or `isNeeded` turns false.
   * @throws CodedError `no_leader`
   */
  async acquire(timeoutMs: number, isNeeded = (): boolean => true): Promise<void> {
    const { self, raft, calls, clock } = this.#options;
    const isDone = (): boolean => this.isLeader || !isNeeded();
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    while (!isDone()) {
      if (clock.monotonicMs() > deadlineMs) {
        throw new CodedError('no_leader', `${self} could not take over the leadership in time`, {
          hint: 'Check that a majority of the voters are running and connected, then try again.',
        });
      }
      const { leader } = raft.softState;
      void calls.tryCall(leader, peerCalls.transferLeadership, self, transferRequestMs);
      await pollUntil(isDone, transferRequestMs, clock);
    }
  }

  #requireTarget(to: string): NodeId {
    const { self, raft, transport } = this.#options;
    if (to === self) throw new CodedError('bad_request', 'cannot step down to the current Leader');
    const voter = raft.membership.voters.find((name) => name === to);
    if (voter === undefined) {
      const isLearner = raft.membership.learners.some((name) => name === to);
      const message = isLearner ? `${to} is not a voter` : 'node not found in cluster';
      throw new CodedError('bad_request', message);
    }
    if (!transport.isUp(voter)) throw new CodedError('unreachable', `${to} cannot be reached`);
    return voter;
  }
}
