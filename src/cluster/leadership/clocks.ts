// Compares the voters' clocks. Consensus does not use them, but 'now' in a write is the leader's
// time. A node cannot know that its own clock is wrong, so the leader measures each against the
// median, and tells the follower in its heartbeats. `clock_differs` is therefore active on the node
// with the wrong clock, whichever node leads.
//
// This module has no I/O and no clock of its own, so the simulator runs it.
import { StallCounter } from '#base/io/stall-counter.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Heartbeat } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import type { NodeId } from '#raft/types.ts';
import type { Followers } from './followers.ts';
import { confirmTicks, stallTicks } from './limits.ts';

/** A clock this far from the median is wrong. */
const skewMsMax = 2000;
/** A leader this far from the median gives way to a fit voter. */
const leaderSkewMsMax = 10_000;

const advice = 'check its time synchronisation (chrony, systemd-timesyncd)';

export interface ClocksOptions {
  readonly self: NodeId;
  readonly raft: Pick<Raft, 'softState' | 'membership'>;
  readonly followers: Pick<Followers, 'reportOf'>;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
}

/** Maintains the alarm `clock_differs`. */
export class Clocks {
  readonly #options: ClocksOptions;
  readonly #leader = new StallCounter();
  /** On the leader: by how much each wrong clock is ahead of the median. */
  #skewsMs: ReadonlyMap<NodeId, number> = new Map();
  /** A heartbeat reply that was delayed looks like a clock that is behind, but only once. */
  readonly #difference = new StallCounter();
  /** On a follower: `clockSkewMs` of the last heartbeat. */
  #reportedSkewMs = 0;

  constructor(options: ClocksOptions) {
    this.#options = options;
  }

  /** On the leader. */
  isWrong(name: NodeId): boolean {
    return this.#skewsMs.has(name);
  }

  /** On the leader: whether its own clock is a reason to give way. */
  get isFarOff(): boolean {
    return Math.abs(this.#skewsMs.get(this.#options.self) ?? 0) > leaderSkewMsMax;
  }

  annotate(heartbeat: Heartbeat): Heartbeat {
    const skewMs = this.#skewsMs.get(heartbeat.to);
    if (skewMs === undefined || this.#difference.ticks < confirmTicks) return heartbeat;
    return { ...heartbeat, clockSkewMs: Math.round(Math.abs(skewMs)) };
  }

  receive({ from, clockSkewMs = 0 }: Heartbeat): void {
    if (from === this.#options.raft.softState.leader) this.#reportedSkewMs = clockSkewMs;
  }

  /** Call it every `rankingTickMs`. */
  tick(): void {
    const { raft, alarms } = this.#options;
    const { role, term, leader } = raft.softState;
    this.#leader.tick(leader && term);
    this.#skewsMs = role === 'leader' ? this.#measure() : new Map();
    this.#difference.tick(this.#skewsMs.size > 0 ? term : undefined);
    if (role === 'leader') this.#reportedSkewMs = 0;
    const message = this.#describe();
    if (message !== undefined) alarms.raise('clock_differs', `${message}: ${advice}`);
    // A new leader needs some ticks to measure the clocks.
    else if (this.#leader.ticks > stallTicks + confirmTicks) alarms.clear('clock_differs');
  }

  /** Needs readings from a quorum of voters. */
  #measure(): ReadonlyMap<NodeId, number> {
    const { self, raft, followers } = this.#options;
    const { voters } = raft.membership;
    const offsets = voters.flatMap((name) => {
      const offsetMs = name === self ? 0 : followers.reportOf(name)?.clockOffsetMs;
      return offsetMs === undefined ? [] : [{ name, offsetMs }];
    });
    if (offsets.length * 2 <= voters.length) return new Map();
    const medianMs = medianOf(offsets.map(({ offsetMs }) => offsetMs));
    const skews = offsets.map(({ name, offsetMs }) => [name, offsetMs - medianMs] as const);
    return new Map(skews.filter(([, skewMs]) => Math.abs(skewMs) > skewMsMax));
  }

  #describe(): string | undefined {
    const { self } = this.#options;
    if (this.#reportedSkewMs > 0)
      return `${describeClock(self, this.#reportedSkewMs)} from the median of the cluster`;
    if (this.#difference.ticks < confirmTicks) return undefined;
    const parts = [...this.#skewsMs].map(
      ([name, skewMs]) => `${describeClock(name, skewMs)} ${skewMs > 0 ? 'ahead of' : 'behind'}`,
    );
    return `${parts.join(', ')} the median of the cluster`;
  }
}

const medianOf = (values: readonly number[]): number => {
  const sorted = values.toSorted((a, b) => a - b);
  const at = (position: number): number => sorted[Math.floor(position)] ?? 0;
  return (at((sorted.length - 1) / 2) + at(sorted.length / 2)) / 2;
};

/** Rounds to seconds, so that jitter does not change the text of the alarm. */
const describeClock = (name: NodeId, skewMs: number): string =>
  `the clock of ${name} is about ${Math.round(Math.abs(skewMs) / 1000)} s`;
