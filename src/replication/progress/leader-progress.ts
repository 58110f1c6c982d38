// Judges a leader by whether writes advance. Raft replaces only a leader that stops sending
// heartbeats, and those need neither the disk, the writer, nor a link that carries large packets.
//
// A write waits for two things: this node's storage, and a quorum that takes its entry. If either
// has stalled, the leader raises `writes_stalled` and gives up leading:
//
//   1. It hands over to a voter that can serve. That needs a voter with the whole log.
//   2. If the log does not reach the others, it steps down, and they elect one of themselves.
//
// It also hands over if its disk stays far slower than those of a quorum of others.
//
// A change of leader has a cost, and a cluster without a leader serves no default reads. So a node
// keeps leading if no other is known to be better off, and waits twice as long after each change
// that did not help.
//
// This module has no I/O and no clock of its own, so the simulator runs it.
import { quorumVote } from '#raft/quorum.ts';
import type { Raft } from '#raft/raft.ts';
import type { NodeId } from '#raft/types.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { DiskLatency } from './disk-latency.ts';
import type { FollowerProgress } from './follower-progress.ts';
import { stallTicks } from './limits.ts';
import type { WriterProgress } from './writer-progress.ts';

/** What a voter has last said about itself. */
export interface VoterCondition {
  /** It could serve writes as the leader. */
  readonly canServe: boolean;
  /** How long one operation of its disk takes. Undefined if it has not said. */
  readonly diskMs: number | undefined;
}

export interface LeaderProgressOptions {
  readonly self: NodeId;
  readonly raft: Pick<Raft, 'softState' | 'membership' | 'stepDown'>;
  readonly writer: Pick<WriterProgress, 'stalledTicks'>;
  readonly followers: Pick<FollowerProgress, 'quorumStalledTicks'>;
  readonly disk: Pick<DiskLatency, 'isSlow' | 'latencyMs'>;
  /**
   * Whether `log_stalled` or `apply_stalled` is active, or an API server has stalled. Each takes
   * about `stallTicks` to show.
   */
  readonly isStorageStalled: () => boolean;
  /** Also for this node. Undefined for a voter that does not respond to heartbeats. */
  readonly conditionOf: (name: NodeId) => VoterCondition | undefined;
  /** Starts a transfer of leadership. Does nothing if no eligible voter can be reached. */
  readonly handOver: (isEligible: (name: NodeId) => boolean) => void;
  /** `raft.electionMs`. */
  readonly electionMs: number;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
}

type Cause = 'quorum' | 'storage';

const advice = 'see "A leader that makes no progress" in docs/guides/operations.md';
const alarmMessages: Readonly<Record<Cause, string>> = {
  quorum: `writes stalled while this node was the leader, because no quorum took its log; check its links, their MTU, and the disks of the other voters; ${advice}`,
  storage: `writes stalled while this node was the leader, because its disk, an API server or its writer made no progress; ${advice}`,
};

/** The longest that a stalled leader waits before it gives up. */
const patienceTicksMax = 160;
/** A former leader keeps the alarm until it has applied a write, or for this long without one. */
const alarmTicks = 60;
/** A disk is far slower than another if it takes this many times as long. */
const slowerFactor = 5;
/** The wait before a second hand-over for a slow disk. It doubles with each further one. */
const slowPatienceTicks = 5;
/** Those hand-overs are forgotten after this many times the wait, without another. */
const slowMemoryFactor = 20;

export class LeaderProgress {
  readonly #options: LeaderProgressOptions;
  /** Why this node has tried to give up leading in the current term, if it has. */
  #givingUp: 'stalled' | 'slow' | undefined;
  #term = 0;
  /** For how many ticks writes may stall before this node gives up leading. */
  #patienceTicks = stallTicks;
  #storageTicks = 0;
  /** For how many ticks its disk has been far slower than those of a quorum, and may be. */
  #slowTicks = 0;
  #slowPatienceTicks = 0;
  #ticksSinceGivingUp = 0;
  #hasAppliedWrite = false;

  constructor(options: LeaderProgressOptions) {
    this.#options = options;
  }

  /** Call it when this node has applied a write, of any leader. Empty entries prove too little. */
  recordWrite(): void {
    this.#hasAppliedWrite = true;
  }

  /** Call it every `progressTickMs`, after the ticks of its inputs. Then process Raft's output. */
  tick(): void {
    const { raft, alarms, isStorageStalled } = this.#options;
    const { role, term } = raft.softState;
    this.#storageTicks = isStorageStalled() ? Math.max(stallTicks, this.#storageTicks + 1) : 0;
    this.#ticksSinceGivingUp += 1;
    if (role !== 'leader' || term !== this.#term) this.#endLeadership();
    this.#term = term;
    if (this.#hasAppliedWrite) this.#patienceTicks = stallTicks;
    if (this.#ticksSinceGivingUp > slowMemoryFactor * this.#slowPatienceTicks)
      this.#slowPatienceTicks = 0;
    if (role === 'leader') this.#tickAsLeader();
    else if (this.#hasAppliedWrite || this.#ticksSinceGivingUp > alarmTicks)
      alarms.clear('writes_stalled');
    this.#hasAppliedWrite = false;
  }

  #endLeadership(): void {
    if (this.#givingUp === 'stalled') {
      this.#patienceTicks = Math.min(2 * this.#patienceTicks, patienceTicksMax);
    } else if (this.#givingUp === 'slow') {
      // The leader's own work, such as a backup, may be what slows its disk. Without a growing
      // wait, the leadership would circle and that work would never finish.
      this.#slowPatienceTicks = Math.max(2 * this.#slowPatienceTicks, slowPatienceTicks);
    }
    if (this.#givingUp !== undefined) this.#ticksSinceGivingUp = 0;
    this.#givingUp = undefined;
    this.#slowTicks = 0;
  }

  #tickAsLeader(): void {
    const { writer, followers, alarms } = this.#options;
    const quorumTicks = followers.quorumStalledTicks;
    const stalledTicks = Math.max(quorumTicks, writer.stalledTicks, this.#storageTicks);
    if (stalledTicks < stallTicks) {
      this.#givingUp = undefined;
      alarms.clear('writes_stalled');
      this.#handOverIfSlow();
      return;
    }
    const cause = quorumTicks >= stallTicks ? 'quorum' : 'storage';
    alarms.raise('writes_stalled', alarmMessages[cause]);
    if (stalledTicks >= this.#patienceTicks) this.#giveUp(cause);
  }

  #giveUp(cause: Cause): void {
    const { self, raft, conditionOf, handOver } = this.#options;
    // Otherwise the election would fail, and default reads would stop too.
    if (!this.#isQuorum(this.#votesInTime)) return;
    const isOtherVote = (name: NodeId): boolean => name !== self && this.#votesInTime(name);
    const hasTriedHandOver = this.#givingUp === 'stalled';
    this.#givingUp = 'stalled';
    // A node that steps down has the longest log, so the others must do without its vote.
    if (cause === 'quorum' && hasTriedHandOver && this.#isQuorum(isOtherVote)) raft.stepDown();
    else handOver((name) => isOtherVote(name) && conditionOf(name)?.canServe === true);
  }

  #handOverIfSlow(): void {
    const { disk, handOver } = this.#options;
    const isFarSlower = disk.isSlow && this.#isQuorum(this.#isFarFaster);
    this.#slowTicks = isFarSlower ? this.#slowTicks + 1 : 0;
    if (this.#slowTicks <= this.#slowPatienceTicks) return;
    this.#givingUp = 'slow';
    handOver(this.#isFarFaster);
  }

  /** A vote is synced before it is sent, so a slower disk lets every election time out. */
  readonly #votesInTime = (name: NodeId): boolean => {
    const condition = this.#options.conditionOf(name);
    return condition !== undefined && (condition.diskMs ?? 0) < this.#options.electionMs;
  };

  readonly #isFarFaster = (name: NodeId): boolean => {
    const { disk, conditionOf } = this.#options;
    const { canServe = false, diskMs = Number.POSITIVE_INFINITY } = conditionOf(name) ?? {};
    return canServe && slowerFactor * diskMs <= disk.latencyMs && this.#votesInTime(name);
  };

  #isQuorum(isCounted: (name: NodeId) => boolean): boolean {
    return quorumVote(this.#options.raft.membership, isCounted) === 'won';
  }
}
