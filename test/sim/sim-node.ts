// A simulated node: its persistent state and its running process. The process may crash at any side
// effect, such as a send, a write or an apply.

import { CodedError } from '#base/errors.ts';
import { systemErrorCode } from '#base/io/file-system.ts';
import type { RankWatch } from '#cluster/leadership/rank-watch.ts';
import { configurationCodec } from '#protocol/configuration-codec.ts';
import type { Message } from '#raft/message.ts';
import type { Alarm, LoadRequest, ReadState, Ready, SnapshotRequest } from '#raft/ready.ts';
import {
  type Entry,
  type HardState,
  minIndex,
  type NodeId,
  nodeId,
  term,
  termZero,
} from '#raft/types.ts';
import { firstSnapshotAppend, planRaftStart } from '#replication/raft-start.ts';
import { describeMessage } from '#test/raft/describe-ready.ts';
import { SimulatedDisk } from '#test/replication/raft-log/simulated-disk.ts';
import type { DiskContents } from '../raft/memory-disk.ts';
import {
  createTestNode,
  type Database,
  emptyDatabase,
  type TestNode,
  type TestNodeHooks,
} from '../raft/test-node.ts';
import { tickMs, timeScale } from './fault-profile.ts';
import { type DiskOptions, SimDisk } from './sim-disk.ts';
import { applyCommand } from './workload.ts';
import type { World } from './world.ts';

/** Thrown to crash the process in mid-operation. */
class Crash extends Error {
  override readonly name = 'Crash';
}

/** One run of a node's process, from start to crash. */
export interface Incarnation {
  readonly node: TestNode;
  /** The values by key, computed from what was applied. */
  values: Map<string, string>;
  /** When the pending sync began, if there is one. */
  syncingSinceMs: number | undefined;
  /** Set in runs with slow faults. */
  rankWatch?: RankWatch;
  /** On a leader in such a run: whether it has applied earlier terms, as reads need. */
  hasInheritedWrites?: () => boolean;
  turnScheduled: boolean;
}

/** Node events for clients and the operator. */
export interface NodeListener {
  onApplied(incarnation: Incarnation, entry: Entry): void;
  onReadState(incarnation: Incarnation, readState: ReadState): void;
  afterTurn(incarnation: Incarnation): void;
}

/** A backup of a whole machine. */
export interface Backup {
  readonly files: SimulatedDisk;
  readonly checkpoint: Database;
  readonly snapshots: ReadonlyMap<number, Database>;
}

/** A node of the simulated cluster. */
export interface SimNode {
  readonly id: NodeId;
  /** The running program, if any. */
  incarnation: Incarnation | undefined;
  /** See disk-faults.ts. */
  diskState: 'intact' | 'lost' | 'replaced' | 'rolled-back';
  /** Its actual store ID, and the one in the cluster record. */
  storeId: number;
  storeOnRecord: number;
  /** The last entry that the leader had applied when it admitted a new disk under this name. */
  readmittedAfter: Entry | undefined;
  /** The contents of a replaced disk, whose acknowledgements still count. */
  acknowledged: DiskContents | undefined;
  backup: Backup | undefined;
  /** Its wall clock minus the true time. */
  clockErrorMs: number;
  pausedUntil: number;
  /** Ticks are dropped until then. A plain pause only delays them. */
  suspendedUntil: number;
  /** The log, which stays open while the process is down. */
  disk: SimDisk;
  /** The database as a power cut would leave it: a prefix of what was applied (WAL, not synced). */
  checkpoint: Database;
  /** Snapshots that are on disk beside the database. */
  readonly snapshots: Map<number, Database>;
}

/** What the node that creates the cluster begins with. */
export interface FirstEntry {
  readonly entry: Entry;
  readonly hardState: HardState;
  /** The entry is in a snapshot that awaits installation, and in no log. */
  readonly isSnapshot: boolean;
}

/** Creates a node with an empty disk, or with the initial entry for the bootstrap node. */
export const createSimNode = (name: string, options: DiskOptions, first?: FirstEntry): SimNode => {
  let disk = new SimDisk(new SimulatedDisk(), options);
  const snapshots = new Map<number, Database>();
  if (first !== undefined) {
    const { entry, hardState, isSnapshot } = first;
    const emptyBatch = { sequence: 0, snapshot: undefined, truncateFrom: undefined };
    const append = isSnapshot ? firstSnapshotAppend : { entries: [entry], hardState };
    disk.write({ ...emptyBatch, ...append });
    const { membership } = configurationCodec.decode(entry.data);
    if (isSnapshot) snapshots.set(1, { appliedIndex: entry.index, membership, applied: [entry] });
    disk.syncNext();
    disk = disk.afterCrash({ survivingBatches: 0, isPowerCut: false }).next;
  }
  return {
    id: nodeId(name),
    incarnation: undefined,
    clockErrorMs: 0,
    diskState: 'intact',
    storeId: 1,
    storeOnRecord: 1,
    readmittedAfter: undefined,
    acknowledged: undefined,
    backup: undefined,
    pausedUntil: 0,
    suspendedUntil: 0,
    disk,
    checkpoint: emptyDatabase,
    snapshots,
  };
};

/** A node's durable log, or that of its replaced disk if that still counts. */
export const diskOf = (node: SimNode): DiskContents => node.acknowledged ?? node.disk.durable;

/** Whether the node still has the disk that it joined with. */
export const isIntact = ({ diskState }: SimNode): boolean => diskState === 'intact';

/** Whether peers accept the node, which depends on its store ID. */
export const hasRecordedStoreId = ({ storeOnRecord, storeId }: SimNode): boolean =>
  storeId === storeOnRecord;

/**
 * Runs an action on a running node, then processes its Readys. Deferred while the node is paused.
 *
 * @param requiredIncarnation skip the action unless this incarnation is still running
 */
export const runOnNode = (
  world: World,
  sim: SimNode,
  action: (incarnation: Incarnation) => void,
  requiredIncarnation?: Incarnation,
): void => {
  const { incarnation } = sim;
  if (
    incarnation === undefined ||
    (requiredIncarnation !== undefined && requiredIncarnation !== incarnation)
  )
    return;
  if (sim.pausedUntil > world.queue.now) {
    world.queue.schedule(sim.pausedUntil - world.queue.now, () =>
      runOnNode(world, sim, action, requiredIncarnation),
    );
    return;
  }
  try {
    action(incarnation);
    if (world.random.chance(world.profile.batchChance)) {
      // A busy node handles several messages in one turn.
      if (!incarnation.turnScheduled)
        world.queue.schedule(world.random.below(3), () => takeTurn(world, sim, incarnation));
      incarnation.turnScheduled = true;
      world.checks.afterTurn(incarnation.node, { isMidTurn: true });
      return;
    }
    incarnation.node.turn();
    world.checks.afterTurn(incarnation.node);
    world.listener.afterTurn(incarnation);
    world.leases.publish(incarnation);
    scheduleSync(world, sim, incarnation);
  } catch (error) {
    if (!(error instanceof Crash)) throw error;
    // Commits made before the crash may already have been sent to others.
    world.checks.afterTurn(incarnation.node, { isMidTurn: true });
    crash(world, sim, error.message);
  }
};

const takeTurn = (world: World, sim: SimNode, incarnation: Incarnation): void => {
  incarnation.turnScheduled = false;
  runOnNode(world, sim, () => undefined, incarnation);
};

/** May crash the node's process at this side effect. */
export const maybeCrash = (world: World, sim: SimNode, where: string): void => {
  if (!world.random.chance(world.profile.crashPerEffectChance)) return;
  world.counts.crashesAtEffects += 1;
  throw new Crash(`${sim.id} ${where}`);
};

const scheduleSync = (world: World, sim: SimNode, incarnation: Incarnation): void => {
  const { random, profile } = world;
  if (incarnation.syncingSinceMs !== undefined) return;
  if (incarnation.node.disk.unsynced.length === 0) {
    if (random.chance(0.05)) sim.disk.idle();
    return;
  }
  const sinceMs = world.queue.now;
  incarnation.syncingSinceMs = sinceMs;
  const isSlow = random.chance(profile.slowSyncChance);
  if (isSlow) world.counts.slowSyncs += 1;
  const delayMs = isSlow ? random.below(300) : random.below(profile.syncMsMax * 10) / 10;
  const sync = (): void => {
    incarnation.syncingSinceMs = undefined;
    incarnation.rankWatch?.disk.recordSync(timeScale * (world.queue.now - sinceMs));
    // Sync some or all pending writes together, as batching would.
    syncSome(world, sim, incarnation, 1 + random.below(incarnation.node.disk.unsynced.length));
  };
  world.queue.schedule(delayMs, () =>
    world.slow.pass(sim.id, 'log', () => runOnNode(world, sim, sync, incarnation)),
  );
};

const syncSome = (world: World, sim: SimNode, { node }: Incarnation, count: number): void => {
  const { random, profile, counts } = world;
  const { files, durable } = sim.disk;
  const before = durable.hardState;
  if (random.chance(profile.diskFullChance)) files.availableBytes = random.below(1000);
  files.failNextSync = random.chance(profile.syncFailsChance);
  try {
    node.syncNext(count);
  } catch (error) {
    if (error instanceof CodedError && error.code === 'disk_full') {
      // The log retries once space is available.
      counts.disksFull += 1;
      world.trace(() => `${sim.id} has no space on its disk`);
      sim.disk.onDiskFull();
      return;
    }
    if (systemErrorCode(error) !== 'EIO') throw error;
    counts.syncsFailed += 1;
    throw new Crash(`${sim.id} a sync failed`);
  } finally {
    files.availableBytes = Number.POSITIVE_INFINITY;
    files.failNextSync = false;
  }
  world.checks.onSynced(sim.id, before, node.disk.durable);
};

const createHooks = (
  world: World,
  sim: SimNode,
  incarnationOf: () => Incarnation,
): TestNodeHooks => ({
  send(message: Message) {
    maybeCrash(world, sim, 'before sending a message');
    world.checks.onSend(incarnationOf().node, message);
    world.leases.send(
      sim,
      incarnationOf(),
      incarnationOf().rankWatch?.annotate(message) ?? message,
    );
  },
  onReady(ready: Ready) {
    maybeCrash(world, sim, 'before processing a Ready');
    const { node } = incarnationOf();
    world.checks.onReady(node, ready);
    world.formats?.onReady(sim, ready);
    if (ready.snapshot !== undefined) world.counts.snapshotsInstalled += 1;
    if (ready.truncateFrom !== undefined) world.counts.truncations += 1;
  },
  onApplied(entry: Entry) {
    const incarnation = incarnationOf();
    world.checks.onApplied(incarnation.node, entry);
    world.leases.onApplied(entry);
    applyCommand(incarnation.values, entry);
    world.listener.onApplied(incarnation, entry);
    if (world.random.chance(0.1)) sim.checkpoint = incarnation.node.takeSnapshot();
    maybeCrash(world, sim, 'after an apply');
  },
  onSnapshotInstalled(snapshot: Database) {
    sim.checkpoint = snapshot;
    incarnationOf().values = valuesOf(snapshot);
  },
  onReadState(readState: ReadState) {
    world.listener.onReadState(incarnationOf(), readState);
  },
  onSnapshotRequest(request: SnapshotRequest) {
    sendSnapshot(world, sim, incarnationOf(), request);
  },
  onAlarm(alarm: Alarm) {
    const isLostLog = alarm.kind === 'acknowledged-entries-lost';
    if (isLostLog && world.nodeOf(alarm.node)?.diskState === 'rolled-back') {
      world.counts.lostLogAlarms += 1;
      return;
    }
    world.fail(`${sim.id} raised an alarm: ${JSON.stringify(alarm)}`);
  },
  onLoad({ from, bytesMax }: LoadRequest) {
    const incarnation = incarnationOf();
    const { disk, raft } = incarnation.node;
    world.counts.loads += 1;
    if (from <= disk.written.compactedIndex) return;
    // Delivery is delayed, so the entries may have left the log by then.
    const entries = disk.read(from, bytesMax);
    world.queue.schedule(world.random.below(20), () =>
      runOnNode(world, sim, () => raft.loaded(entries), incarnation),
    );
  },
});

const valuesOf = (database: Database): Map<string, string> => {
  const values = new Map<string, string>();
  for (const entry of database.applied) applyCommand(values, entry);
  return values;
};

/** Sends a snapshot of the current database, which may be newer than requested. */
const sendSnapshot = (
  world: World,
  sim: SimNode,
  incarnation: Incarnation,
  request: SnapshotRequest,
): void => {
  const snapshot = incarnation.node.takeSnapshot();
  const indexTerm = snapshot.applied.at(-1)?.term ?? request.message.indexTerm;
  const { appliedIndex: index, membership } = snapshot;
  const message = { ...request.message, index, indexTerm, membership };
  const { storeId } = sim;
  const offer = world.formats?.offerOf(sim, snapshot);
  world.counts.snapshotsSent += 1;
  world.queue.schedule(5 + world.random.below(60), () => {
    const target = world.nodeOf(request.to);
    const arrives =
      target?.incarnation !== undefined &&
      world.isConnected(sim.id, request.to) &&
      hasRecordedStoreId(sim) &&
      hasRecordedStoreId(target) &&
      sim.storeId === storeId &&
      world.formats?.accepts(sim, target, offer) !== false;
    if (arrives && target !== undefined) {
      world.trace(() => describeMessage(message));
      target.snapshots.set(index, snapshot);
      const receive = ({ node }: Incarnation): void => {
        if (world.formats?.receive(target, offer) === false) return;
        node.receiveSnapshot(snapshot);
        node.raft.step(message);
      };
      runOnNode(world, target, receive, target.incarnation);
    }
    runOnNode(world, sim, ({ node }) => node.raft.reportSnapshot(request.to, arrives), incarnation);
  });
};

/** Starts a node from its disk. */
export const start = (world: World, sim: SimNode): void => {
  if (sim.incarnation !== undefined || sim.diskState === 'lost') return;
  const { recovered } = sim.disk;
  // Finish installing a snapshot whose record is in the log.
  if (recovered.compactedIndex > sim.checkpoint.appliedIndex) {
    const snapshot = sim.snapshots.get(recovered.compactedIndex);
    if (snapshot === undefined)
      world.fail(`${sim.id} lacks the snapshot that its log starts after`);
    else sim.checkpoint = snapshot;
  }
  const { appliedIndex, membership, applied } = sim.checkpoint;
  const appliedTerm = applied.at(-1)?.term ?? termZero;
  const plan =
    world.formats?.planStart(sim) ??
    planRaftStart(recovered, { appliedIndex, appliedTerm, membership });
  if (plan.append !== undefined) world.fail(`${sim.id} has a database that is ahead of its log`);
  world.trace(() => `${sim.id} starts`);
  // Only on some starts, so that competing candidates in one term stay common.
  const nowMs = Math.floor(world.queue.now);
  const wallMs = Math.max(0, nowMs + sim.clockErrorMs);
  const termFloor = nowMs % 3 === 0 ? term(Math.floor(wallMs / 100)) : termZero;
  const electionTicks = world.leases.electionTicksOf(sim.id);
  const incarnation: Incarnation = {
    node: createTestNode({
      id: sim.id,
      disk: sim.disk,
      raftStart: plan.start,
      codec: configurationCodec,
      database: sim.checkpoint,
      options: { ...world.raftOptions, electionTicks, termFloor },
      random: world.random.below,
      hooks: createHooks(world, sim, () => incarnation),
    }),
    values: valuesOf(sim.checkpoint),
    syncingSinceMs: undefined,
    turnScheduled: false,
  };
  sim.incarnation = incarnation;
  world.checks.onStart(incarnation.node);
  runOnNode(world, sim, () => undefined);
  scheduleTick(world, sim, incarnation);
};

const scheduleTick = (world: World, sim: SimNode, incarnation: Incarnation): void => {
  const spread = 1 + (world.random.below(200) / 100 - 1) * world.profile.tickSpread;
  world.queue.schedule(tickMs * spread, () => {
    if (sim.incarnation !== incarnation) return;
    scheduleTick(world, sim, incarnation);
    if (sim.suspendedUntil > world.queue.now) return;
    runOnNode(world, sim, ({ node }) => node.raft.tick(), incarnation);
  });
};

/** Crashes a node. Some unsynced writes may survive. */
export const crash = (world: World, sim: SimNode, reason: string): void => {
  const { incarnation } = sim;
  if (incarnation === undefined) return;
  const unsynced = incarnation.node.disk.unsynced.length;
  const survivingBatches = unsynced === 0 ? 0 : world.random.below(unsynced + 1);
  const isPowerCut = world.random.chance(0.5);
  const before = sim.disk.durable.hardState;
  // The page cache keeps the database's writes if only the process crashes.
  if (!isPowerCut) sim.checkpoint = incarnation.node.takeSnapshot();
  const { next, isTorn, lostWrites } = sim.disk.afterCrash({ survivingBatches, isPowerCut });
  world.counts.crashes += 1;
  if (isPowerCut) world.counts.powerCuts += 1;
  if (lostWrites) world.counts.lostWrites += 1;
  if (isTorn) world.counts.tornWrites += 1;
  world.trace(() => {
    const how = `${isPowerCut ? 'with a power failure' : 'without a power failure'}${isTorn ? ', in the middle of a write' : ''}`;
    return `${sim.id} crashes (${reason}) ${how}; ${unsynced} writes were not synced`;
  });
  world.checks.onSynced(sim.id, before, next.durable);
  sim.disk = next;
  sim.incarnation = undefined;
  world.onCrash(sim);
};

/** Drops entries from a node's log that its database holds durably. */
export const compact = (world: World, sim: SimNode): void => {
  const { incarnation } = sim;
  if (incarnation === undefined) return;
  const index = minIndex(sim.checkpoint.appliedIndex, incarnation.node.database.appliedIndex);
  if (index <= incarnation.node.disk.durable.compactedIndex) return;
  world.counts.compactions += 1;
  const compactLog = ({ node }: Incarnation): void => {
    if (world.formats?.mayCompact(sim) !== false) node.compact(index);
  };
  runOnNode(world, sim, compactLog, incarnation);
};
