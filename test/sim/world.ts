// State shared by the simulation: time, randomness, network, checkers and counters.
import type { Message } from '#raft/message.ts';
import type { RaftOptions } from '#raft/raft-state.ts';
import type { NodeId } from '#raft/types.ts';
import type { Random } from '../raft/random.ts';
import type { Checks } from './checks.ts';
import type { DataFormats } from './data-format.ts';
import type { EventQueue } from './event-queue.ts';
import type { FaultProfile } from './fault-profile.ts';
import type { DiskOptions } from './sim-disk.ts';
import type { SimLeases } from './sim-leases.ts';
import type { NodeListener, SimNode } from './sim-node.ts';
import type { SlowFaults } from './slow-faults.ts';

/** Event counters, printed at the end to show which cases were exercised. */
export interface Counts {
  elections: number;
  crashes: number;
  crashesAtEffects: number;
  powerCuts: number;
  partitions: number;
  configurations: number;
  jointConfigurations: number;
  transfers: number;
  /** Views with a lease, and transfers that waited for an API server to give one up. */
  leasesGranted: number;
  transfersHeld: number;
  /** Planned transfers that found a transaction open, and those that reached the limit. */
  waitingTransfers: number;
  /** Concurrent transactions that have committed, and that have failed for a changed result. */
  concurrentCommits: number;
  conflicts: number;
  /** Batches and transactions that were sent before the reply to the previous COMMIT. */
  earlyBatches: number;
  earlyTransactions: number;
  overdueTransfers: number;
  snapshotsSent: number;
  snapshotsInstalled: number;
  truncations: number;
  compactions: number;
  loads: number;
  lostWrites: number;
  tornWrites: number;
  slowSyncs: number;
  disksFull: number;
  syncsFailed: number;
  disksLost: number;
  disksReplaced: number;
  disksRolledBack: number;
  /** Nodes readmitted after a disk fault. */
  disksAdmitted: number;
  /** Alarms for lost acknowledged entries. */
  lostLogAlarms: number;
  /** Messages dropped because of a store ID mismatch. */
  messagesRefused: number;
  pauses: number;
  /** Leaders that were suspended and isolated. */
  leadersSuspended: number;
  clockJumps: number;
  messages: number;
  messagesLost: number;
  messagesDuplicated: number;
  committed: number;
  writes: number;
  reads: number;
  unknownOutcomes: number;
  transactions: number;
  limitsExceeded: number;
  writerCrashes: number;
  /** Entries that a node could not apply, because another engine had executed them. */
  entriesBlocked: number;
  /** Snapshots that took a node past such an entry. */
  snapshotsPastBlocks: number;
  /** Times that no voter had applied such an entry, so that the operator changed an engine. */
  enginesRestored: number;
  /** Databases that applied a switch of SQLite, and nodes that stopped before one. */
  sqlitesSwitched: number;
  switchesBlocked: number;
  /** See data-format.ts. Nodes that switched by the log, and by a snapshot. */
  formatsSwitched: number;
  formatsSwitchedBySnapshot: number;
  /** Nodes that returned to the old release. */
  downgrades: number;
  /** See slow-faults.ts, and how the ranking has replaced leaders. */
  slowFaults: number;
  leaderChanges: number;
  stalledStepDowns: number;
}

export const createCounts = (): Counts => ({
  elections: 0,
  crashes: 0,
  crashesAtEffects: 0,
  powerCuts: 0,
  partitions: 0,
  configurations: 0,
  jointConfigurations: 0,
  transfers: 0,
  leasesGranted: 0,
  transfersHeld: 0,
  waitingTransfers: 0,
  concurrentCommits: 0,
  conflicts: 0,
  earlyBatches: 0,
  earlyTransactions: 0,
  overdueTransfers: 0,
  snapshotsSent: 0,
  snapshotsInstalled: 0,
  truncations: 0,
  compactions: 0,
  loads: 0,
  lostWrites: 0,
  tornWrites: 0,
  slowSyncs: 0,
  disksFull: 0,
  syncsFailed: 0,
  disksLost: 0,
  disksReplaced: 0,
  disksRolledBack: 0,
  disksAdmitted: 0,
  lostLogAlarms: 0,
  messagesRefused: 0,
  pauses: 0,
  leadersSuspended: 0,
  clockJumps: 0,
  messages: 0,
  messagesLost: 0,
  messagesDuplicated: 0,
  committed: 0,
  writes: 0,
  reads: 0,
  unknownOutcomes: 0,
  transactions: 0,
  limitsExceeded: 0,
  writerCrashes: 0,
  entriesBlocked: 0,
  snapshotsPastBlocks: 0,
  enginesRestored: 0,
  sqlitesSwitched: 0,
  switchesBlocked: 0,
  formatsSwitched: 0,
  formatsSwitchedBySnapshot: 0,
  downgrades: 0,
  slowFaults: 0,
  leaderChanges: 0,
  stalledStepDowns: 0,
});

/** One simulated world. */
export interface World {
  readonly random: Random;
  readonly queue: EventQueue;
  readonly checks: Checks;
  readonly counts: Counts;
  readonly raftOptions: Partial<RaftOptions>;
  readonly diskOptions: DiskOptions;
  readonly listener: NodeListener;
  readonly nodes: readonly SimNode[];
  /** Disables store ID checks, so an empty disk is accepted under a known name. */
  readonly acceptsAnyStoreId: boolean;
  /** Set if the run upgrades the cluster to the next data format. */
  readonly formats: DataFormats | undefined;
  /** Without `hasSlowFaults`, it delays nothing. */
  readonly slow: SlowFaults;
  readonly leases: SimLeases;
  readonly hasSlowFaults: boolean;
  /** Replaced when the recovery phase starts. */
  profile: FaultProfile;
  nodeOf(id: NodeId): SimNode | undefined;
  send(message: Message): void;
  isConnected(from: NodeId, to: NodeId): boolean;
  onCrash(sim: SimNode): void;
  trace(line: () => string): void;
  fail(reason: string): never;
}
