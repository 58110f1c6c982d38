// Planned transfers of the leadership: at an operator's request, or before a shutdown. They take
// the best voter of the ranking, even if it is no better than this node. These are only requests:
// the Raft election decides the result.
//
// A planned transfer goes on serving until its successor has nearly applied the log, and then lets
// the open transaction finish. Followers begin a statement only when the leader has finished it, so
// just after a migration a new leader could serve nothing for as long again.

import { CodedError, messageOf } from '#base/errors.ts';
import type { NodeName } from '#base/identity/names.ts';
import type { Clock } from '#base/io/clock.ts';
import { pollUntil, withTimeout } from '#base/io/timers.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import { backendRefusalOf } from '#protocol/write-request.ts';
import type { Raft } from '#raft/raft.ts';
import { type NodeId, nodeId } from '#raft/types.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import type { Sequencer } from '#replication/sequencer.ts';
import type { Transport } from '#replication/transport/transport.ts';
import { behindMs } from './limits.ts';
import type { Ranking } from './ranking.ts';

/** How long the leader may take to acknowledge a transfer request. */
const transferRequestMs = 1000;
/** How long the transfer may take, once the open transaction has ended. */
const transferMs = 5000;
/** How long a node that stops waits for the election of its successor. */
const electionWaitMs = 2000;
/** Raft aborts a transfer after one election timeout (dissertation 3.10). */
const electionsMax = 2;

const inProgressError = (): CodedError =>
  new CodedError('not_ready', 'a leadership transfer is already in progress');

export interface LeadershipOptions {
  readonly self: NodeName;
  readonly raft: Pick<
    Raft,
    'softState' | 'membership' | 'followers' | 'commitIndex' | 'transferLeadership'
  >;
  readonly ranking: Pick<Ranking, 'successors' | 'canWrite'>;
  readonly driver: Pick<RaftDriver, 'drain'>;
  readonly sequencer: Pick<Sequencer, 'pause' | 'resume' | 'mayTransfer'>;
  readonly transport: Pick<Transport, 'isUp'>;
  readonly calls: PeerCalls;
  /** `raft.electionMs`. */
  readonly electionMs: number;
  /** `raft.catchUpMs`. */
  readonly catchUpMs: number;
  /** `db.transactionBlockMs`. */
  readonly blockMs: number;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly log: Pick<Logger, 'info'>;
}

export class Leadership {
  readonly #options: LeadershipOptions;
  #plannedTransfer: Promise<NodeId> | undefined;
  /** Once the node has begun to stop: the monotonic time after which it waits for no successor. */
  #stopDeadlineMs: number | undefined;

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

  /**
   * The first step of a stop: waits until a successor has applied what is committed now. This and
   * all later transfers share one `catchUpMs`. Never rejects.
   */
  async prepareToStop(): Promise<void> {
    const { catchUpMs, clock, log } = this.#options;
    const deadlineMs = clock.monotonicMs() + catchUpMs;
    this.#stopDeadlineMs = deadlineMs;
    const message = 'still serving, until a successor has applied the log (raft.catchUpMs)';
    using _notice = setTimeout(() => log.info({ catchUpMs }, message), behindMs);
    await this.#awaitApplied('', deadlineMs);
  }

  /** Before a stop: makes a planned transfer, or waits for the one in progress. Never rejects. */
  async handOver(): Promise<void> {
    const { raft, transport, clock, log } = this.#options;
    if (this.#reachableVoters.length === 0) return;
    try {
      const successor = await (this.#plannedTransfer ?? this.#plan(''));
      // Until the election ends, other nodes may still forward requests here.
      const isDone = () => raft.softState.leader !== undefined || !transport.isUp(successor);
      await pollUntil(isDone, electionWaitMs, clock);
    } catch (error) {
      log.info({ reason: messageOf(error) }, 'the leadership was not transferred');
    }
  }

  /**
   * On the leader: starts a transfer to the voter `to`, or to any if it is empty. Unless `waitMs`
   * is 0, waits for another node to become the leader. The messages match rqlite's, for clients
   * that test them.
   *
   * @throws CodedError `not_leader`, `bad_request`, `unreachable`, `not_ready`, `timeout`
   */
  async stepDown(to: string, waitMs: number): Promise<void> {
    const { raft, clock } = this.#options;
    const transfer = this.#plan(to);
    // An immediate refusal is reported in any case.
    if (waitMs === 0) return void (await withTimeout(transfer, 0, undefined));
    await transfer;
    const hasSuccessor = (): boolean => !this.isLeader && raft.softState.leader !== undefined;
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
    const { self, raft, calls, catchUpMs, blockMs, clock } = this.#options;
    if (raft.membership.learners.includes(nodeId(self))) {
      const message = `${self} is not a voter and cannot transfer the leadership`;
      throw new CodedError('not_leader', message, { hint: 'Run the command on a voter.' });
    }
    const previous = raft.softState.leader;
    // Without a leader, there is no log to catch up with.
    if (to === self) await this.acquire(transferMs + (previous === undefined ? 0 : catchUpMs));
    else if (this.isLeader) await this.stepDown(to, transferMs);
    else if (to !== previous)
      await calls.call(previous, peerCalls.transferLeadership, to, transferMs);
    const isDone = (): boolean => {
      const { leader } = raft.softState;
      return to === '' ? leader !== undefined && leader !== previous : leader === to;
    };
    if (await pollUntil(isDone, catchUpMs + blockMs + transferMs, clock))
      return raft.softState.leader ?? to;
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
    const { self, raft, calls, blockMs, clock } = this.#options;
    const isDone = (): boolean => this.isLeader || !isNeeded();
    const deadlineMs = clock.monotonicMs() + blockMs + timeoutMs;
    while (!isDone()) {
      if (clock.monotonicMs() > deadlineMs) {
        throw new CodedError('no_leader', `${self} could not take over the leadership in time`, {
          hint: 'Check that a majority of the voters are running and connected, then try again. If they are lost for good, see docs/guides/recovery.md.',
        });
      }
      const { leader } = raft.softState;
      void calls.tryCall(leader, peerCalls.transferLeadership, self, transferRequestMs);
      await pollUntil(isDone, transferRequestMs, clock);
    }
  }

  /** The best reachable voter. It may be unable to write: a leader that stops has to go anyway. */
  get #successor(): NodeId | undefined {
    const { ranking, transport } = this.#options;
    return ranking.successors.find(({ node }) => transport.isUp(node))?.node;
  }

  /** The other voters. Empty unless this node is the leader. */
  get #reachableVoters(): readonly NodeId[] {
    const { raft, transport } = this.#options;
    return raft.followers
      .map(({ node }) => node)
      .filter((node) => raft.membership.voters.includes(node) && transport.isUp(node));
  }

  #plan(to: string): Promise<NodeId> {
    // Refuses at once what no wait can change.
    this.#choose(to);
    if (this.#plannedTransfer !== undefined) throw inProgressError();
    this.#plannedTransfer = this.#transferWhenReady(to).finally(() => {
      this.#plannedTransfer = undefined;
      this.#options.sequencer.resume();
    });
    return this.#plannedTransfer;
  }

  /** Resolves to the successor when this node's leadership has ended. */
  async #transferWhenReady(to: string): Promise<NodeId> {
    const { sequencer, catchUpMs, clock } = this.#options;
    const deadlineMs = this.#stopDeadlineMs ?? clock.monotonicMs() + catchUpMs;
    const isIdle = (): boolean => sequencer.mayTransfer || this.#reachableVoters.length === 0;
    for (;;) {
      const isWorthWaiting = (await this.#awaitApplied(to, deadlineMs)) !== undefined;
      sequencer.pause();
      await pollUntil(isIdle, Infinity, clock);
      if (!isWorthWaiting) return this.#transferTo(await this.#chooseAtDeadline(to));
      // Writes have gone on meanwhile, and one of them may have been long too.
      const successor = await this.#awaitApplied(to, clock.monotonicMs() + behindMs);
      if (successor !== undefined) return this.#transferTo(successor);
      sequencer.resume();
    }
  }

  /**
   * Resolves to the successor once it has applied what is committed now. That is `to`, or if that
   * is empty, the best voter at that time. Undefined at the deadline, or if no wait would help.
   */
  async #awaitApplied(to: string, deadlineMs: number): Promise<NodeId | undefined> {
    const { raft, ranking, calls, clock } = this.#options;
    // This node may be behind too: all nodes run a VACUUM or a load only after its commit.
    const { commitIndex } = raft;
    let applied: NodeId | undefined;
    const isDecided = async (): Promise<boolean> => {
      const name = to === '' ? this.#successor : this.#reachableVoters.find((each) => each === to);
      if (name === undefined || (to === '' && !ranking.canWrite(name))) return true;
      const reply = await calls.tryCall(name, peerCalls.describe, null, transferRequestMs);
      if (reply !== undefined && reply.appliedIndex >= commitIndex) applied = name;
      return applied !== undefined;
    };
    const leftMs = deadlineMs - clock.monotonicMs();
    if (leftMs > 0) await pollUntil(isDecided, leftMs, clock);
    return applied;
  }

  async #transferTo(successor: NodeId): Promise<NodeId> {
    const { raft, driver, electionMs, clock } = this.#options;
    const { term } = raft.softState;
    const refusal = raft.transferLeadership(successor);
    if (refusal?.kind === 'transfer-in-progress') throw inProgressError();
    if (refusal !== undefined) {
      const { code, message } = backendRefusalOf(refusal);
      throw new CodedError(code, message);
    }
    driver.drain();
    const hasEnded = (): boolean => !this.isLeader || raft.softState.term !== term;
    // Even if the successor is gone, Raft refuses another transfer until this one has timed out.
    const isDecided = (): boolean => hasEnded() || this.#reachableVoters.length === 0;
    await pollUntil(isDecided, electionsMax * electionMs, clock);
    if (hasEnded()) return successor;
    throw new CodedError('unreachable', `${successor} did not take over`);
  }

  #choose(to: string): NodeId {
    if (!this.isLeader) throw new CodedError('not_leader', 'this node is not the leader');
    const successor = to === '' ? this.#successor : this.#requireTarget(to);
    if (successor === undefined) throw new CodedError('unreachable', 'cannot find peer');
    return successor;
  }

  /** A voter that is still applying would win, and then serve nothing. Only a stop accepts that. */
  async #chooseAtDeadline(to: string): Promise<NodeId> {
    const { calls } = this.#options;
    const successor = this.#choose(to);
    if (this.#stopDeadlineMs !== undefined) return successor;
    const reply = await calls.tryCall(successor, peerCalls.describe, null, transferRequestMs);
    if ((reply?.applyingMs ?? 0) < behindMs) return successor;
    throw new CodedError('not_ready', `${successor} is still applying earlier writes`, {
      hint: 'Try again when "stockade nodes" shows that it has caught up.',
    });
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
