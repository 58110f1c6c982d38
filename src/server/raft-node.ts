// Builds a cluster member, from the Raft log up. Each component gets the ones above it, and
// subscribes to their events: `DriverEvents` for Raft, and `FeedEvents` for the database.

import { EventEmitter } from 'node:events';
import { openBackups } from '#backup/open-backups.ts';
import { CodedError } from '#base/errors.ts';
import { machineMs } from '#base/io/clock.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { whenWritable } from '#base/io/file-streams.ts';
import { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { ProcessMetrics } from '#base/telemetry/process-metrics.ts';
import {
  exchangeOverTls,
  respondToIntroduction,
} from '#cluster/bootstrap/introduction-exchange.ts';
import { Webhook } from '#cluster/cdc/webhook.ts';
import { ConsistencyChecker } from '#cluster/consistency/consistency-checker.ts';
import { tickMs as checkerTickMs } from '#cluster/consistency/limits.ts';
import type { Discovery } from '#cluster/discovery/discovery.ts';
import { rankingTickMs } from '#cluster/leadership/limits.ts';
import { FormatSwitch } from '#cluster/membership/format-switch.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { recoverInstallation, SnapshotReceiver } from '#cluster/snapshot/snapshot-receiver.ts';
import { SnapshotSender } from '#cluster/snapshot/snapshot-sender.ts';
import type { NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import { lastNeutralizedIndex } from '#config/data-directory/node-files.ts';
import { followSettings } from '#config/recorded-settings.ts';
import { databaseSizes } from '#db/storage/database-files.ts';
import type { OpenWriter } from '#db/workers/writer/writer-main.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import type { ArchiveOrigin, MemberRecord } from '#protocol/member.ts';
import { logIndex, nodeId } from '#raft/types.ts';
import {
  electionTicksOf,
  type LogEvents,
  openConsensus,
  raftTickMs,
} from '#replication/consensus.ts';
import { LeaderContact } from '#replication/leader-contact.ts';
import { LeaderTasks } from '#replication/leader-tasks.ts';
import { LogCompactor } from '#replication/log-compactor.ts';
import { RaftMetrics } from '#replication/raft-metrics.ts';
import { ReadLease } from '#replication/read-lease.ts';
import { ReadRounds } from '#replication/read-rounds.ts';
import { keepClockSaved } from '#replication/saved-clock.ts';
import { LeaderTransactions } from '#replication/transactions/transactions.ts';
import { PeerTransport } from '#replication/transport/peer-transport.ts';
import { WritePath } from '#replication/write-path.ts';
import { WriterActivity } from '#replication/writer-activity.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { ApiHealth } from '#server/api/api-health.ts';
import { levelOf, Quota } from '#server/disk/disk-space.ts';
import { MissingFiles } from '#server/disk/missing-files.ts';
import { Rebuild } from '#server/recovery/rebuild.ts';
import { VoterProfiles } from '#server/voters/voter-profiles.ts';
import {
  type ClusterControl,
  createClusterControl,
  startClusterControl,
} from './cluster-control.ts';
import { connectRaft } from './connect-raft.ts';
import { Maintenance } from './maintenance.ts';
import { NodeState } from './node-state.ts';
import { openSqliteSwitch } from './open-sqlite-switch.ts';
import { type OutsideFiles, reportStalledFiles } from './outside-files.ts';

export interface RaftNodeOptions {
  readonly config: NodeConfig;
  readonly effects: NodeEffects;
  readonly outsideFiles: OutsideFiles;
  readonly log: Logger;
  readonly identity: DirectoryIdentity;
  readonly material: () => PeerMaterial;
  /** The initial members, if this start creates the cluster. */
  readonly bootstrap: readonly MemberRecord[] | undefined;
  readonly supervisor: WriterSupervisor;
  /** The state of the database when the first writer opened it. */
  readonly database: OpenWriter;
  readonly discovery: Discovery;
  /** Set if this start creates a cluster with `backup.auto.rebuild`, from an empty store. */
  readonly origin?: ArchiveOrigin | undefined;
  readonly onFatal: (error: Error) => void;
}

/** The components of a running member. */
export type RaftNode = Awaited<ReturnType<typeof openRaftNode>>;

/** Half of the default interval of heartbeats, so that each refreshes the view of an idle node. */
const viewRefreshMsMax = 50;
const storeFilePollMs = 5000;

/** @throws CodedError if the log or the peer port cannot be opened; all is closed again then */
export const openRaftNode = async (options: RaftNodeOptions) => {
  const { config, effects, log, identity, material, bootstrap, supervisor } = options;
  const { discovery, origin, outsideFiles, onFatal } = options;
  const { storeFile, authority } = outsideFiles;
  const { clock, files, random } = effects;
  const self = identity.name;
  const directory = config.node.data;
  const monotonicMs = (): number => clock.monotonicMs();
  const databaseBytes = (): number => databaseSizes(directory, files).databaseBytes;
  const alarms = new Alarms(log, () => clock.wallMs());
  reportStalledFiles(outsideFiles, alarms);
  const tasks = new LeaderTasks({ alarms, clock, log });
  await using opened = new AsyncDisposableStack();

  // The log and the Raft core.
  const logEvents = new EventEmitter<LogEvents>().on('error', onFatal);
  logEvents.on('diskFull', (full) => {
    log.warn(
      full ? 'the disk is full: writes wait, new ones are refused' : 'the disk has free space',
    );
  });
  const consensus = await openConsensus({
    config,
    identity,
    database: (recovered) =>
      recoverInstallation(recovered, options.database, supervisor, directory, files),
    bootstrap: bootstrap && { members: bootstrap, ...(origin && { origin }) },
    logEvents,
    effects,
  });
  const { raft, log: raftLog, configurations } = consensus;
  opened.defer(() => raftLog.close());
  // Safe: no snapshot is being created or received yet.
  await supervisor.removeLeftovers(true);

  // The peers, and the driver that connects Raft to them and to the log.
  const base = { config, identity, material, alarms, effects, log };
  const applyingMs = (): number => feed.stalledMs;
  const connected = connectRaft(
    {
      ...base,
      consensus,
      logEvents,
      engine: options.database.fingerprint,
      appliedIndex: (): number => feed.appliedIndex,
      applyingMs,
      createTransport: (transportOptions) => new PeerTransport(transportOptions),
      onFatal,
    },
    opened,
  );
  const { members, peers, driver } = connected;
  const { transport, calls, gate } = peers;
  const settings = followSettings(config, () => members.latest.record);
  const raftMetrics = new RaftMetrics(driver, logEvents, clock);

  // Writes and reads.
  const hasMixedEngines = (): boolean =>
    peers.engines.differAmong((name) => members.record(name) !== undefined);
  const writes: WritePath = new WritePath({
    compactedIndex: () => compactor.compactedIndex,
    raft,
    raftLog,
    driver,
    configurations,
    supervisor,
    settings: config.db,
    databaseBytes,
    hasMixedEngines,
    clock,
    random,
    log,
  });
  opened.defer(() => writes.stop());
  const { sequencer, feed } = writes;
  feed.on('error', onFatal);
  const transactions = new LeaderTransactions(writes, random, log);
  const { electionMs } = config.raft;
  const contact = new LeaderContact({ raft, driver, feed, nowMs: machineMs, electionMs });
  const lease = new ReadLease({
    self: nodeId(self),
    raft,
    electionMs: electionTicksOf(electionMs) * raftTickMs,
    nowMs: machineMs,
  });
  driver.addAnnotator((message) => lease.annotate(message));
  const rounds = new ReadRounds(raft, driver);
  calls.serve(peerCalls.readIndex, async () => {
    const reply = await rounds.request();
    if (reply.kind === 'index') return reply.index;
    throw new CodedError('not_leader', 'the contacted node is not the leader');
  });

  // Who leads, who is a member, and the disk. The components that report faults follow below.
  const usedBytes = () => supervisor.current?.calls.usedBytes();
  const control: ClusterControl = createClusterControl(
    {
      ...base,
      ...connected,
      bootstrap,
      tasks,
      sequencer,
      discovery,
      exchange: exchangeOverTls({ cluster: identity.cluster, material }),
      faults: () => state.faults,
      mayLead: (name) => checker.mayLead(name),
      applyingMs,
      isDatabaseSlow: () => writer.hasSlowDisk,
      quota: new Quota({ bytesMax: config.db.quotaBytes, usedBytes, alarms }),
      missingFiles: new MissingFiles({ files, directory, raftLog, supervisor, alarms }),
      reusableBytes: () => supervisor.current?.calls.reusableBytes(),
      whenWritable: (done) => whenWritable(directory, done),
    },
    opened,
  );
  const { rankWatch, leadership, records, membership, addresses, disk } = control;
  const { ranking, followers } = rankWatch;
  feed.on('applied', (_batch, entries) => ranking.recordApplied(entries));
  peers.on('introduction', (socket, authenticated) =>
    respondToIntroduction(socket, authenticated, (contact) => addresses.respond(contact)),
  );
  const formatSwitch = new FormatSwitch({
    raft,
    members,
    records,
    configurations,
    tasks,
    feed,
    supervisor,
    log,
  });

  const profiles = new VoterProfiles({
    config,
    settings,
    storeFile,
    authority,
    identity,
    members,
    isLeader: () => leadership.isLeader,
    transport,
    calls,
    tasks,
    alarms,
    effects,
  });
  peers.on('link', (name) => profiles.linkChanged(name));
  members.on('change', () => profiles.updateSoon());
  driver.on('role', () => profiles.updateSoon());

  // The health of the API and the data.
  // A rolling restart stops the leader as soon as this node is ready, and needs it as a successor.
  const apiHealth = new ApiHealth(alarms, clock, () => ranking.refresh());
  if (config.audit.onFailure === 'refuse') {
    alarms.on('change', () => {
      apiHealth.isAuditRefusing = alarms.active.some(({ name }) => name === 'audit_failed');
    });
  }
  const writer = new WriterActivity();
  const checker = new ConsistencyChecker({
    self,
    directory,
    checkHours: config.consistency.checkHours,
    isStarting: (): boolean => rebuild.isPending,
    raft,
    raftLog,
    driver,
    feed,
    writer,
    members,
    transport,
    calls,
    ranking,
    supervisor,
    diskError: () =>
      supervisor.diskError ??
      (disk.isStalled ? new CodedError('storage_failed', 'its disk does not respond') : undefined),
    alarms,
    effects,
    log,
  });
  opened.defer(() => checker.stop());

  // Backups, snapshots, and the compaction of the entries that neither needs.
  const backups = openBackups({
    config,
    storeFile,
    identity,
    origin: () => members.latest.record.origin,
    denied: () => members.committed.denied,
    neutralizedIndex: lastNeutralizedIndex(directory, files),
    mayRun: (): boolean => state.isTrustedLeader && !state.isCatchingUp,
    isFollower: () => !leadership.isLeader && raft.membership.voters.includes(nodeId(self)),
    expectsReports: (): boolean => state.expectsArchive,
    // Twice the space at which writes are refused.
    hasDiskSpace: () =>
      levelOf({ ...disk.state, freeBytes: disk.state.freeBytes / 2 }, 'ok') === 'ok',
    raft,
    raftLog,
    feed,
    rounds,
    calls,
    tasks,
    alarms,
    effects,
    log,
  });
  members.on('commit', () => backups?.watch.noteRecord());
  const distrustBackups = (): void => backups?.scheduled.distrust(checker.witnesses.diverged);
  checker.witnesses.on('diverged', distrustBackups);
  distrustBackups();
  const rebuild: Rebuild = new Rebuild({
    config,
    raft,
    raftLog,
    isRecorded: () => backups?.watch.isRecorded === true,
    members,
    records,
    feed,
    writes,
    transport,
    tasks,
    alarms,
    log,
  });
  const sender = new SnapshotSender({
    self,
    directory,
    raft,
    driver,
    configurations,
    transport,
    calls,
    isReadReplica: (name) => members.record(name)?.readReplica === true,
    checker,
    alarms,
    log,
  });
  opened.defer(() => sender.stop());
  const { quarantine } = checker;
  const compactor = new LogCompactor(
    {
      raft,
      log: raftLog,
      driver,
      feed,
      configurations,
      supervisor,
      settings: config.raft,
      databaseBytes,
      holders: [sender, quarantine, ...(backups ? [backups.archiver] : [])],
      quarantine,
    },
    raftLog.recovered.compactedIndex,
    logIndex(consensus.database.appliedIndex),
  );
  const receiver = new SnapshotReceiver({
    directory,
    identity,
    raft,
    driver,
    gate,
    members,
    configurations,
    supervisor,
    sequencer,
    compactor,
    checker,
    log,
    onFatal,
  });
  opened.defer(() => receiver.stop());
  peers.on('snapshot', (from, offer, incoming) => receiver.handleOffer(from, offer, incoming));

  // It subscribes last, so that its view includes what the others have made of an event.
  const { removal } = gate;
  const state = new NodeState({
    self,
    avoidsLeadership: config.node.avoidLeadership,
    settings,
    raft,
    driver,
    feed,
    supervisor,
    members,
    contact,
    lease,
    checker,
    disk,
    writer,
    apiHealth,
    links: rankWatch.stalls,
    removal,
    rebuild,
  });

  // The leader's background work.
  const maintenance = new Maintenance({
    intervals: { vacuum: config.db.autoVacuum, optimize: config.db.autoOptimize },
    tasks,
    isLeader: () => leadership.isLeader,
    isReady: () =>
      state.writeRefusal(disk.reusableBytes > 0) === undefined && sender.heldIndex === undefined,
    databaseBytes: () => databaseBytes() - disk.reusableBytes,
    supervisor,
    writes,
    clock,
    log,
  });
  const sqliteSwitch = openSqliteSwitch({
    self,
    directory,
    members,
    peers,
    writes,
    mayPropose: () => leadership.isLeader && state.writeRefusal(false) === undefined,
    tasks,
  });
  const { cdc } = config;
  const webhook = cdc.enabled
    ? new Webhook({
        directory,
        self,
        webhook: cdc.endpoint === undefined ? undefined : { ...cdc, endpoint: cdc.endpoint },
        mayRun: () => state.isTrustedLeader,
        raft,
        members,
        calls,
        feed,
        supervisor,
        alarms,
        tasks,
        log,
      })
    : undefined;
  keepClockSaved({
    dataDirectory: directory,
    clusterClock: feed.clusterClock,
    isCurrent: () => feed.settledIndex >= raft.lastIndex,
    keepForMs: config.backup.auto.keepFor,
    files,
    tasks,
  });
  opened.use(tasks);

  const viewRefreshMs = Math.min(viewRefreshMsMax, config.raft.heartbeatMs / 2);

  // Everything has subscribed, so events may flow.
  await transport.listen();
  feed.start();
  // Readiness and quarantine change with alarms, and must not seem to lag behind them.
  alarms.on('change', () => queueMicrotask(() => state.publish()));
  const every = (ms: number, work: () => unknown): void => void opened.use(setInterval(work, ms));
  // Before the timer of the ranking, which reads the results.
  every(rankingTickMs, () => {
    apiHealth.tick();
    writer.tick(writes.sampleWriter());
  });
  const raftClock = startClusterControl(control, opened);
  raftClock.prependListener('beat', () => state.publishIfOlderThan(viewRefreshMs));
  every(checkerTickMs, () => checker.tick());
  if (backups !== undefined) every(storeFilePollMs, () => storeFile.poll());

  const running = opened.move();
  return {
    config,
    settings,
    identity,
    effects,
    outsideFiles,
    /** Milliseconds since 1970. */
    startedMs: clock.wallMs(),
    alarms,
    raft,
    raftLog,
    driver,
    raftClock,
    members,
    peers,
    supervisor,
    writes,
    transactions,
    rounds,
    leadership,
    membership,
    formatSwitch,
    sqliteSwitch,
    apiHealth,
    ranking,
    followers,
    profiles,
    disk,
    checker,
    compactor,
    state,
    maintenance,
    webhook,
    backups,
    raftMetrics,
    processMetrics: new ProcessMetrics('node', files, monotonicMs),
    /** Transfers leadership, then closes the components in reverse order. */
    stop: async (): Promise<void> => {
      state.phase = 'closing';
      await backups?.archiver.flush();
      await leadership.handOver();
      await running.disposeAsync();
    },
  };
};
