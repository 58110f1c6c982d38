// Builds the ranking of one node from its parts, and connects them to the heartbeats.
//
// This module has no I/O and no clock of its own, so the simulator runs it.

import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Message, NodeReport } from '#raft/message.ts';
import { quorumVote } from '#raft/quorum.ts';
import type { Raft } from '#raft/raft.ts';
import type { NodeId } from '#raft/types.ts';
import type { Transport } from '#replication/transport/transport.ts';
import { Clocks } from './clocks.ts';
import { DiskLatency } from './disk-latency.ts';
import { Followers } from './followers.ts';
import { Ranking } from './ranking.ts';
import type { Faults } from './ranks.ts';
import { StallAlarms } from './stall-alarms.ts';

/** The faults that other components report. `RankWatch` finds the rest. */
export type ReportedFaults = Omit<
  Faults,
  'syncOutlastsElection' | 'diskSlow' | 'recentSyncSlow' | 'isolated'
>;

export interface RankWatchOptions {
  readonly self: NodeId;
  readonly raft: Raft;
  readonly faults: () => ReportedFaults;
  /** The rules of safety: whether this node, as the leader, may pass the leadership to a voter. */
  readonly mayLead: (name: NodeId) => boolean;
  readonly canAppend: () => boolean;
  readonly applyingMs: () => number;
  readonly transport: Pick<Transport, 'isUp' | 'isFlowing' | 'partialBytes'>;
  /** `raft.electionMs`. */
  readonly electionMs: number;
  readonly wallMs: () => number;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
}

export class RankWatch {
  readonly ranking: Ranking;
  readonly followers: Followers;
  readonly disk: DiskLatency;
  readonly stalls: StallAlarms;
  readonly #options: RankWatchOptions;
  readonly #clocks: Clocks;

  constructor(options: RankWatchOptions) {
    const { self, raft, mayLead, transport, electionMs, wallMs, alarms } = options;
    const followers = new Followers({ raft, transport, electionMs, wallMs });
    const clocks = new Clocks({ self, raft, followers, alarms });
    const faults = (): Faults => this.#faults();
    const ranking = new Ranking({ self, raft, followers, clocks, faults, mayLead });
    this.#options = options;
    this.#clocks = clocks;
    this.ranking = ranking;
    this.followers = followers;
    this.disk = new DiskLatency(alarms);
    this.stalls = new StallAlarms({ self, raft, transport, followers, ranking, faults, alarms });
  }

  /** What this node tells its leader. */
  get report(): NodeReport {
    const { raft, transport, canAppend, wallMs } = this.#options;
    const applyingMs = Math.round(this.#options.applyingMs());
    const { rank, faults } = this.ranking;
    const reachedVoters = raft.membership.voters.reduce(
      (bits, name, at) => (at < 32 && transport.isFlowing(name) ? bits + 2 ** at : bits),
      0,
    );
    return { rank, faults, reachedVoters, wallMs: wallMs(), isFull: !canAppend(), applyingMs };
  }

  /** Pass each outgoing message through it. */
  annotate(message: Message): Message {
    if (message.kind === 'heartbeat') return this.#clocks.annotate(message);
    if (message.kind !== 'heartbeat-reply') return message;
    const partialBytes = this.#options.transport.partialBytes(message.to);
    return { ...message, report: this.report, partialBytes };
  }

  /** Call it with the messages that Raft has processed. */
  receive(messages: readonly Message[]): void {
    for (const message of messages) {
      if (message.kind === 'heartbeat') this.#clocks.receive(message);
      if (message.kind === 'heartbeat-reply') this.followers.receive(message);
    }
  }

  /** Call it every `rankingTickMs`. Then process Raft's output. See `DiskLatency.tick`. */
  tick(isDatabaseSlow = false): void {
    this.disk.tick(isDatabaseSlow);
    this.followers.tick();
    this.#clocks.tick();
    this.stalls.tick();
    this.ranking.tick();
  }

  #faults(): Faults {
    const { self, raft, faults, transport, electionMs } = this.#options;
    const isReached = (name: NodeId): boolean => name === self || transport.isFlowing(name);
    return {
      ...faults(),
      syncOutlastsElection: this.disk.syncMs >= electionMs,
      diskSlow: this.disk.isSlow,
      recentSyncSlow: this.disk.isSuspect,
      isolated: quorumVote(raft.membership, isReached) !== 'won',
    };
  }
}
