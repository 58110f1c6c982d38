// Raises `writes_stalled` on a leader whose writes do not advance. Raises `link_stalled` on a voter
// that is cut off from its leader, and on a leader whose entries do not reach a running voter.
//
// Both alarms page. So one member that is down raises nothing, as every restart would do so. Nor
// does the link of a read replica, on which no write depends: that node reports "not ready".
import { StallCounter } from '#base/io/stall-counter.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Raft } from '#raft/raft.ts';
import type { NodeId } from '#raft/types.ts';
import type { Transport } from '#replication/transport/transport.ts';
import type { Followers } from './followers.ts';
import { confirmTicks, stallTicks } from './limits.ts';
import type { Ranking } from './ranking.ts';
import type { Faults } from './ranks.ts';

export interface StallAlarmsOptions {
  readonly self: NodeId;
  readonly raft: Pick<Raft, 'softState' | 'membership' | 'hasLostLog'>;
  readonly transport: Pick<Transport, 'isUp'>;
  readonly followers: Pick<Followers, 'isStalled' | 'isQuorumStalled' | 'canAppend'>;
  readonly ranking: Pick<Ranking, 'hasGivenUpWriting'>;
  readonly faults: () => Faults;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
}

const writesAdvice = 'see "Who leads" in docs/guides/operations.md';
const linkAdvice =
  'check that the nodes are running, and the network between them, its firewalls and its MTU';

export class StallAlarms {
  readonly #options: StallAlarmsOptions;
  readonly #writes = new StallCounter();
  readonly #link = new StallCounter();
  /** Nodes start one after another, so the first has no peers for a while. */
  #hasHadLeader = false;

  constructor(options: StallAlarmsOptions) {
    this.#options = options;
  }

  /** Whether this node has been unable to forward requests to its leader for some seconds. */
  get isCutOff(): boolean {
    return this.#hasLinkFaultLasted && this.#unconnectedLeader !== undefined;
  }

  /** Call it every `rankingTickMs`, before the ranking can end the leadership. */
  tick(): void {
    const { role, leader } = this.#options.raft.softState;
    this.#hasHadLeader ||= leader !== undefined;
    this.#updateWritesAlarm(role === 'leader');
    this.#updateLinkAlarm(role === 'leader' ? this.#followersFault() : this.#ownFault());
  }

  #updateWritesAlarm(isLeader: boolean): void {
    const { ranking, faults, alarms } = this.#options;
    const cause = isLeader ? this.#causeOfStall() : undefined;
    this.#writes.tick(cause && 'stalled');
    const lasts = isLeader ? cause !== undefined : ranking.hasGivenUpWriting || faults().logStalled;
    if (!lasts) alarms.clear('writes_stalled');
    else if (this.#writes.ticks >= confirmTicks) {
      const message = `writes stalled while this node was the leader, because ${cause}`;
      alarms.raise('writes_stalled', `${message}; ${writesAdvice}`);
    }
  }

  #causeOfStall(): string | undefined {
    const { followers, faults } = this.#options;
    if (followers.isQuorumStalled)
      return 'no quorum took its log; check its links, their MTU, and the disks of the other voters';
    const { logStalled, processStalled } = faults();
    if (!logStalled && !processStalled) return undefined;
    return 'its disk, an API server or its writer made no progress';
  }

  #updateLinkAlarm(fault: string | undefined): void {
    const { self, raft, alarms } = this.#options;
    this.#link.tick(fault && 'faulty');
    if (fault === undefined || !raft.membership.voters.includes(self)) alarms.clear('link_stalled');
    else if (this.#hasLinkFaultLasted) alarms.raise('link_stalled', `${fault}; ${linkAdvice}`);
  }

  get #hasLinkFaultLasted(): boolean {
    return this.#link.ticks >= stallTicks + confirmTicks;
  }

  get #unconnectedLeader(): NodeId | undefined {
    const { self, raft, transport } = this.#options;
    const { leader } = raft.softState;
    return leader === undefined || leader === self || transport.isUp(leader) ? undefined : leader;
  }

  #ownFault(): string | undefined {
    const { self, raft, transport } = this.#options;
    if (raft.softState.leader !== undefined) {
      const leader = this.#unconnectedLeader;
      return leader && `this node has no connection for entries to its leader ${leader}`;
    }
    const unreached = raft.membership.voters.filter(
      (name) => name !== self && !transport.isUp(name),
    );
    if (unreached.length === 0 || !this.#hasHadLeader) return undefined;
    return `this node has no leader, and cannot reach ${unreached.join(', ')}`;
  }

  /** A voter that takes no entries because of its disk has its own alarm. */
  #followersFault(): string | undefined {
    const { raft, followers } = this.#options;
    const names = raft.membership.voters.filter(
      (name) => followers.isStalled(name) && followers.canAppend(name) && !raft.hasLostLog(name),
    );
    if (names.length === 0) return undefined;
    return `heartbeats reach ${names.join(', ')}, but entries are not acknowledged`;
  }
}
