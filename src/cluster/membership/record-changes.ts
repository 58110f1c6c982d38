// Serializes changes to the cluster record. The leader proposes each as one configuration entry and
// waits for its commit before starting the next.

import { CodedError } from '#errors.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import type { ClusterRecord } from '#protocol/member.ts';
import type { MembershipChange } from '#raft/membership.ts';
import type { Raft } from '#raft/raft.ts';
import type { Refusal } from '#raft/ready.ts';
import type { LogIndex, Term } from '#raft/types.ts';
import { pause } from './leadership.ts';
import type { Members } from './members.ts';

/** After this time, the outcome of an uncommitted change is reported as unknown. */
export const changeTimeoutMs = 10_000;

interface RecordContext {
  readonly raft: Raft;
  readonly members: Members;
  /** Processes the pending output of the Raft core. */
  readonly drain: () => void;
  readonly monotonicMs: () => number;
}

interface Change {
  readonly changes: readonly MembershipChange[];
  readonly record: ClusterRecord;
}

/**
 * Computes a change from the latest record. Returns a reason to retry later, or throws to abort.
 */
export type BuildChange = (record: ClusterRecord) => Change | string;

type ChangeOutcome = 'committed' | 'lost' | 'unknown';

interface PendingChange {
  readonly index: LogIndex;
  readonly term: Term;
  readonly done: (outcome: ChangeOutcome) => void;
}

export class RecordChanges {
  readonly #context: RecordContext;
  /** The last entry that `Members` knows to be committed. */
  commitIndex: number;
  #pending: PendingChange | undefined;
  /** Settles when all queued changes have finished. */
  #queueTail: Promise<unknown> = Promise.resolve();
  #queueLength = 0;

  constructor(context: RecordContext) {
    this.#context = context;
    this.commitIndex = context.raft.commitIndex;
  }

  /** Stops waiting for the pending change at shutdown. */
  close(): void {
    this.#pending?.done('unknown');
  }

  /** Whether a change is in progress or queued. */
  get busy(): boolean {
    return this.#queueLength > 0;
  }

  /** Advances the commit index. Must be called before `Members.committedTo`. */
  committed(index: LogIndex): void {
    this.commitIndex = index;
    const proposed = this.#pending;
    if (proposed === undefined || index < proposed.index) return;
    const isSameTerm = this.#context.members.termAt(proposed.index) === proposed.term;
    proposed.done(isSameTerm ? 'committed' : 'lost');
  }

  /** Called after a snapshot is installed. The outcome of a change that it covers is unknown. */
  snapshotInstalled(index: LogIndex): void {
    if (this.#pending !== undefined && this.#pending.index <= index) {
      this.#pending.done('unknown');
    }
  }

  /**
   * Queues a change and waits for its commit.
   * @throws CodedError from `build`, `not_leader`, `not_ready`, or `timeout` if the
   *   outcome is unknown
   */
  change(build: BuildChange): Promise<void> {
    this.#queueLength += 1;
    const result = this.#queueTail.then(() => this.#attempt(build));
    this.#queueTail = result
      .catch(() => undefined)
      .then(() => {
        this.#queueLength -= 1;
      });
    return result;
  }

  async #attempt(build: BuildChange): Promise<void> {
    const { raft, members, drain, monotonicMs } = this.#context;
    const deadlineMs = monotonicMs() + changeTimeoutMs;
    for (;;) {
      if (raft.softState.role !== 'leader') throw notLeaderError();
      const change = build(members.latest.record);
      if (typeof change === 'string') {
        if (monotonicMs() > deadlineMs) throw notReadyError(change);
        await pause();
        continue;
      }
      const { changes, record } = change;
      // For example, a repeated join request.
      if (changes.length === 0 && record === members.committed) return;
      const proposed = raft.proposeConfiguration(changes, encodeClusterRecord(record));
      drain();
      if (proposed.kind === 'accepted') {
        const outcome = await this.#waitForOutcome(proposed.index, proposed.term, deadlineMs);
        if (outcome === 'committed') return;
        if (outcome === 'unknown') throw unknownOutcomeError();
      } else if (proposed.refusal.kind === 'invalid' || monotonicMs() > deadlineMs) {
        throw refusalError(proposed.refusal);
      } else {
        await pause();
      }
    }
  }

  #waitForOutcome(index: LogIndex, term: Term, deadlineMs: number): Promise<ChangeOutcome> {
    return new Promise((resolve) => {
      const timer = setTimeout(
        () => this.#pending?.done('unknown'),
        deadlineMs - this.#context.monotonicMs(),
      );
      const done = (outcome: ChangeOutcome): void => {
        clearTimeout(timer);
        this.#pending = undefined;
        resolve(outcome);
      };
      // In a single-node cluster the entry may already be committed.
      if (this.#context.raft.commitIndex >= index) {
        done(this.#context.members.termAt(index) === term ? 'committed' : 'lost');
      } else this.#pending = { index, term, done };
    });
  }
}

const unknownOutcomeError = (): CodedError =>
  new CodedError('timeout', 'the outcome of the change is unknown: no quorum in time', {
    applied: 'unknown',
    hint: 'Check `stockade nodes` when a majority is reachable again.',
  });

const notLeaderError = (): CodedError =>
  new CodedError('not_leader', 'this node is no longer the leader');

const notReadyError = (reason: string): CodedError =>
  new CodedError('not_ready', reason, { applied: 'no', hint: 'Try again when it has caught up.' });

const refusalError = (refusal: Refusal): CodedError =>
  new CodedError('not_ready', `the cluster cannot be changed now (${refusal.kind})`, {
    applied: 'no',
    hint: 'Another change is in progress, or the leader is new; try again.',
  });
