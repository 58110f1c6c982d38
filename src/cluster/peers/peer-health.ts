// The leader polls the other voters for their clock, apply progress and disk state. Consensus does
// not use clocks, but 'now' in a write is the leader's time. Clock skew therefore raises an alarm,
// and a leader whose clock is far off steps down. This is a call rather than a heartbeat field so
// that the round trip bounds the error and the Raft core needs no clock.
// The voters also say if they could serve. A leader whose API fails hands over to one that can.
import type { Leadership } from '#cluster/membership/leadership.ts';
import type { NodeName } from '#identity/names.ts';
import type { Clock } from '#io/clock.ts';
import type { Raft } from '#raft/raft.ts';
import { type NodeId, nodeId } from '#raft/types.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { VoterCondition } from '#replication/progress/leader-progress.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Transport } from '#transport/transport.ts';
import { type PeerCalls, peerCalls } from './peer-calls.ts';

export const healthPollIntervalMs = 1000;
/** A slower response is too imprecise for comparing clocks. */
const roundTripMsMax = 1000;
/** How long a response stays valid. */
const reportTtlMs = 5000;
/** A clock this far from the median raises an alarm. */
const skewMsMax = 2000;
/** A leader this far ahead of the median, or behind a majority, steps down. */
const leaderSkewMsMax = 10_000;
/** A voter whose database has stalled this long is not chosen for a leadership transfer. */
const stalledMsMax = 1000;
/** Nor is one whose disk takes this long for one operation, if there is another. */
const diskMsMax = 500;
/** A running member sends at least a keepalive each second. */
const silentMsMax = 2000;

export interface PeerHealthOptions {
  readonly self: NodeName;
  readonly raft: Pick<Raft, 'softState' | 'membership' | 'reportStalled'>;
  readonly transport: Pick<Transport, 'isUp' | 'silentMs'>;
  readonly calls: PeerCalls;
  readonly feed: Pick<ApplyFeed, 'stalledMs'>;
  readonly disk: { readonly canAppend: boolean; setFullVoters(names: readonly string[]): void };
  /** How long one operation of this node's disk takes, or the current one has taken. */
  readonly diskMs: () => number;
  readonly leadership: Pick<Leadership, 'resign' | 'reportServing'>;
  readonly apiHealth: { readonly isRunning: boolean; readonly isFailing: boolean };
  /** Whether this node is ready, is not stopping, and would accept at least a DELETE. */
  readonly acceptsWrites: () => boolean;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly clock: Pick<Clock, 'wallMs' | 'monotonicMs'>;
}

interface HealthReport extends VoterCondition {
  /** The peer's clock minus this node's. */
  readonly offsetMs: number;
  readonly atMs: number;
  readonly isFull: boolean;
  readonly stalledMs: number;
}

export class PeerHealth {
  readonly #options: PeerHealthOptions;
  readonly #reports = new Map<string, HealthReport>();

  constructor(options: PeerHealthOptions) {
    this.#options = options;
    options.calls.serve(peerCalls.health, () => this.#describeSelf());
  }

  /**
   * On the leader: what a member has last reported. Undefined if nothing at all arrives from the
   * member. The report of a fault expires: a link that stalls the log stalls the reports too, so
   * the leader would never learn that the fault has ended.
   */
  conditionOf(name: string): VoterCondition | undefined {
    const { self, transport } = this.#options;
    if (name === self) return conditionFrom(this.#describeSelf());
    if (transport.silentMs(name) > silentMsMax) return undefined;
    const last = this.#reports.get(name);
    if (last !== undefined && isFitToLead(last)) return last;
    return this.#recentReport(name) ?? { canServe: true, diskMs: undefined };
  }

  /** On the leader: for how long a voter has been applying its next entries, if that is known. */
  applyingMsOf(name: string): number | undefined {
    return this.#recentReport(name)?.stalledMs;
  }

  /** Evaluates the last responses and polls again. Call it every `healthPollIntervalMs`. */
  poll(): void {
    const { raft, alarms, disk, apiHealth } = this.#options;
    if (raft.softState.role !== 'leader') {
      this.#reports.clear();
      alarms.clear('clock_differs');
      disk.setFullVoters([]);
      return;
    }
    this.#checkClocks();
    this.#checkDisks();
    this.#expireStalls();
    if (apiHealth.isFailing) this.#resign();
    void this.refresh();
  }

  /** On the leader: asks the other voters, and waits up to a second for them. Never rejects. */
  async refresh(): Promise<void> {
    const { raft, transport, self } = this.#options;
    if (raft.softState.role !== 'leader') return;
    const peers = raft.membership.voters.filter(
      (name) => name !== nodeId(self) && transport.isUp(name),
    );
    await Promise.all(peers.map((name) => this.#request(name)));
  }

  #describeSelf() {
    const { feed, disk, diskMs, apiHealth, acceptsWrites, clock } = this.#options;
    return {
      wallMs: clock.wallMs(),
      stalledMs: Math.round(feed.stalledMs),
      isFull: !disk.canAppend,
      canServe: apiHealth.isRunning && !apiHealth.isFailing && acceptsWrites(),
      diskMs: Math.round(diskMs()),
    };
  }

  /** Only to a voter that has just said it can serve. Any other might hand it straight back. */
  #resign(): void {
    void this.#options.leadership.resign((name) => this.#recentReport(name)?.canServe === true);
  }

  async #request(name: NodeId): Promise<void> {
    const { raft, calls, leadership, clock } = this.#options;
    const requestedMs = clock.monotonicMs();
    const health = await calls.tryCall(name, peerCalls.health, null, roundTripMsMax);
    if (health === undefined) return;
    const atMs = clock.monotonicMs();
    const halfWayMs = clock.wallMs() - (atMs - requestedMs) / 2;
    const { isFull, stalledMs } = health;
    const offsetMs = health.wallMs - halfWayMs;
    const { canServe, diskMs } = conditionFrom(health);
    this.#reports.set(name, { offsetMs, atMs, isFull, stalledMs, canServe, diskMs });
    leadership.reportServing(name, isFitToLead({ canServe, diskMs }));
    raft.reportStalled(name, stalledMs >= stalledMsMax);
  }

  #recentReport(name: string): HealthReport | undefined {
    const health = this.#reports.get(name);
    return health !== undefined && this.#options.clock.monotonicMs() - health.atMs <= reportTtlMs
      ? health
      : undefined;
  }

  /** Raft refuses a transfer to a stalled voter, which must not outlast the voter's report. */
  #expireStalls(): void {
    const { raft } = this.#options;
    for (const name of raft.membership.voters) {
      const hasExpired = this.#reports.has(name) && this.#recentReport(name) === undefined;
      if (hasExpired) raft.reportStalled(name, false);
    }
  }

  /**
   * Voters with full disks still acknowledge heartbeats, so writes would wait until they time out.
   */
  #checkDisks(): void {
    const { raft, self, disk, transport } = this.#options;
    const { voters } = raft.membership;
    const fullVoters = voters.filter((name) => this.#recentReport(name)?.isFull === true);
    const writableVoters = voters.filter(
      (name) => name === nodeId(self) || (transport.isUp(name) && !fullVoters.includes(name)),
    );
    disk.setFullVoters(writableVoters.length * 2 > voters.length ? [] : fullVoters);
  }

  /** Needs readings from a quorum of voters. */
  #checkClocks(): void {
    const { raft, alarms, self } = this.#options;
    const { voters } = raft.membership;
    const offsets = new Map<string, number>();
    for (const name of voters) {
      const offsetMs = name === nodeId(self) ? 0 : this.#recentReport(name)?.offsetMs;
      if (offsetMs !== undefined) offsets.set(name, offsetMs);
    }
    if (offsets.size * 2 <= voters.length) return;
    const median = medianOf([...offsets.values()]);
    const skewedClocks = [...offsets].filter(
      ([, offsetMs]) => Math.abs(offsetMs - median) > skewMsMax,
    );
    if (skewedClocks.length === 0) alarms.clear('clock_differs');
    else alarms.raise('clock_differs', describeSkew(skewedClocks, median));
    const isAhead = (offsets.get(self) ?? median) - median > leaderSkewMsMax;
    // Not the median: two voters would pass the leadership back and forth.
    const laterClocks = [...offsets.values()].filter((offsetMs) => offsetMs > leaderSkewMsMax);
    if (isAhead || laterClocks.length * 2 > voters.length) this.#resign();
  }
}

const isFitToLead = ({ canServe, diskMs = 0 }: VoterCondition): boolean =>
  canServe && diskMs < diskMsMax;

/** Earlier releases leave out the optional fields. */
const conditionFrom = (health: {
  isFull: boolean;
  canServe?: boolean;
  diskMs?: number;
}): VoterCondition => ({
  canServe: health.canServe ?? true,
  diskMs: health.isFull ? Number.POSITIVE_INFINITY : health.diskMs,
});

const medianOf = (values: readonly number[]): number => {
  const sorted = [...values].sort((a, b) => a - b);
  const at = (position: number): number => sorted[Math.floor(position)] ?? 0;
  return (at((sorted.length - 1) / 2) + at(sorted.length / 2)) / 2;
};

/** Rounds to seconds, so that jitter does not change the alarm text. */
const describeSkew = (
  skewedClocks: readonly (readonly [string, number])[],
  median: number,
): string => {
  const parts = skewedClocks.map(([name, offsetMs]) => {
    const seconds = Math.round(Math.abs(offsetMs - median) / 1000);
    return `the clock of ${name} is about ${seconds} s ${offsetMs > median ? 'ahead of' : 'behind'}`;
  });
  return `${parts.join(', ')} the median of the cluster: check its time synchronisation (chrony, systemd-timesyncd)`;
};
