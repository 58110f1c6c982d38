// The state that all parts of a cluster's simulation share.
import type { ClusterRecord } from '#protocol/member.ts';
import type { Membership } from '#raft/membership.ts';
import type { Random } from '#test/raft/random.ts';
import type { Checks } from '#test/sim/checks.ts';
import type { Invariants } from './invariants.ts';
import type { Machine } from './machine.ts';
import type { Network } from './network.ts';
import type { Scheduler } from './scheduler.ts';
import type { Volume } from './volume.ts';

/** What happened in a run. The totals show which cases the seeds exercise. */
export const createClusterCounts = () => ({
  seconds: 0,
  elections: 0,
  inserts: 0,
  /** Each follows an INSERT that was refused for lack of space. */
  deletes: 0,
  /** The INSERTs that a leader with space refused for the sake of other voters. */
  refusedForOthers: 0,
  crashes: 0,
  stops: 0,
  transfers: 0,
  admissions: 0,
  promotions: 0,
  removals: 0,
  snapshots: 0,
  /** Times that writes stopped for longer than promised, because no quorum was fit. */
  outages: 0,
});

export type ClusterCounts = ReturnType<typeof createClusterCounts>;

export interface Configuration {
  readonly index: number;
  readonly membership: Membership;
  readonly record: ClusterRecord;
}

export interface World {
  readonly random: Random;
  readonly scheduler: Scheduler;
  readonly network: Network;
  /** Those of Raft. */
  readonly checks: Checks;
  readonly invariants: Invariants;
  readonly counts: ClusterCounts;
  /** By name, without those that the operator has taken away. Discovery finds all of them. */
  readonly machines: Map<string, Machine>;
  /** The last disk under each name. Its acknowledgements count even if it is lost. */
  readonly disks: Map<string, Volume>;
  /** `cluster.bootstrapExpect`. */
  readonly initialCount: number;
  /** `cluster.reap.*`. */
  readonly reapMs: number | undefined;
  /** The longest time that a node needs to open its database, or to open its log. */
  readonly startMsMax: number;
  /** The newest configuration that any node knows to be committed. */
  committed: Configuration | undefined;
  /** Undefined unless the run is traced. */
  readonly trace: ((line: string) => void) | undefined;
  /** Ends the run. It does not throw, because the product would catch that. */
  fail(reason: string): void;
}

/** The running nodes that consider themselves the leader, the one of the latest term first. */
export const leadersOf = ({ machines }: World) =>
  [...machines.values()]
    .flatMap(({ node }) => (node?.raft.softState.role === 'leader' ? [node] : []))
    .sort((a, b) => b.raft.softState.term - a.raft.softState.term);
