// Raises `link_stalled` on a node that is cut off from its leader, and on a leader whose entries do
// not reach a running member. One member that is down raises nothing: every restart would do so.
import type { Raft } from '#raft/raft.ts';
import type { NodeId } from '#raft/types.ts';
import type { FollowerProgress } from '#replication/progress/follower-progress.ts';
import { stallTicks } from '#replication/progress/limits.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Transport } from '#transport/transport.ts';
import type { PeerHealth } from './peer-health.ts';

export interface LinkWatchOptions {
  readonly self: NodeId;
  readonly raft: Pick<Raft, 'softState' | 'membership' | 'followers' | 'hasLostLog'>;
  readonly transport: Pick<Transport, 'isUp'>;
  readonly followers: Pick<FollowerProgress, 'stalledTicksOf'>;
  readonly peerHealth: Pick<PeerHealth, 'conditionOf'>;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
}

/** A follower with a slower disk takes no entries for that reason, and has its own alarm. */
const diskMsMax = 1000;

const advice =
  'check that the nodes are running, and the network between them, its firewalls and its MTU';

export class LinkWatch {
  readonly #options: LinkWatchOptions;
  /** Nodes start one after another, so the first has no peers for a while. */
  #hasHadLeader = false;
  #faultyTicks = 0;

  constructor(options: LinkWatchOptions) {
    this.#options = options;
  }

  /** Whether this node has been unable to forward requests to its leader for some seconds. */
  get isCutOff(): boolean {
    return this.#faultyTicks >= stallTicks && this.#unconnectedLeader !== undefined;
  }

  /** Call it every `progressTickMs`. */
  tick(): void {
    const { raft, alarms } = this.#options;
    this.#hasHadLeader ||= raft.softState.leader !== undefined;
    const fault = raft.softState.role === 'leader' ? this.#followersFault() : this.#ownFault();
    this.#faultyTicks = fault === undefined ? 0 : this.#faultyTicks + 1;
    if (fault === undefined) alarms.clear('link_stalled');
    else if (this.#faultyTicks >= stallTicks) alarms.raise('link_stalled', `${fault}; ${advice}`);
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

  #followersFault(): string | undefined {
    const { raft, followers, peerHealth } = this.#options;
    const isStalled = (name: NodeId): boolean => {
      if (followers.stalledTicksOf(name) < stallTicks || raft.hasLostLog(name)) return false;
      const condition = peerHealth.conditionOf(name);
      return condition !== undefined && (condition.diskMs ?? 0) < diskMsMax;
    };
    const names = raft.followers.map(({ node }) => node).filter(isStalled);
    if (names.length === 0) return undefined;
    return `heartbeats reach ${names.join(', ')}, but entries are not acknowledged`;
  }
}
