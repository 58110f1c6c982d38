// A data directory that was put back from an older copy has forgotten what it had acknowledged. The
// core refuses to go on from there, whatever side it is on; here this becomes an alarm, and a node
// that it befell serves no more. Nothing is repaired: the other history may be the one that clients
// were promised, and only a person knows which directory was put back.

import type { Alarm as CoreAlarm } from '#raft/alarm.ts';
import type { Raft } from '#raft/raft.ts';
import type { Alarms } from '#telemetry/alarms.ts';

/** What it needs of the node. */
export interface LostHistoryOptions {
  readonly self: string;
  readonly raft: Pick<Raft, 'softState' | 'commitIndex'>;
  readonly alarms: Alarms;
  /** The names of all members. */
  readonly members: () => readonly string[];
  /** Outlives a restart, behind which a leader that has trimmed its log contradicts nothing. */
  readonly memory: { missingIndex: number };
}

const advice = 'see "A data directory was put back from a copy" in docs/DISASTERS.md';
const undecided = `this node serves no more until somebody has decided which history counts: ${advice}`;

/** See the head of this file. */
export class LostHistory {
  readonly #options: LostHistoryOptions;
  /** This node is well again when so much is committed here. */
  #missing: number | undefined;
  /** Other nodes that forgot, as long as this one leads. */
  readonly #forgetful = new Set<string>();

  constructor(options: LostHistoryOptions) {
    this.#options = options;
    if (options.memory.missingIndex === 0) return;
    this.#missing = options.memory.missingIndex;
    options.alarms.raise(
      'history_lost',
      `what is committed here was found to be another history than the leader's; ${undecided}`,
    );
  }

  /** Whether this node's own data is not what the cluster goes on from. */
  get isHere(): boolean {
    return this.#missing !== undefined;
  }

  /** The core saw something; true when it was this, and is told. */
  heard(alarm: CoreAlarm): boolean {
    const { self, raft, alarms } = this.#options;
    if (alarm.kind === 'committed-entry-contradicted') {
      if (this.#options.memory.missingIndex > 0) return true;
      this.#missing = Math.max(this.#missing ?? 0, raft.commitIndex + 1);
      this.#options.memory.missingIndex = this.#missing;
      alarms.raise(
        'history_lost',
        `entry ${alarm.index} is committed here and is another one at ${alarm.node}, which leads: data directories were put back, here or there, or a recovery went on without these entries; ${undecided}`,
      );
      return true;
    }
    if (alarm.kind !== 'acknowledged-entries-lost') return false;
    const { node, acknowledged, lastIndex } = alarm;
    const what = `acknowledged entries up to ${acknowledged} and has them up to ${lastIndex}`;
    if (node === self) {
      this.#missing = acknowledged;
      alarms.raise('history_lost', `this node ${what}; it serves no more: ${advice}`);
    } else {
      this.#forgetful.add(node);
      alarms.raise('history_lost', `${node} ${what}; it is sent nothing more: ${advice}`);
    }
    return true;
  }

  /** Once a second: whether it is over. */
  look(): void {
    const { raft, alarms, members } = this.#options;
    const leads = raft.softState.role === 'leader';
    // What a leader has is the history from now on; without its service nothing could be committed.
    if (leads || raft.commitIndex >= (this.#missing ?? 0)) this.#missing = undefined;
    if (this.#missing === undefined) this.#options.memory.missingIndex = 0;
    const names = leads ? members() : [];
    for (const name of this.#forgetful) if (!names.includes(name)) this.#forgetful.delete(name);
    if (this.#missing === undefined && this.#forgetful.size === 0) alarms.clear('history_lost');
  }
}
