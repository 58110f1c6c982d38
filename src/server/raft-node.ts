// A running cluster member. Owns the components between the peer transport, the Raft log and the
// writer, and routes events among them. Events end in `driver.drain()`, so that the output of one
// event-loop turn leaves in one batch.

import type { AuditLog } from '#audit/audit-log.ts';
import { openScheduledBackups } from '#backup/scheduled/scheduled-backups.ts';
import { openWebhook } from '#cdc/webhook.ts';
import type { AddressRefresh } from '#cluster/bootstrap/address-refresh.ts';
import type { Discovery } from '#cluster/discovery/discovery.ts';
import { type Members, votingNames } from '#cluster/membership/members.ts';
import type { MembershipChanges } from '#cluster/membership/membership-changes.ts';
import type { MembershipMaintenance } from '#cluster/membership/membership-maintenance.ts';
import {
  stepDown,
  type TransferContext,
  transferBeforeShutdown,
} from '#cluster/membership/step-down.ts';
import type { OwnKey } from '#cluster/peers/own-key.ts';
import { handlePeerCall, type PeerCallsContext, peerCalls } from '#cluster/peers/peer-calls.ts';
import type { PeerGate } from '#cluster/peers/peer-gate.ts';
import { healthPollIntervalMs, PeerHealth } from '#cluster/peers/peer-health.ts';
import type { RemovalNotices } from '#cluster/peers/removal-notice.ts';
import type { EngineFingerprints } from '#cluster/peers/sqlite-versions.ts';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import { ConsistencyChecker } from '#consistency/consistency-checker.ts';
import type { DirectoryIdentity } from '#data-directory/identity-file.ts';
import type { ReceivedSnapshot } from '#db/snapshot/receive-snapshot.ts';
import { indicatesCorruption } from '#db/sqlite/damage.ts';
import { databaseSizes } from '#db/storage/database-files.ts';
import type { AppliedBatch } from '#db/writer/writer.ts';
import type { NodeName } from '#identity/names.ts';
import { machineMs } from '#io/clock.ts';
import type { NodeEffects } from '#io/effects.ts';
import { whenWritable } from '#io/file-streams.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import type { MemberRecord } from '#protocol/member.ts';
import { refused } from '#protocol/write-request.ts';
import type { Message } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import type { SoftState } from '#raft/ready.ts';
import { type Entry, logIndex, type NodeId, nodeId } from '#raft/types.ts';
import { ApplyFeed } from '#replication/apply-feed.ts';
import { CatchUp } from '#replication/catch-up.ts';
import type { Consensus } from '#replication/consensus.ts';
import { LeaderContact } from '#replication/leader-contact.ts';
import { LogCompactor } from '#replication/log-compactor.ts';
import { RaftDriver } from '#replication/raft-driver.ts';
import { RaftMetrics } from '#replication/raft-metrics.ts';
import { ReadRounds } from '#replication/read-rounds.ts';
import { WritePath } from '#replication/write-path.ts';
import type { ApiServers } from '#server/api/api-servers.ts';
import { ForwardedWrites } from '#server/api/forwarded-writes.ts';
import type { StepDownRequest, ViewPush } from '#server/api/node-rpc.ts';
import { DiskMonitor } from '#server/disk/disk-monitor.ts';
import { Quota } from '#server/disk/disk-space.ts';
import type { RestoreAtStart } from '#server/recovery/restore-at-start.ts';
import { Snapshots } from '#snapshot/snapshots.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Logger } from '#telemetry/logger.ts';
import { ProcessMetrics } from '#telemetry/process-metrics.ts';
import type { PeerMaterial } from '#tls/tls-options.ts';
import { Transactions } from '#transactions/transactions.ts';
import { linkLogFields } from '#transport/link-fields.ts';
import type { ProbeTracker } from '#transport/tls-self-test.ts';
import type {
  IncomingSnapshot,
  RefusalCause,
  SnapshotAnnouncement,
  Transport,
  TransportOptions,
} from '#transport/transport.ts';
import type { OpenWriter } from '#workers/writer/writer-main.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';
import { BackgroundTasks } from './background-tasks.ts';
import { Maintenance } from './maintenance.ts';

export interface RaftNodeOptions {
  readonly config: NodeConfig;
  readonly effects: NodeEffects;
  readonly log: Logger;
  readonly identity: DirectoryIdentity;
  readonly material: () => PeerMaterial;
  /** The initial members, if this start creates the cluster. */
  readonly bootstrap: readonly MemberRecord[] | undefined;
  readonly supervisor: WriterSupervisor;
  /** The state of the database when the first writer opened it. */
  readonly database: OpenWriter;
  readonly discovery: Discovery;
  readonly probes: ProbeTracker;
  /** The backup from which a new cluster starts, if any. */
  readonly restore: RestoreAtStart | undefined;
  readonly onFatal: (error: Error) => void;
}

/** The log, the transport and the membership, which `openRaftNode` opens first. */
export interface ClusterComponents {
  readonly consensus: Consensus;
  readonly transport: Transport;
  readonly engines: EngineFingerprints;
  readonly members: Members;
  readonly membership: MembershipChanges;
  readonly membershipMaintenance: MembershipMaintenance;
  readonly removal: RemovalNotices;
  readonly addressRefresh: AddressRefresh;
  readonly gate: PeerGate;
  readonly ownKey: OwnKey;
}

const viewIntervalMs = 20;
/** Peer connections are validated again at this interval, because certificates expire. */
const sweepIntervalMs = 60_000;

export class RaftNode {
  /** Resolves when a leader is known and all entries committed before the start are applied. */
  readonly serving: Promise<void>;
  readonly options: RaftNodeOptions;
  readonly cluster: ClusterComponents;
  readonly raft: Raft;
  readonly members: Members;
  readonly transport: Transport;
  readonly supervisor: WriterSupervisor;
  readonly driver: RaftDriver;
  readonly feed: ApplyFeed;
  readonly writes: WritePath;
  readonly transactions: Transactions;
  readonly rounds: ReadRounds;
  readonly contact: LeaderContact;
  readonly catchUp: CatchUp;
  readonly compactor: LogCompactor;
  readonly snapshots: Snapshots;
  readonly checker: ConsistencyChecker;
  readonly disk: DiskMonitor;
  readonly peerHealth: PeerHealth;
  readonly tasks: BackgroundTasks;
  readonly raftMetrics: RaftMetrics;
  readonly processMetrics: ProcessMetrics;
  readonly alarms: Alarms;
  /** Milliseconds since 1970. */
  readonly startedMs: number;
  /** Counts of refused peer connections, by reason. */
  readonly refusedPeers = new Map<RefusalCause, number>();
  lastSyncMicroseconds = 0;
  /** Undefined until `attachApiServers`, as is `audit`. */
  apiServers: ApiServers | undefined;
  audit: AuditLog | undefined;

  readonly #self: NodeId;
  /** The index that must be applied before the node reports ready. */
  readonly #readyIndex: number;
  readonly #timers: NodeJS.Timeout[] = [];
  readonly #monotonicMs = (): number => this.options.effects.clock.monotonicMs();
  readonly #onServing: () => void;
  #users: { readonly digest: string } | undefined;
  #forwardedWrites: ForwardedWrites | undefined;
  #schemaIndex = 0;
  #ready = false;
  #stopping = false;
  #setPeersScheduled = false;

  constructor(options: RaftNodeOptions, cluster: ClusterComponents) {
    const { config, effects } = options;
    const { raft } = cluster.consensus;
    this.options = options;
    this.cluster = cluster;
    this.raft = raft;
    this.members = cluster.members;
    this.transport = cluster.transport;
    this.supervisor = options.supervisor;
    this.startedMs = effects.clock.wallMs();
    this.#self = nodeId(options.identity.name);
    this.#readyIndex = raft.commitIndex;
    const serving = Promise.withResolvers<void>();
    this.serving = serving.promise;
    this.#onServing = serving.resolve;

    // A constructor may use only the components above it. Event handlers may use all of them.
    this.processMetrics = new ProcessMetrics('node', effects.files, this.#monotonicMs);
    this.raftMetrics = new RaftMetrics(this.#monotonicMs);
    this.feed = this.#createFeed();
    this.checker = this.#createChecker();
    this.alarms = this.checker.alarms;
    this.snapshots = this.#createSnapshots();
    this.rounds = new ReadRounds(raft, () => this.driver.drain());
    this.contact = new LeaderContact({
      raft,
      nowMs: machineMs,
      electionMs: config.raft.electionMs,
    });
    this.driver = this.#createDriver();
    this.writes = this.#createWritePath();
    this.transactions = new Transactions(this.writes, effects.random);
    this.compactor = this.#createCompactor();
    this.disk = this.#createDiskMonitor();
    this.peerHealth = this.#createPeerHealth();
    this.catchUp = this.#createCatchUp();
    this.tasks = this.#createTasks();
  }

  get isLeader(): boolean {
    return this.raft.softState.role === 'leader';
  }

  get transferContext(): TransferContext {
    const { raft, driver, transport } = this;
    return { raft, driver, transport, self: this.#self, clock: this.options.effects.clock };
  }

  get peerCallsContext(): PeerCallsContext {
    const { raft, transport, members, rounds, options } = this;
    const apiUrl = `https://${formatAddress(options.config.http.advertise)}`;
    return {
      raft,
      transport,
      members,
      rounds,
      self: options.identity.name,
      apiUrl,
      now: this.#monotonicMs,
    };
  }

  /** The current state of the node, as pushed to the API servers. */
  view(): ViewPush {
    const { raft, contact, checker, disk, tasks } = this;
    const { removal } = this.cluster;
    const { role, term, leader } = raft.softState;
    const { appliedIndex } = this.feed;
    const record = leader === undefined ? undefined : this.members.record(leader);
    return {
      ...contact.ages(appliedIndex),
      role: role === 'pre-candidate' ? 'candidate' : role,
      voter: votingNames(raft.membership).has(this.options.identity.name),
      term,
      leader: record && {
        name: record.name,
        apiUrl: record.apiUrl,
        peerAddress: record.peerAddress,
      },
      commitIndex: raft.commitIndex,
      appliedIndex,
      schemaIndex: this.#schemaIndex,
      // Without `isCatchingUp`, a rolling restart would proceed while this node awaits a snapshot.
      ready:
        this.#ready &&
        checker.canServe &&
        disk.canAppend &&
        !removal.removed &&
        !tasks.isRestoring &&
        !contact.isCatchingUp,
      quarantined: checker.refusesReads,
      catchingUp: this.catchUp.isBehind,
      generation: this.supervisor.installCount,
    };
  }

  /** Starts pushing the view to the API servers and accepting forwarded writes. */
  attachApiServers(
    apiServers: ApiServers,
    audit: AuditLog,
    users: { readonly digest: string },
  ): void {
    this.apiServers = apiServers;
    this.audit = audit;
    this.#users = users;
    const { replicaWrites } = this.options.config.cluster;
    this.#forwardedWrites = new ForwardedWrites(this.members, audit, replicaWrites);
    audit.attachAlarms(this.alarms);
    this.#pushView();
    this.#timers.push(setInterval(() => this.#pushView(), viewIntervalMs));
  }

  stepDown(request: StepDownRequest): ReturnType<typeof stepDown> {
    return stepDown(this.transferContext, request, this.options.config.raft.electionMs);
  }

  /** Transfers leadership if another voter is reachable. The node keeps running. */
  async resign(): Promise<void> {
    await transferBeforeShutdown(this.transferContext);
  }

  /** Transfers leadership, stops the components, then closes the transport and the log. */
  async stop(): Promise<void> {
    this.#stopping = true;
    await this.resign();
    for (const timer of this.#timers) clearInterval(timer);
    this.cluster.membershipMaintenance.close();
    this.cluster.addressRefresh.close();
    this.cluster.membership.close();
    this.disk.stop();
    this.tasks.stop();
    this.writes.stop();
    this.driver.stop();
    this.snapshots.stop();
    this.checker.stop();
    this.feed.detach();
    await this.transport.close();
    await this.cluster.consensus.log.close();
    this.#forwardedWrites?.flush();
  }

  /** Attaches the writer and starts the timers. Called once. */
  start(): void {
    const { feed, writes, driver } = this;
    const { consensus, removal } = this.cluster;
    this.supervisor.attach({
      onReady: (writer) => {
        this.#schemaIndex = writer.started.schemaIndex;
        const appliedIndex = logIndex(writer.started.appliedIndex);
        this.checker.onWriterStarted(appliedIndex, writer.started.outcomeChain);
        feed.attach(writer.calls, appliedIndex);
        this.contact.applied(writer.started.appliedTerm);
        this.compactor.compactSuspectEntries(feed.settledIndex);
        this.#maybeReady();
        this.#pushView();
        writes.sequencer.writerReady({ index: appliedIndex, term: writer.started.appliedTerm });
      },
      onLost: ({ killed, failure }) => {
        feed.detach();
        writes.sequencer.writerLost(failure && refused(failure.code, failure.message));
        // A write that is killed must not take the node out of a load balancer.
        if (killed) return;
        this.#ready = false;
        writes.probeDatabase();
        // The write that found the damage is not in the log, so no entry will stall on it.
        if (this.isLeader && indicatesCorruption(failure?.message ?? ''))
          this.checker.onDatabaseDamaged('');
      },
      onFatal: this.options.onFatal,
    });
    this.disk.start();
    this.cluster.gate.attachAlarms(this.checker.alarms);
    this.setPeersLater();
    this.#timers.push(
      setInterval(() => driver.tick(removal.shouldTick(this.isLeader)), consensus.tickMs),
      setInterval(() => {
        this.transport.sweep();
        this.cluster.gate.updateAlarms();
        this.#forwardedWrites?.flush();
      }, sweepIntervalMs),
      setInterval(() => this.peerHealth.poll(), healthPollIntervalMs),
    );
    // A single voter need not wait for an election timeout.
    const { voters } = this.raft.membership;
    if (voters.length === 1 && voters[0] === this.#self) this.raft.campaign();
    driver.schedule();
    this.tasks.start();
  }

  onDurable(sequence: number): void {
    this.driver.durable(sequence);
  }

  onSynced(microseconds: number): void {
    this.lastSyncMicroseconds = microseconds;
    this.raftMetrics.synced(microseconds);
  }

  onRefused(reason: RefusalCause): void {
    this.refusedPeers.set(reason, (this.refusedPeers.get(reason) ?? 0) + 1);
  }

  /** Handles Raft messages from one peer, in order. */
  onMessages(messages: readonly Message[]): void {
    if (this.cluster.removal.excludedByRecovery) return;
    this.checker.onMessages(messages);
    this.driver.step(messages);
    this.contact.received(messages);
  }

  #onAppended(entries: readonly Entry[]): void {
    if (this.cluster.membership.appended(entries)) this.setPeersLater();
  }

  /** A snapshot replaces the database. No later entry has been appended yet. */
  #onLogRestarted({ index, clusterRecord }: ReceivedSnapshot): void {
    this.compactor.snapshotInstalled(logIndex(index));
    this.writes.sequencer.outcomesUnknown(index);
    this.cluster.membership.snapshotInstalled(
      logIndex(index),
      Buffer.from(clusterRecord, 'base64'),
    );
    this.setPeersLater();
  }

  #onApplied(batch: AppliedBatch, entries: readonly Entry[]): void {
    if (batch.replaced) {
      this.options.log.info({ index: batch.appliedIndex }, 'switched to the loaded database');
      this.supervisor.loaded();
    }
    this.#schemaIndex = batch.schemaIndex;
    this.raft.applied(logIndex(batch.appliedIndex));
    this.compactor.applied(entries);
    this.contact.applied(batch.appliedTerm);
    this.#maybeReady();
    // API servers learn the new state before the outcomes: a client then reads its own write.
    this.#pushView();
    this.writes.sequencer.applied(entries, batch.outcomes);
    this.driver.drain();
  }

  #maybeReady(): void {
    const { feed, tasks, catchUp } = this;
    // At least one entry must be applied: the first one defines the membership.
    if (tasks.isRestoring || catchUp.isBehind) return;
    if (this.#ready || feed.appliedIndex < Math.max(1, this.#readyIndex)) return;
    if (this.raft.softState.leader === undefined || this.supervisor.current === undefined) return;
    this.#ready = true;
    this.#onServing();
  }

  #onRoleChanged({ role, term, leader }: SoftState): void {
    this.options.log.info({ role, term, leader }, 'role');
    if (role !== 'leader') {
      this.writes.sequencer.advance();
      if (this.disk.isBlocked) this.writes.sequencer.outcomesUnknown(Number.POSITIVE_INFINITY);
      this.rounds.onLeadershipLost();
      this.supervisor.dropSpare();
    }
    this.#maybeReady();
    this.#pushView();
  }

  /** The log ran out of disk space, or has space again. Reads continue meanwhile. */
  onDiskFull(full: boolean): void {
    this.disk.setLogFull(full);
  }

  onLink(name: NodeName, up: boolean, reason: string): void {
    const message = up ? 'peer connected' : 'peer not connected';
    this.options.log.info(linkLogFields(name, up, reason), message);
    if (!up) this.raft.reportUnreachable(nodeId(name));
  }

  /** Updates the peer connections after a membership or address change, once per loop turn. */
  setPeersLater(): void {
    if (this.#setPeersScheduled) return;
    this.#setPeersScheduled = true;
    setImmediate(() => {
      this.#setPeersScheduled = false;
      const { transport, members } = this;
      transport.setPeers(members.addresses());
      transport.sweep();
      this.cluster.gate.updateAlarms();
    });
  }

  onSnapshot(from: NodeName, snapshot: SnapshotAnnouncement, incoming: IncomingSnapshot): void {
    this.snapshots.handleOffer(from, snapshot, incoming);
  }

  /** Routes a peer RPC to the component that owns its method. */
  onCall(...[from, method, payload, reply]: Parameters<TransportOptions['onCall']>): void {
    if (this.checker.handleCall(from, method, payload, reply)) return;
    if (method === peerCalls.usersDigest && this.#users !== undefined) {
      reply(Buffer.from(this.#users.digest));
      return;
    }
    if (this.peerHealth.handleCall(method, reply)) return;
    if (this.tasks.handleCall(from, method, payload, reply)) return;
    const refusal =
      method === peerCalls.forward ? this.#forwardedWrites?.check(from, payload) : undefined;
    if (refusal !== undefined) reply(refusal);
    else handlePeerCall(this.peerCallsContext, this.apiServers, method, payload, reply);
  }

  /** Why the node accepts no write now, if so. `frees`: the write can only free space. */
  writeRefusal(frees: boolean): BackendRefusal | undefined {
    if (this.#stopping) return refused('shutting_down', 'this node is stopping');
    const { disk, tasks, checker } = this;
    return disk.writeRefusal(frees) ?? tasks.writeRefusal ?? checker.writeRefusal;
  }

  #pushView(): void {
    this.apiServers?.push(this.view());
  }

  #databaseBytes(): number {
    const { config, effects } = this.options;
    return databaseSizes(config.node.data, effects.files).databaseBytes;
  }

  #createFeed(): ApplyFeed {
    const { options } = this;
    const { log } = this.cluster.consensus;
    return new ApplyFeed(this.raft, log, logIndex(0), this.#monotonicMs, {
      renderOf: (entry) => this.writes.sequencer.renderOf(entry),
      onApplied: (batch, entries) => {
        this.checker.applied(batch);
        this.#onApplied(batch, entries);
      },
      onBlocked: () => this.checker.onBlocked(),
      pausesAfter: (entry) => this.checker.pausesAfter(entry),
      onPaused: (index, resume) => this.checker.onApplyPaused(index, resume),
      databaseBytes: () => this.#databaseBytes(),
      onFailed: options.onFatal,
    });
  }

  #createChecker(): ConsistencyChecker {
    const { options } = this;
    const { config } = options;
    return new ConsistencyChecker({
      ...options,
      ...this.cluster,
      self: options.identity.name,
      directory: config.node.data,
      checkHours: config.consistency.checkHours,
      feed: () => this.feed,
      diskError: () =>
        this.supervisor.diskError || (this.disk.isStalled ? 'its disk does not respond' : ''),
      sendSnapshot: (to) => this.snapshots.send(to),
      drain: () => this.driver.drain(),
      onReadinessChanged: () => this.#pushView(),
    });
  }

  #createSnapshots(): Snapshots {
    const { options } = this;
    const { config } = options;
    return new Snapshots({
      ...options,
      ...this.cluster,
      directory: config.node.data,
      driver: () => this.driver,
      onRestart: (snapshot) => {
        this.checker.quarantine.onSnapshotAccepted(snapshot.index);
        this.#onLogRestarted(snapshot);
      },
      isQuarantined: () => this.checker.hasDiverged,
      mustPreserveDatabase: () => this.checker.history.affectsThisNode,
      alarms: this.alarms,
      onDamaged: (follower) => this.checker.onDatabaseDamaged(follower),
      repairs: {
        isWanted: (index) => this.checker.wantsSnapshot(index),
        compactedIndex: () => this.compactor.compactedIndex,
        onInstalled: (index) => {
          this.checker.quarantine.onSnapshotAccepted(index);
          this.writes.sequencer.outcomesUnknown(index);
        },
      },
      onFailed: options.onFatal,
    });
  }

  #createDriver(): RaftDriver {
    const { options } = this;
    const { log } = this.cluster.consensus;
    const peers: Pick<Transport, 'send'> = {
      send: (messages) => this.checker.send(this.contact.withCommit(messages)),
    };
    return new RaftDriver(this.raft, log, peers, {
      onCommit: (index) => {
        this.raftMetrics.committed(index);
        this.writes.sequencer.committed(index);
        this.rounds.committed();
        if (this.cluster.membership.committed(index)) this.setPeersLater();
      },
      onSoftState: (state) => {
        this.raftMetrics.roleChanged(state);
        this.#onRoleChanged(state);
      },
      onReadStates: (states) => this.rounds.onReadStates(states),
      onAlarm: (alarm) => {
        if (!this.checker.history.onAlarm(alarm)) options.log.error({ alarm }, 'alarm');
      },
      onAppend: (entries) => {
        this.raftMetrics.appended(entries);
        this.#onAppended(entries);
      },
      ...this.snapshots.events,
      onLoaded: () => this.feed.pump(),
      onFailed: options.onFatal,
    });
  }

  #createWritePath(): WritePath {
    const { options } = this;
    const { config, effects } = options;
    return new WritePath({
      raft: this.raft,
      driver: this.driver,
      feed: this.feed,
      supervisor: this.supervisor,
      settings: config.db,
      clock: effects.clock,
      random: effects.random,
      log: options.log,
    });
  }

  #createCompactor(): LogCompactor {
    const { options } = this;
    const { config } = options;
    const { log, database } = this.cluster.consensus;
    return new LogCompactor(
      {
        raft: this.raft,
        log,
        ...config.raft,
        databaseBytes: () => this.#databaseBytes(),
        isAlone: () => this.isLeader && this.raft.followers.length === 0,
        durableIndex: () => this.supervisor.durableIndex(),
        heldIndex: () => minDefined(this.snapshots.heldIndex, this.checker.quarantine.heldIndex),
        suspectIndex: () => this.checker.quarantine.suspectIndex,
      },
      log.recovered.compactedIndex,
      logIndex(database.appliedIndex),
    );
  }

  #createDiskMonitor(): DiskMonitor {
    const { options } = this;
    const { config, effects } = options;
    const { log } = this.cluster.consensus;
    return new DiskMonitor({
      files: effects.files,
      directory: config.node.data,
      log: options.log,
      alarms: this.alarms,
      raftLog: log,
      quota: new Quota({
        bytesMax: config.db.quotaBytes,
        usedBytes: () => this.supervisor.current?.calls.usedBytes(),
        log: options.log,
      }),
      segmentBytes: config.raft.segmentBytes,
      reusableBytes: () => this.supervisor.current?.calls.reusableBytes(),
      pendingAppend: () => this.driver.pendingAppend,
      whenWritable: (done) => whenWritable(config.node.data, done),
      giveUpLeadership: () => {
        if (this.isLeader) void this.resign();
        // The new leader decides the fate of pending writes, and this disk may never record it.
        else this.writes.sequencer.outcomesUnknown(Number.POSITIVE_INFINITY);
      },
    });
  }

  #createPeerHealth(): PeerHealth {
    const { options } = this;
    const { effects } = options;
    return new PeerHealth({
      raft: this.raft,
      monotonicMs: this.#monotonicMs,
      transport: this.transport,
      alarms: this.alarms,
      self: options.identity.name,
      wallMs: () => effects.clock.wallMs(),
      stalledMs: () => this.feed.stalledMs,
      disk: this.disk,
      giveUpLeadership: () => void this.resign(),
    });
  }

  #createCatchUp(): CatchUp {
    const { options } = this;
    return new CatchUp({
      feed: this.feed,
      lastIndex: () => this.raft.lastIndex,
      isLeaderOrAlone: () =>
        this.isLeader || this.raft.membership.voters.join() === options.identity.name,
      isWriterHealthy: () =>
        this.supervisor.current !== undefined &&
        this.supervisor.diskError === '' &&
        !this.disk.isStalled,
    });
  }

  #createTasks(): BackgroundTasks {
    const { options } = this;
    const { config, effects, restore } = options;
    return new BackgroundTasks({
      restore,
      maintenance: new Maintenance({
        intervals: { vacuum: config.db.autoVacuum, optimize: config.db.autoOptimize },
        log: options.log,
        mayRun: () =>
          this.isLeader &&
          this.writeRefusal(this.disk.reusableBytes > 0) === undefined &&
          this.snapshots.heldIndex === undefined,
        samples: () => this.supervisor.samples(),
        databaseBytes: () => this.#databaseBytes() - this.disk.reusableBytes,
        propose: (proposal, done) => this.writes.submit(proposal, done),
        wallMs: () => effects.clock.wallMs(),
        monotonicMs: this.#monotonicMs,
      }),
      webhook: openWebhook({
        config,
        supervisor: this.supervisor,
        monotonicMs: this.#monotonicMs,
        log: options.log,
        alarms: this.alarms,
        self: options.identity.name,
        mayRun: () => this.isLeader && this.checker.canServe && !this.tasks.isRestoring,
        leader: () => this.raft.softState.leader,
        memberNames: () => this.members.all.map(({ name }) => name),
        transport: this.transport,
        appliedIndex: () => this.feed.appliedIndex,
      }),
      backups: openScheduledBackups({
        config,
        effects,
        monotonicMs: this.#monotonicMs,
        log: options.log,
        alarms: this.alarms,
        identity: options.identity,
        mayRun: () =>
          this.isLeader &&
          this.checker.canServe &&
          !this.tasks.isRestoring &&
          !this.catchUp.isBehind,
      }),
      restoreContext: {
        isLeader: () => this.isLeader,
        schemaIndex: () => this.#schemaIndex,
        propose: (proposal) => new Promise((resolve) => this.writes.submit(proposal, resolve)),
        done: () => {
          this.#maybeReady();
          this.#pushView();
        },
      },
    });
  }
}

const minDefined = (left: number | undefined, right: number | undefined): number | undefined =>
  left === undefined || right === undefined ? (left ?? right) : Math.min(left, right);
