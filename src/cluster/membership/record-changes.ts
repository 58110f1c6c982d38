// Keeps `Members` in step with the log, and serializes changes to the cluster record. The leader
// proposes each as one configuration entry and waits for its commit before starting the next.

import { CodedError } from '#base/errors.ts';
import type { Clock } from '#base/io/clock.ts';
import { pollUntil, withTimeout } from '#base/io/timers.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import type { ClusterRecord } from '#protocol/member.ts';
import type { MembershipChange } from '#raft/membership.ts';
import type { Raft } from '#raft/raft.ts';
import type { LogIndex, Term } from '#raft/types.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import type { Members } from './members.ts';

/** After this time, the outcome of an uncommitted change is reported as unknown. */
export const changeTimeoutMs = 10_000;

export interface RecordChangesOptions {
  readonly raft: Raft;
  readonly driver: Pick<RaftDriver, 'on' | 'drain'>;
  readonly members: Members;
  readonly clock: Pick<Clock, 'monotonicMs'>;
}

interface Change {
  readonly changes: readonly MembershipChange[];
  readonly record: ClusterRecord;
}

/**
 * Computes a change from the latest record. Returns a reason to retry later, or throws to abort.
 */
type BuildChange = (record: ClusterRecord) => Change | string;

type ChangeOutcome = 'committed' | 'lost' | 'unknown';

interface PendingChange {
  readonly index: LogIndex;
  readonly term: Term;
  readonly done: (outcome: ChangeOutcome) => void;
}

export class RecordChanges {
  /** The last entry that `Members` knows to be committed. */
  commitIndex: number;
  readonly #options: RecordChangesOptions;
  #pending: PendingChange | undefined;
  /** Settles when all queued changes have finished. */
  #queueTail: Promise<unknown> = Promise.resolve();
  #queueLength = 0;

  constructor(options: RecordChangesOptions) {
    const { raft, driver, members } = options;
    this.#options = options;
    this.commitIndex = raft.commitIndex;
    driver.on('append', (entries) => members.appended(entries));
    driver.on('commit', (index) => {
      this.commitIndex = index;
      const pending = this.#pending;
      if (pending !== undefined && pending.index <= index) {
        pending.done(members.termAt(pending.index) === pending.term ? 'committed' : 'lost');
      }
      members.committedTo(index);
    });
    driver.on('snapshot', (index) => {
      if (this.#pending !== undefined && this.#pending.index <= index) this.close();
    });
  }

  /** Stops waiting for the pending change. */
  close(): void {
    this.#pending?.done('unknown');
  }

  /** Whether a change is in progress or queued. */
  get busy(): boolean {
    return this.#queueLength > 0;
  }

  /**
   * Queues a change and waits for its commit.
   * @throws CodedError from `build`, `not_leader`, `not_ready`, or `timeout` if the outcome is
   *   unknown
   */
  change(build: BuildChange): Promise<void> {
    this.#queueLength += 1;
    const result = this.#queueTail.then(() => this.#run(build));
    this.#queueTail = result
      .catch(() => undefined)
      .then(() => {
        this.#queueLength -= 1;
      });
    return result;
  }

  /** A change that leaves Raft's membership as it is. */
  edit(edit: (record: ClusterRecord) => ClusterRecord): Promise<void> {
    return this.change((record) => ({ changes: [], record: edit(record) }));
  }

  async #run(build: BuildChange): Promise<void> {
    const { clock } = this.#options;
    const deadlineMs = clock.monotonicMs() + changeTimeoutMs;
    let obstacle: CodedError | undefined;
    const attempt = async (): Promise<boolean> => {
      obstacle = await this.#attempt(build, deadlineMs - clock.monotonicMs());
      return obstacle === undefined;
    };
    await pollUntil(attempt, changeTimeoutMs, clock);
    if (obstacle !== undefined) throw obstacle;
  }

  /** Returns the error to report if another attempt does no better. */
  async #attempt(build: BuildChange, timeoutMs: number): Promise<CodedError | undefined> {
    const { raft, driver, members } = this.#options;
    if (raft.softState.role !== 'leader') {
      throw new CodedError('not_leader', 'this node is no longer the leader');
    }
    const change = build(members.latest.record);
    if (typeof change === 'string') {
      const hint = 'Try again when it has caught up.';
      return new CodedError('not_ready', change, { applied: 'no', hint });
    }
    const { changes, record } = change;
    // For example, a repeated join request.
    if (changes.length === 0 && record === members.committed) return undefined;
    const proposed = raft.proposeConfiguration(changes, encodeClusterRecord(record));
    if (proposed.kind === 'refused') {
      if (proposed.refusal.kind === 'invalid') throw busyError(proposed.refusal.kind);
      return busyError(proposed.refusal.kind);
    }
    const { promise, resolve } = Promise.withResolvers<ChangeOutcome>();
    this.#pending = { index: proposed.index, term: proposed.term, done: resolve };
    driver.drain();
    const outcome = await withTimeout(promise, timeoutMs, 'unknown');
    this.#pending = undefined;
    if (outcome === 'committed') return undefined;
    if (outcome === 'lost') return busyError('another leader replaced the entry');
    throw new CodedError('timeout', 'the outcome of the change is unknown: no quorum in time', {
      applied: 'unknown',
      hint: 'Check `stockade nodes` when a majority is reachable again.',
    });
  }
}

const busyError = (reason: string): CodedError =>
  new CodedError('not_ready', `the cluster cannot be changed now (${reason})`, {
    applied: 'no',
    hint: 'Another change is in progress, or the leader is new; try again.',
  });
