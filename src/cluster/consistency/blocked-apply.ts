// Gets a node past a committed entry that its writer cannot apply as the entry's leader did,
// because their engines differ (db/writer/state-machine.ts). The database is correct but ends
// before that entry, so nothing is stored: a restart with a matching engine simply applies it.
//
// Until then the node serves nothing, but it votes, appends and enforces the committed users and
// deny list. As a follower it takes a snapshot from the leader. It may still win an election,
// because it may have the longest log; only a voter that has the entry may succeed it.
//
// This module has no I/O and no clock of its own, so the simulator runs it.

import { backoffMs } from '#base/io/timers.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { BlockedEntry } from '#db/writer/writer.ts';
import type { Raft } from '#raft/raft.ts';
import type { NodeId } from '#raft/types.ts';

export interface BlockedApplyOptions {
  readonly raft: Pick<Raft, 'softState'>;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly monotonicMs: () => number;
  /** Asks for a snapshot that includes the entry at `index`. The leader may decline. */
  readonly requestSnapshot: (leader: NodeId, index: number) => void;
}

/**
 * Each snapshot copies the whole database, and clients may keep sending statements that block this
 * node again. The pause between requests therefore doubles, until the leader changes.
 */
const pause = { firstMs: 500, maxMs: 5 * 60_000 };

const advice = 'if every node has this alarm, see "An entry is blocked" in docs/guides/recovery.md';

/** Maintains the alarm `apply_blocked`. */
export class BlockedApply {
  readonly #options: BlockedApplyOptions;
  #lastRequest:
    | { readonly term: number; readonly atMs: number; readonly count: number }
    | undefined;

  constructor(options: BlockedApplyOptions) {
    this.#options = options;
  }

  /** Call it once a second, and as soon as an entry is blocked. */
  tick(blocked: BlockedEntry | undefined): void {
    const { raft, alarms } = this.#options;
    if (blocked === undefined) {
      alarms.clear('apply_blocked');
      return;
    }
    const { index, reason } = blocked;
    alarms.raise(
      'apply_blocked',
      `entry ${index} ${reason}; this node serves no requests until it is upgraded or has a snapshot from a node that applied the entry; ${advice}`,
    );
    const { role, leader, term } = raft.softState;
    if (role !== 'leader' && leader !== undefined) this.#maybeRequestSnapshot(leader, term, index);
  }

  #maybeRequestSnapshot(leader: NodeId, term: number, index: number): void {
    const atMs = this.#options.monotonicMs();
    const last = this.#lastRequest?.term === term ? this.#lastRequest : undefined;
    if (last !== undefined && atMs - last.atMs < backoffMs(pause, last.count)) return;
    const isRepeat = last !== undefined && atMs - last.atMs < 2 * pause.maxMs;
    this.#lastRequest = { term, atMs, count: isRepeat ? last.count + 1 : 1 };
    this.#options.requestSnapshot(leader, index);
  }
}
