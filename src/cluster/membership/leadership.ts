// Leadership transfers requested by an operator or needed for a membership change. These are only
// requests: the Raft election decides the result.

import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { CodedError } from '#errors.ts';
import { isNodeName, type NodeName } from '#identity/names.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import type { Raft } from '#raft/raft.ts';
import { type NodeId, nodeId } from '#raft/types.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { Transport } from '#transport/transport.ts';

/** The target that means any voter. An empty target means the caller. */
const anyVoter = '?';

/** How long the leader may take to acknowledge a transfer request. */
const transferRequestMs = 1000;
/** How long the transfer may then take. */
const transferMs = 5000;
const pollIntervalMs = 25;

export interface LeadershipContext {
  readonly self: NodeName;
  readonly raft: Raft;
  readonly transport: Pick<Transport, 'isUp' | 'call'>;
  readonly log: Pick<Logger, 'info' | 'warn'>;
  readonly monotonicMs: () => number;
  /** Transfers leadership to a voter (empty for any) and waits up to `waitMs` for a new leader. */
  readonly stepDown: (to: string, waitMs: number) => Promise<{ kind: 'done' } | BackendRefusal>;
}

export class Leadership {
  readonly #context: LeadershipContext;
  #closed = false;

  constructor(context: LeadershipContext) {
    this.#context = context;
  }

  /** Aborts pending attempts to become leader. */
  close(): void {
    this.#closed = true;
  }

  /** @throws CodedError `not_leader` if this node is not a voter, `shutting_down` */
  requireVoter(): void {
    const { raft, self } = this.#context;
    if (!raft.membership.voters.includes(nodeId(self))) {
      throw new CodedError('not_leader', `${self} is not a voter and cannot change the cluster`, {
        hint: 'Run the command on a voter.',
      });
    }
    if (this.#closed) throw new CodedError('shutting_down', 'this node is stopping');
  }

  /**
   * Asks for leadership until this node has it, or `isNeeded` turns false.
   * @throws CodedError `not_leader` if it is not a voter, `no_leader`, `shutting_down`
   */
  async acquire(deadlineMs: number, isNeeded = (): boolean => true): Promise<void> {
    const { raft, self, monotonicMs } = this.#context;
    let retryAtMs = 0;
    while (raft.softState.role !== 'leader' && isNeeded()) {
      this.requireVoter();
      if (monotonicMs() > deadlineMs) {
        throw new CodedError('no_leader', `${self} could not take over the leadership in time`, {
          hint: 'Check that a majority of the voters are running and connected, then try again.',
        });
      }
      if (monotonicMs() >= retryAtMs) {
        retryAtMs = monotonicMs() + transferRequestMs;
        void this.#requestTransfer('', transferRequestMs);
      }
      await pause();
    }
  }

  /**
   * Transfers leadership to the voter `to`, or to any other voter if empty. Returns the new leader.
   * @throws CodedError `bad_request` if `to` is not a voter, `unreachable`, `no_leader`, `timeout`
   */
  async transfer(to: string): Promise<string> {
    const { raft, self, stepDown, monotonicMs } = this.#context;
    if (raft.membership.learners.includes(nodeId(self))) {
      throw new CodedError(
        'not_leader',
        `${self} is not a voter and cannot transfer the leadership`,
        {
          hint: 'Run the command on a voter.',
        },
      );
    }
    const previousLeader = raft.softState.leader;
    if (to === self) await this.acquire(monotonicMs() + transferMs);
    else if (raft.softState.role === 'leader') throwIfRefused(await stepDown(to, transferMs));
    else if (to !== previousLeader || to === '') {
      const refusal = await this.#requestTransfer(to === '' ? anyVoter : to, transferMs);
      if (refusal !== '') throw new CodedError('unreachable', refusal);
    }
    const isNewLeader = (leader: NodeId): boolean =>
      to === '' ? leader !== previousLeader : leader === to;
    const leader = await this.#waitForLeader(transferMs, isNewLeader);
    if (leader !== undefined) return leader;
    throw new CodedError(
      'timeout',
      `the leadership transfer${to === '' ? '' : ` to ${to}`} has not completed`,
      {
        hint: 'Check the current leader with: stockade nodes',
      },
    );
  }

  /**
   * Steps down if this node is the leader. Returns the leader.
   * @throws CodedError if no other node becomes leader
   */
  async resign(): Promise<NodeName> {
    const { raft, self, stepDown } = this.#context;
    if (raft.softState.role === 'leader') throwIfRefused(await stepDown('', transferMs));
    // A former leader learns of its successor only after the election.
    const leader = await this.#waitForLeader(transferMs, (name) => name !== nodeId(self));
    if (leader !== undefined && isNodeName(leader)) return leader;
    throw new CodedError('no_leader', 'no other node became leader');
  }

  /** Waits for a leader that satisfies `predicate`. Returns undefined after `waitMs`. */
  async #waitForLeader(
    waitMs: number,
    predicate: (leader: NodeId) => boolean,
  ): Promise<NodeId | undefined> {
    const { raft, monotonicMs } = this.#context;
    const deadlineMs = monotonicMs() + waitMs;
    for (;;) {
      const { leader } = raft.softState;
      if (leader !== undefined && predicate(leader)) return leader;
      if (monotonicMs() > deadlineMs) return undefined;
      await pause();
    }
  }

  /** Handles a peer's transfer request. Returns false for other methods. */
  handleCall(
    from: NodeName,
    method: number,
    payload: Buffer,
    reply: (payload: Uint8Array) => void,
  ): boolean {
    if (method !== peerCalls.transferLeadership) return false;
    const target = payload.toString('utf8');
    if (target === '') {
      void this.#transferTo(from);
      reply(Buffer.alloc(0));
      return true;
    }
    const { stepDown, log } = this.#context;
    log.info({ to: target, requestedBy: from }, 'leadership transfer requested');
    void stepDown(target === anyVoter ? '' : target, 0).then((result) => {
      reply(Buffer.from(result.kind === 'done' ? '' : result.message));
    });
    return true;
  }

  async #transferTo(to: NodeName): Promise<void> {
    const { stepDown, log } = this.#context;
    const result = await stepDown(to, 0);
    if (result.kind === 'done') log.info({ to }, 'transferring leadership on request');
  }

  /** Requests a transfer from the leader. Returns the error message, or '' on success. */
  #requestTransfer(target: string, waitMs: number): Promise<string> {
    const { raft, transport } = this.#context;
    const { leader } = raft.softState;
    if (leader === undefined || !isNodeName(leader)) return Promise.resolve('there is no leader');
    return new Promise((resolve) => {
      transport.call(leader, peerCalls.transferLeadership, Buffer.from(target), waitMs, (reply) => {
        resolve(reply.kind === 'reply' ? reply.payload.toString('utf8') : reply.reason);
      });
    });
  }
}

/** The pause between two looks at a condition. */
export const pause = (): Promise<void> =>
  new Promise((resolve) => setTimeout(resolve, pollIntervalMs));

/** Throws a refusal as a CodedError. */
const throwIfRefused = (reply: { kind: 'done' } | BackendRefusal): void => {
  if (reply.kind === 'refused') throw new CodedError(reply.code, reply.message);
};
