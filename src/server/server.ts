// The composition root. `startServer` opens the components of a node in dependency order, and
// `stop` closes them. This process never blocks: disk writes, SQL, request parsing and password
// hashing run in other threads and processes.

import { join } from 'node:path';
import { readNodeStore } from '#backup/store/open-store.ts';
import { tryRefresh } from '#base/configured-files/file-group.ts';
import { removeTemporaryDirectories } from '#base/confinement/launch.ts';
import { missingProtectionsHint } from '#base/confinement/protections.ts';
import { readersSpillDirectory } from '#base/confinement/rights.ts';
import { fitCheckCacheToBudget } from '#base/io/check-cache.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { useExtensions } from '#base/io/extension-list.ts';
import { fitCollectionsToBudget } from '#base/io/garbage-collector.ts';
import { singleFlight } from '#base/io/single-flight.ts';
import { withTimeout } from '#base/io/timers.ts';
import { type LogSink, reportSinkFaults } from '#base/telemetry/log-sink.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { version } from '#base/version.ts';
import { formCluster } from '#cluster/bootstrap/bootstrap.ts';
import { removeCommitment } from '#cluster/bootstrap/commitment-file.ts';
import type { Discovery } from '#cluster/discovery/discovery.ts';
import { openDiscovery } from '#cluster/discovery/discovery-config.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { waitForRenewal } from '#cluster/renewal/expired-node.ts';
import { finishInstallation } from '#cluster/renewal/own-certificates.ts';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import { maybeCreateIdentity } from '#config/data-directory/create-identity.ts';
import { bootstrapFileName, type DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import { refuseLinkedDirectories } from '#config/data-directory/linked-directories.ts';
import {
  peersFilePath,
  readIdentity,
  readMemberList,
  readPrivateText,
  removeBootstrap,
} from '#config/data-directory/node-files.ts';
import { writeReleaseMarker } from '#config/data-directory/release-marker.ts';
import { openPeerMaterial } from '#config/data-directory/tls-material.ts';
import { chosenSettings } from '#config/recorded-settings.ts';
import { acquireDataLock } from '#db/storage/data-lock.ts';
import { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import { decodeForwardHeader, holderOf } from '#protocol/forward.ts';
import { refuseNewerLog } from '#replication/raft-log/recover-log.ts';
import { AuditLog, auditDeadlineMs } from '#security/audit/audit-log.ts';
import { authFileRulesOf, parseAuthFile } from '#security/auth/auth-file.ts';
import { peerExpiries } from '#security/tls/certificate-expiry.ts';
import { limitChains } from '#security/tls/secure-context.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { createAuditedRunner } from '#server/admin/admin-socket.ts';
import { openAdmin } from '#server/admin/open-admin.ts';
import { openStartingSocket, type StartingSocket } from '#server/admin/starting-socket.ts';
import { ApiServers, spawnApiServer } from '#server/api/api-servers.ts';
import { ForwardedWrites } from '#server/api/forwarded-writes.ts';
import { bindAddress } from '#server/api/listening-handle.ts';
import type { ApiServerStart } from '#server/api/node-rpc.ts';
import { createNodeService, killedWrite } from '#server/api/node-service.ts';
import { Permits } from '#server/api/permits.ts';
import { WaitingApi } from '#server/api/waiting-api.ts';
import { freeReserveForStart } from '#server/disk/disk-monitor.ts';
import { createFromBackup } from '#server/recovery/create-from-backup.ts';
import { watchEmptyStart } from '#server/recovery/empty-start.ts';
import { startsFromBackup } from '#server/recovery/rebuild.ts';
import { watchResources } from '#server/resources/watch-resources.ts';
import { apiServerChecks } from './api/api-checks.ts';
import { ForwardedBegins } from './api/forwarded-begins.ts';
import { collectOverview, serveOverview } from './cluster-overview.ts';
import { serveStatistics } from './cluster-statistics.ts';
import { confineChildren } from './confine-children.ts';
import { NodeDenials } from './node-denials.ts';
import { NodeUsers } from './node-users.ts';
import { openCertificates } from './open-certificates.ts';
import { type OutsideFiles, openOutsideFiles } from './outside-files.ts';
import { openRaftNode, type RaftNode } from './raft-node.ts';
import { serveKill } from './running-queries.ts';
import {
  refuseAuthorityKeys,
  verifyPeerPort,
  waitForValidityPeriod,
  warnOfGroupAccess,
} from './startup-checks.ts';
import { shareTokenUses } from './token-uses.ts';
import { waitForListenAddresses } from './wait-for-addresses.ts';

/** How long the writer may take to close the database. */
const writerStopMs = 10_000;
/** How long after the drain a request may still begin, on a connection that is open. */
const lastRequestMs = 1000;
const forwardedFlushMs = 60_000;

export interface ServerOptions {
  readonly config: NodeConfig;
  readonly effects: NodeEffects;
  readonly log: Logger;
  /** Where `log` writes. */
  readonly logSink: LogSink;
  /** Called after a disk failure or a broken invariant. The process must exit. */
  readonly onFatal: (error: Error) => void;
}

export type StopMode = 'drain' | 'prompt';

/** One Stockade node with its child processes. */
export interface Server {
  /** Resolves when the node serves everything that it had committed before this start. */
  readonly serving: Promise<void>;
  /** The number of Raft ticks so far. It stops growing if the event loop hangs. */
  tickCount(): number;
  /** Reloads certificates, users and secrets, and logs what changed. */
  reload(): Promise<void>;
  /**
   * Transfers leadership, finishes running requests and closes everything. A `prompt` stop does not
   * wait for a load balancer, idle connections or read-only transactions.
   */
  stop(mode: StopMode): Promise<void>;
}

/** @throws CodedError if the node cannot start; everything opened so far is closed again */
export const startServer = async (options: ServerOptions): Promise<Server> => {
  const { config, effects, log, logSink } = options;
  const { files } = effects;

  // Check the configuration and the data directory.
  warnOfWeakSettings(config, log);
  finishInstallation(config, files);
  limitChains(config.tls.chainBytes);
  fitCollectionsToBudget(config.node.memoryBytes);
  fitCheckCacheToBudget(config.node.memoryBytes);
  useExtensions(config.db.extensions);
  for (const { path } of config.db.extensions) log.info({ path }, 'using a SQLite extension');
  const missing = confineChildren(config);
  if (missing.length > 0 && config.node.confinement === 'on') {
    log.warn({ missing, hint: missingProtectionsHint }, 'child processes are not fully confined');
  }
  await waitForListenAddresses(config, effects.clock, log);
  await waitForValidityPeriod(config, effects, log);
  if (config.cluster.bootstrapExpect > 0) maybeCreateIdentity(config, effects);
  const identity = readIdentity(config.node.data, config.node.name, files);
  refuseLinkedDirectories(config.node.data, files);
  if (freeReserveForStart(files, config.node.data)) {
    log.error('the disk is full: the reserve was freed for this start');
  }
  acquireDataLock('node', config.node.data, files);
  await using starting = await openStartingSocket(config.node, files);
  await waitForRenewal(config, identity, effects, log);
  const outsideFiles = await openOutsideFiles(config);
  const peerFiles = openPeerMaterial(config.peer, identity, {
    files: outsideFiles.certificates,
    clock: effects.clock,
  });
  const material = (): PeerMaterial => peerFiles.current();
  refuseAuthorityKeys(config, files);
  // Validate the auth file now: a node that cannot serve must not win an election first.
  parseAuthFile(
    readPrivateText(config.auth.file, files),
    authFileRulesOf(config),
    config.auth.file,
  );
  // An invalid store file stops the start, before the writer can empty a misplaced store.
  const { store } = config.backup.auto;
  if (store !== undefined) readNodeStore(store, config.node, outsideFiles.storeFile);
  // The writer changes the database as it opens it, which is before the log is opened.
  refuseNewerLog(files, join(config.node.data, 'raft'));
  writeReleaseMarker(config.node.data, files);

  // Start the writer and Raft.
  await using onFailure = new AsyncDisposableStack();
  const discovery = openDiscovery(config, outsideFiles.discovery);
  onFailure.defer(() => deregister(discovery, log));
  // It loads its code while the writer and Raft start.
  const spawned = spawnApiServer(config.node.data);
  onFailure.defer(() => spawned.kill());
  const node = await startRaftNode(
    options,
    outsideFiles,
    identity,
    material,
    discovery,
    starting,
    onFailure,
  );
  const { members, peers, state } = node;
  reportSinkFaults(logSink, node.alarms, log);
  // The API servers start during this check, but listen only after it has passed.
  const selfTest = verifyPeerPort(node, material(), log);
  // ApiServers.start reports the rejection, unless an earlier step throws.
  selfTest.catch(() => undefined);

  // Start the API servers.
  const handle = bindAddress(config.http.listen);
  onFailure.defer(() => handle.close());
  const audit = openAudit(config, log);
  onFailure.defer(() => audit.close({ event: 'stop' }));
  const users = new NodeUsers({
    config,
    rules: authFileRulesOf(config),
    node,
    audit,
    effects,
    log,
  });
  onFailure.defer(() => users.close());
  const permits = new Permits();
  let resources: ReturnType<typeof watchResources> | undefined;
  const onSlowWork = (): void => resources?.hurry();
  const apiServers = await ApiServers.start({
    start: apiServerSettings(config, identity.cluster),
    spawned,
    files: outsideFiles,
    cancelWrite: (id) => node.writes.sequencer.cancel(id, killedWrite),
    handle: selfTest.then(() => handle),
    log,
    health: node.apiHealth,
    authText: () => users.text,
    denied: () => members.committed.denied,
    certificates: () => peerExpiries(material()),
    checks: apiServerChecks,
    serviceFor: (channel, servers) =>
      createNodeService(channel, {
        node,
        apiServers: servers,
        users,
        audit,
        logSink,
        permits,
        onSlowWork,
      }),
    onBatchEnd: () => node.driver.drain(),
  });
  onFailure.defer(() => apiServers.stop(0));
  resources = watchResources(node, apiServers, permits, log);
  onFailure.defer(resources.stop);
  warnOfGroupAccess(config, files, log);
  // Starting the audit thread earlier would delay the API servers.
  audit.begin();
  audit.attachAlarms(node.alarms);

  // Keep them informed. They get the users and the deny list before they learn that it is ready.
  users.attach(apiServers);
  const denials = new NodeDenials({ node, apiServers, log });
  state.on('view', (view) => apiServers.push(view));
  state.whenViewsTaken = () => apiServers.whenCaughtUp();
  state.publish();
  serveStatistics(node, apiServers);
  serveOverview(node, apiServers);
  serveKill(node, apiServers);

  // Let them serve the requests that other nodes forward.
  const forwarded = new ForwardedWrites(members, audit, () => node.settings().replicaWrites);
  const flushTimer = setInterval(() => forwarded.flush(), forwardedFlushMs);
  onFailure.use(flushTimer);
  const begins = new ForwardedBegins((id) => void apiServers.kill(id));
  peers.on('link', (name) => {
    if (!peers.transport.isUp(name)) begins.cancelFrom(name);
  });
  peers.calls.serveBytes(peerCalls.forward, async (request, from) => {
    const header = decodeForwardHeader(request);
    if (header === undefined) return 'declined';
    const holder = holderOf(header.transactionId);
    // An API server that exits with the request would leave its outcome unknown.
    if (state.phase !== 'running' && !holder && !node.leadership.isLeader) return 'declined';
    const refusal = forwarded.check(from, header);
    if (refusal !== undefined) return refusal;
    const response = apiServers.serveForwarded(request, holder);
    if (header.kind !== 'transaction-open') return response;
    return begins.track(from, header.requestId, response);
  });
  peers.calls.serve(peerCalls.abandon, async (id) => void (await apiServers.kill(id)));

  // Look after the certificates, and open the admin socket.
  const runAudited = createAuditedRunner(audit, config.audit.onFailure === 'refuse');
  const certificates = openCertificates({ node, peerFiles, apiServers, runAudited, log });
  onFailure.defer(() => certificates.stop());
  await starting.close();
  const admin = await openAdmin({
    node,
    analyze: (request) => apiServers.analyze(request),
    notReadyReason: () => apiServers.notReadyReason(),
    overview: singleFlight(() => collectOverview(node, apiServers)),
    tokenUses: shareTokenUses(node, apiServers),
    material,
    runAudited,
    users,
    denials,
    renewal: certificates.renewal,
    log,
  });

  // Startup succeeded: from here on, `stop` closes the components.
  onFailure.move();
  return {
    serving: state.serving,
    tickCount: () => node.raftClock.beatCount,
    reload: async () => {
      node.webhook?.reload();
      // Together, so that a file which does not respond delays no other.
      await Promise.all([
        certificates.reload(),
        users.reload('SIGHUP'),
        tryRefresh(outsideFiles.storeFile, outsideFiles.authority, outsideFiles.discovery),
      ]);
      node.backups?.archiver.reconnect();
    },
    stop: async (mode) => {
      const { stopNoticeMs, drainMs } = config.node;
      // The clients of a single node have nowhere else to go.
      const drains = mode === 'drain' && members.committed.members.length > 1;
      await node.leadership.prepareToStop();
      state.phase = 'draining';
      // The leader may be stopping too, and must not choose this node as its successor.
      node.ranking.refresh();
      state.publish();
      certificates.stop();
      await admin.close();
      const { term } = node.raft.softState;
      const handOver = async (): Promise<void> => {
        await node.leadership.handOver();
        // The successor may have stalled or lost its election. A node that drains as the leader
        // keeps beginning transactions, which its exit then cuts off.
        if (drains && node.leadership.isLeader) await node.leadership.handOver();
      };
      await Promise.all([handOver(), drains && apiServers.giveNotice(stopNoticeMs)]);
      // Release this process's copy of the socket, or clients could connect to an unserved port.
      handle.close();
      if (drains) await apiServers.drain(drainMs);
      // It may have been elected meanwhile.
      if (node.raft.softState.term !== term) await node.leadership.handOver();
      users.close();
      // An idle connection can use up the drain, and begin a request only at its end.
      await apiServers.stop(lastRequestMs + drainMs, lastRequestMs);
      if (config.cluster.leaveOnStop) await leave(node, log);
      await deregister(discovery, log);
      await node.stop();
      resources.stop();
      await node.supervisor.stop(writerStopMs);
      clearInterval(flushTimer);
      forwarded.flush();
      await withTimeout(audit.close({ event: 'stop' }), auditDeadlineMs, undefined);
    },
  };
};

/** Opens the database, recovers or bootstraps the cluster if necessary, and starts Raft. */
const startRaftNode = async (
  options: ServerOptions,
  outsideFiles: OutsideFiles,
  identity: DirectoryIdentity,
  material: () => PeerMaterial,
  discovery: Discovery,
  starting: StartingSocket,
  onFailure: AsyncDisposableStack,
): Promise<RaftNode> => {
  const { config, effects, log } = options;
  const { supervisor, writer } = await WriterSupervisor.open(
    {
      directory: config.node.data,
      cluster: identity.cluster,
      foreignKeys: chosenSettings(config).foreignKeys,
      changeBytes: config.cdc.enabled ? config.cdc.retentionBytes : 0,
      resultLimits: { rowsMax: config.db.maxRows, bytesMax: config.db.maxBytes },
    },
    log,
  );
  onFailure.defer(() => supervisor.stop(writerStopMs));
  removeTemporaryDirectories(readersSpillDirectory(config.node.data), (message) =>
    log.warn(message),
  );
  const database = writer.started;

  if (effects.files.status(peersFilePath(config.node.data)) !== undefined) {
    const { applyPeersFile } = await import('#server/recovery/peers-file.ts');
    await applyPeersFile(config.node.data, identity, database, effects, log);
  }
  const isEmpty = !identity.hasLog && database.appliedIndex === 0;
  let bootstrap = readMemberList(config.node.data, bootstrapFileName, effects.files);
  if (bootstrap === undefined && isEmpty && config.cluster.bootstrapExpect > 0) {
    await using api = new WaitingApi({
      config,
      effects,
      log,
      start: apiServerSettings(config, identity.cluster),
      certificates: peerExpiries(material()),
      openAudit: () => openAudit(config, log),
    });
    const onWaiting = (reason: string): void => {
      api.setReason(reason);
      starting.reason = reason;
    };
    const readStoreFile = async () => {
      await tryRefresh(outsideFiles.storeFile);
      return outsideFiles.storeFile;
    };
    bootstrap = await formCluster({
      config,
      effects,
      log,
      identity,
      material,
      discovery,
      startsFromBackup: startsFromBackup(config),
      findObjection: watchEmptyStart(config, readStoreFile, effects.clock),
      onWaiting,
    });
    starting.reason = undefined;
    // The other nodes may have taken hours to appear.
    await tryRefresh(...Object.values(outsideFiles));
  }
  const origin = await createFromBackup({
    config,
    identity,
    members: bootstrap,
    database,
    supervisor,
    storeFile: outsideFiles.storeFile,
    effects,
    log,
  });
  const node = await openRaftNode({
    config,
    effects,
    outsideFiles,
    log,
    identity: readIdentity(config.node.data, config.node.name, effects.files),
    material,
    bootstrap,
    origin,
    supervisor,
    database,
    discovery,
    onFatal: options.onFatal,
  });
  onFailure.defer(() => node.stop());
  removeBootstrap(config.node.data, effects.files);
  removeCommitment(config.node.data, effects.files);
  return node;
};

const warnOfWeakSettings = (config: NodeConfig, log: Logger): void => {
  if (config.node.confinement === 'insecure-off') {
    log.warn('node.confinement is insecure-off: a bug in SQLite can expose the keys of this node');
  }
  if (config.compat.rqlite) {
    log.warn('compat.rqlite is on: a mistake in a request to /db can give a wrong result');
  }
  if (config.compat.statusCodes) {
    log.warn('compat.statusCodes is on: every refusal is a 401, whatever its reason');
  }
  if (config.compat.plaintextPasswords) {
    log.warn('compat.plaintextPasswords is on: anyone who can read the auth file can log in');
  }
  if (config.insecure.anonymous.length > 0) {
    const { anonymous } = config.insecure;
    log.warn(
      { anonymous },
      'insecure.anonymous is set: unauthenticated requests have these permissions',
    );
  }
  const { cdcEndpoint, trustedVoters } = config.insecure;
  if (cdcEndpoint) log.warn('insecure.cdcEndpoint is on: changed rows may be sent without TLS');
  if (trustedVoters.length > 0) {
    log.warn({ trustedVoters }, 'insecure.trustedVoters is set: unset it once this node is ready');
  }
};

/** A failure is harmless: the registration expires by itself. */
const deregister = (discovery: Discovery, log: Logger): Promise<void> =>
  discovery.close().catch((error: unknown) => {
    log.warn({ err: error }, 'this node could not be deregistered from discovery');
  });

/** Opens the audit log. Its first line lists the settings that weaken security. */
const openAudit = ({ node, audit, compat, insecure }: NodeConfig, log: Logger): AuditLog => {
  const { file, fileBytes, files: filesMax } = audit;
  const auditLog = new AuditLog({ path: file, node: node.name, fileBytes, filesMax }, log);
  const weakSettings = [
    ...Object.entries(compat).flatMap(([name, on]) => (on ? [`compat.${name}`] : [])),
    ...(insecure.anonymous.length > 0
      ? [`insecure.anonymous ${insecure.anonymous.join(',')}`]
      : []),
    ...(node.confinement === 'insecure-off' ? ['node.confinement insecure-off'] : []),
    ...(insecure.cdcEndpoint ? ['insecure.cdcEndpoint'] : []),
    ...insecure.trustedVoters.map((name) => `insecure.trustedVoters ${name}`),
  ];
  auditLog.record([{ event: 'start', detail: [`version ${version}`, ...weakSettings].join('; ') }]);
  return auditLog;
};

/** A node that cannot leave still stops, and remains a member. */
const leave = async (node: RaftNode, log: Logger): Promise<void> => {
  try {
    await node.membership.leave();
    log.info('this node left the cluster permanently');
  } catch (error) {
    log.warn({ err: error }, 'could not leave the cluster; stopping as a member');
  }
};

const apiServerSettings = (
  config: NodeConfig,
  cluster: string,
): Omit<ApiServerStart, 'authText' | 'number'> => ({
  config,
  cluster,
  advertise: formatAddress(config.http.advertise),
  peerAdvertise: formatAddress(config.peer.advertise),
});
