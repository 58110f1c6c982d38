// The parts of a node's loop, made and joined: who tells whom what. Nothing runs yet; what an event
// means for the whole node is the loop's own business (node-loop.ts), reached through the hooks.

import { openScheduledBackups } from '#backup/scheduled/scheduled-backups.ts';
import { openWebhook } from '#cdc/webhook.ts';
import { PeerHealth } from '#cluster/peers/peer-health.ts';
import { ConsistencyChecker } from '#consistency/consistency-checker.ts';
import type { TakenSnapshot } from '#db/snapshot/receive-snapshot.ts';
import { databaseSizes } from '#db/storage/database-files.ts';
import type { AppliedBatch } from '#db/writer/writer.ts';
import { machineMs } from '#io/clock.ts';
import { whenWritable } from '#io/file-streams.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import type { Entry } from '#raft/entry.ts';
import { logIndex } from '#raft/log-index.ts';
import type { SoftState } from '#raft/ready.ts';
import { ApplyFeed } from '#replication/apply-feed.ts';
import { CatchUp } from '#replication/catch-up.ts';
import { LeaderContact } from '#replication/leader-contact.ts';
import { LogCompactor } from '#replication/log-compactor.ts';
import { RaftDriver } from '#replication/raft-driver.ts';
import { RaftMetrics } from '#replication/raft-metrics.ts';
import { newestTimeMs } from '#replication/raft-start.ts';
import { ReadRounds } from '#replication/read-rounds.ts';
import { WritePath } from '#replication/write-path.ts';
import { DiskMonitor } from '#server/disk/disk-monitor.ts';
import { Quota } from '#server/disk/disk-space.ts';
import { Snapshots } from '#snapshot/snapshots.ts';
import { Transactions } from '#transactions/transactions.ts';
import { BackgroundTasks } from './background-tasks.ts';
import { Maintenance } from './maintenance.ts';
import type { NodeLoopOptions, Opened } from './node-loop-options.ts';

/** The joined parts, once all are open. */
export interface LoopParts extends Opened {
  readonly driver: RaftDriver;
  readonly feed: ApplyFeed;
  readonly catchUp: CatchUp;
  readonly contact: LeaderContact;
  readonly writes: WritePath;
  readonly rounds: ReadRounds;
  readonly transactions: Transactions;
  readonly compactor: LogCompactor;
  readonly snapshots: Snapshots;
  readonly agreement: ConsistencyChecker;
  readonly disk: DiskMonitor;
  readonly vitals: PeerHealth;
  readonly own: BackgroundTasks;
  readonly numbers: RaftMetrics;
}

/** What the parts ask of the loop, and tell it. None is called before the loop starts. */
export interface LoopHooks {
  /** Index of the last applied command that changed the schema. */
  schemaIndex(): number;
  /** Why no proposal is taken now, of those that only free room (`frees`) or any other. */
  closed(frees: boolean): BackendRefusal | undefined;
  /** The writer has applied these entries. */
  applied(batch: AppliedBatch, entries: readonly Entry[]): void;
  /** These entries entered the log. */
  appended(entries: readonly Entry[]): void;
  /** A snapshot took the place of the database. */
  restarted(snapshot: TakenSnapshot): void;
  /** Role, term or leader changed. */
  roleChanged(state: SoftState): void;
  /** Whether the node is ready, or fit to serve, may have changed. */
  fitnessChanged(): void;
  /** The backup that the cluster begins with is in. */
  restored(): void;
  /** The disk is full or the clock far ahead: another node should lead. */
  giveUpLeadership(): void;
  /** Members or addresses changed. */
  setPeersLater(): void;
}

/** Makes the parts and joins them. */
export const joinParts = (
  options: NodeLoopOptions,
  opened: Opened,
  hooks: LoopHooks,
): LoopParts => {
  const { raft, log, database } = opened.consensus;
  const { config, effects, supervisor, onFatal } = options;
  const { members, transport } = opened;
  const monotonicMs = (): number => effects.clock.monotonicMs();
  const numbers = new RaftMetrics(monotonicMs);
  const feed: ApplyFeed = new ApplyFeed(raft, log, logIndex(0), monotonicMs, {
    renderOf: (entry) => writes.sequencer.renderOf(entry),
    onApplied: (batch, entries) => {
      agreement.applied(batch);
      hooks.applied(batch, entries);
    },
    pausesAfter: (entry) => agreement.pausesAfter(entry),
    onPaused: (index, resume) => agreement.paused(index, resume),
    onFailed: onFatal,
  });
  const agreement: ConsistencyChecker = new ConsistencyChecker({
    ...options,
    ...opened,
    self: options.identity.name,
    directory: config.node.data,
    checkHours: config.consistency.checkHours,
    feed: () => feed,
    trouble: () => supervisor.trouble || (disk.isStalled ? 'its disk does not answer' : ''),
    sendSnapshot: (to) => snapshots.send(to),
    drain: () => driver.drain(),
    changed: () => hooks.fitnessChanged(),
  });
  const snapshots = new Snapshots({
    ...options,
    ...opened,
    directory: config.node.data,
    driver: () => driver,
    onRestart: (snapshot) => {
      agreement.quarantine.snapshotTaken(snapshot.index);
      hooks.restarted(snapshot);
    },
    isQuarantined: () => agreement.differs,
    isKept: () => agreement.history.isHere,
    alarms: agreement.alarms,
    onDamaged: (needy) => agreement.damaged(needy),
    repairs: {
      isWanted: () => agreement.quarantine.maySnapshot,
      compactedIndex: () => compactor.compactedIndex,
      onTaken: (index) => {
        agreement.quarantine.snapshotTaken(index);
        writes.sequencer.outcomesUnknown(index);
      },
    },
    onFailed: onFatal,
  });
  const rounds: ReadRounds = new ReadRounds(raft, () => driver.drain());
  const contact = new LeaderContact({
    raft,
    nowMs: machineMs,
    electionMs: config.raft.electionMs,
  });
  const peers: Pick<ConsistencyChecker, 'send'> = {
    send: (messages) => agreement.send(contact.withCommit(messages)),
  };
  const driver: RaftDriver = new RaftDriver(raft, log, peers, {
    onCommit: (index) => {
      numbers.committed(index);
      writes.sequencer.committed(index);
      rounds.committed();
      if (opened.membership.committed(index)) hooks.setPeersLater();
    },
    onSoftState: (state) => {
      numbers.roleChanged(state);
      hooks.roleChanged(state);
    },
    onReadStates: (states) => rounds.ended(states),
    onAlarm: (alarm) => {
      if (!agreement.history.heard(alarm)) options.log.error({ alarm }, 'alarm');
    },
    onAppend: (entries) => {
      numbers.appended(entries);
      hooks.appended(entries);
    },
    ...snapshots.events,
    onLoaded: () => feed.pump(),
    onFailed: onFatal,
  });
  const writes: WritePath = new WritePath({
    raft,
    driver,
    feed,
    supervisor: supervisor,
    settings: config.db,
    clock: effects.clock,
    random: effects.random,
    log: options.log,
  });
  writes.writer.observeTime(newestTimeMs(log.recovered, database.timeMs));
  const transactions = new Transactions(writes, effects.random);
  const databaseBytes = (): number => databaseSizes(config.node.data, effects.files).databaseBytes;
  const compactor = new LogCompactor(
    {
      raft,
      log,
      ...config.raft,
      databaseBytes,
      isAlone: () => leads() && raft.followers.length === 0,
      durableIndex: () => supervisor.durableIndex(),
      heldIndex: () => lowest(snapshots.heldIndex, agreement.quarantine.heldIndex),
      doubtedIndex: () => agreement.quarantine.doubtedIndex,
    },
    log.recovered.compactedIndex,
    logIndex(database.appliedIndex),
  );
  const disk = new DiskMonitor({
    files: effects.files,
    directory: config.node.data,
    log: options.log,
    alarms: agreement.alarms,
    raftLog: log,
    quota: new Quota({
      bytesMax: config.db.quotaBytes,
      usedBytes: () => supervisor.current?.usedBytes(),
      log: options.log,
    }),
    segmentBytes: config.raft.segmentBytes,
    reusableBytes: () => supervisor.current?.reusableBytes(),
    waitsFor: () => driver.waitsFor,
    whenWritable: (done) => whenWritable(config.node.data, done),
    giveUpLeadership: () => {
      if (raft.softState.role === 'leader') hooks.giveUpLeadership();
      // What it took as the leader is the others' by now, and this disk may never tell it.
      else writes.sequencer.outcomesUnknown(Number.POSITIVE_INFINITY);
    },
  });
  const vitals = new PeerHealth({
    ...{ raft, monotonicMs, transport: opened.transport, alarms: agreement.alarms },
    self: options.identity.name,
    wallMs: () => effects.clock.wallMs(),
    stalledMs: () => feed.stalledMs,
    disk,
    giveUpLeadership: () => hooks.giveUpLeadership(),
  });
  const { restore } = options;
  const leads = (): boolean => raft.softState.role === 'leader';
  const catchUp: CatchUp = new CatchUp({
    feed,
    lastIndex: () => raft.lastIndex,
    leadsOrIsAlone: () => leads() || raft.membership.voters.join() === options.identity.name,
    writerIsWell: () =>
      supervisor.current !== undefined && supervisor.trouble === '' && !disk.isStalled,
  });
  const own: BackgroundTasks = new BackgroundTasks({
    restore,
    maintenance: new Maintenance({
      intervals: config.db.maintenance,
      log: options.log,
      mayRun: () =>
        leads() &&
        hooks.closed(disk.reusableBytes > 0) === undefined &&
        snapshots.heldIndex === undefined,
      samples: () => supervisor.samples(),
      databaseBytes: () => databaseBytes() - disk.reusableBytes,
      propose: (proposal, done) => writes.submit(proposal, done),
      wallMs: () => effects.clock.wallMs(),
      monotonicMs,
    }),
    webhook: openWebhook({
      ...{ config, supervisor, monotonicMs, log: options.log, alarms: agreement.alarms },
      self: options.identity.name,
      mayRun: () => leads() && agreement.isFit && !own.isRestoring,
      leader: () => raft.softState.leader,
      memberNames: () => members.all.map(({ name }) => name),
      transport,
      appliedIndex: () => feed.appliedIndex,
    }),
    backups: openScheduledBackups({
      ...{ config, effects, monotonicMs, log: options.log, alarms: agreement.alarms },
      identity: options.identity,
      mayRun: () => leads() && agreement.isFit && !own.isRestoring && !catchUp.isBehind,
    }),
    loop: {
      leads,
      schemaIndex: () => hooks.schemaIndex(),
      propose: (proposal, done) => writes.submit(proposal, done),
      done: () => {
        hooks.restored();
        hooks.fitnessChanged();
      },
    },
  });
  return {
    ...opened,
    agreement,
    catchUp,
    contact,
    disk,
    driver,
    feed,
    snapshots,
    numbers,
    own,
    rounds,
    transactions,
    compactor,
    vitals,
    writes,
  };
};

/** This node does not lead any more: what only a leader has under way is refused. */
export const deposed = (parts: LoopParts): void => {
  const { disk, writes, rounds } = parts;
  writes.sequencer.advance();
  if (disk.holdsUp) writes.sequencer.outcomesUnknown(Number.POSITIVE_INFINITY);
  rounds.deposed();
};

/** The node stops: nothing more is begun, then peers and log are closed. */
export const stopParts = async (parts: LoopParts): Promise<void> => {
  parts.upkeep.close();
  parts.addressRefresh.close();
  parts.membership.close();
  parts.disk.stop();
  parts.own.stop();
  parts.writes.stop();
  parts.driver.stop();
  parts.snapshots.stop();
  parts.agreement.stop();
  parts.feed.detach();
  await parts.transport.close();
  await parts.consensus.log.close();
};

const lowest = (left: number | undefined, right: number | undefined): number | undefined =>
  left === undefined || right === undefined ? (left ?? right) : Math.min(left, right);
