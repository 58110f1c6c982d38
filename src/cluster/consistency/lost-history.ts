// Handles a data directory that was restored from an older copy and has lost acknowledged entries.
// Raft detects this; here it raises an alarm and stops the affected node from serving. Repair is
// manual, because only an operator knows which history clients rely on.

import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Raft } from '#raft/raft.ts';
import type { Alarm as CoreAlarm } from '#raft/ready.ts';
import type { NodeId } from '#raft/types.ts';

export interface LostHistoryOptions {
  readonly self: string;
  readonly raft: Pick<Raft, 'softState' | 'commitIndex' | 'hasLostLog'>;
  readonly alarms: Alarms;
  /** Kept on disk, because a leader with a compacted log would not reveal the conflict again. */
  readonly storedState: { missingIndex: number };
}

const advice = 'see "A node was started from an old copy" in docs/guides/recovery.md';
const conflictAdvice = `this node has stopped serving until an operator chooses a history: ${advice}`;

/** Maintains the alarm `history_lost`. */
export class LostHistory {
  readonly #options: LostHistoryOptions;
  /** The commit index at which this node has recovered. */
  #missingIndex: number | undefined;
  /** Followers that have lost entries; tracked while this node is the leader. */
  readonly #affectedFollowers = new Set<NodeId>();

  constructor(options: LostHistoryOptions) {
    this.#options = options;
    if (options.storedState.missingIndex === 0) return;
    this.#missingIndex = options.storedState.missingIndex;
    options.alarms.raise(
      'history_lost',
      `the committed history of this node differs from the leader's; ${conflictAdvice}`,
    );
  }

  /** Whether this node's own history differs from the cluster's. */
  get affectsThisNode(): boolean {
    return this.#missingIndex !== undefined;
  }

  /** Handles an alarm from Raft. Returns false if it is not about lost history. */
  onAlarm(alarm: CoreAlarm): boolean {
    const { self, raft, alarms } = this.#options;
    if (alarm.kind === 'committed-entry-contradicted') {
      if (this.#options.storedState.missingIndex > 0) return true;
      this.#missingIndex = Math.max(this.#missingIndex ?? 0, raft.commitIndex + 1);
      this.#options.storedState.missingIndex = this.#missingIndex;
      alarms.raise(
        'history_lost',
        `entry ${alarm.index} is committed here but differs on the leader ${alarm.node}: a data directory was restored from a copy, or a recovery discarded these entries; ${conflictAdvice}`,
      );
      return true;
    }
    if (alarm.kind !== 'acknowledged-entries-lost') return false;
    const { node, acknowledged, lastIndex } = alarm;
    const loss = `acknowledged entries up to ${acknowledged} and has them up to ${lastIndex}`;
    if (node === self) {
      this.#missingIndex = acknowledged;
      alarms.raise('history_lost', `this node ${loss}; it has stopped serving: ${advice}`);
    } else {
      this.#affectedFollowers.add(node);
      alarms.raise('history_lost', `${node} ${loss}; replication to it has stopped: ${advice}`);
    }
    return true;
  }

  /** Clears the alarm once its cause is gone. Called once a second. */
  tick(): void {
    const { raft, alarms } = this.#options;
    const isLeader = raft.softState.role === 'leader';
    // A leader's history is authoritative, and nothing could commit unless it serves.
    if (isLeader || raft.commitIndex >= (this.#missingIndex ?? 0)) this.#missingIndex = undefined;
    if (this.#missingIndex === undefined) this.#options.storedState.missingIndex = 0;
    for (const name of this.#affectedFollowers)
      if (!raft.hasLostLog(name)) this.#affectedFollowers.delete(name);
    if (this.#missingIndex === undefined && this.#affectedFollowers.size === 0)
      alarms.clear('history_lost');
  }
}
