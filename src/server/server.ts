// The composition root of one node: opens every room in the order in which they depend on each
// other, joins them, and takes them down in reverse. The loop never blocks: disk, SQL, JSON of
// requests and password hashing happen in other threads and processes.

import { AuditLog } from '#audit/audit-log.ts';
import { anonymousPermissionsDefault, authFileFrom } from '#auth/auth-file.ts';
import { formCluster } from '#cluster/bootstrap/bootstrap.ts';
import { removeCommitment } from '#cluster/bootstrap/commitment-file.ts';
import type { Discovery } from '#cluster/discovery/discovery.ts';
import { openDiscovery } from '#cluster/discovery/discovery-config.ts';
import { watchPeerCertificates } from '#cluster/peers/peer-certificates.ts';
import { addressText, type NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#data-directory/identity-file.ts';
import {
  peersFilePath,
  readBootstrap,
  readIdentity,
  readPrivateText,
  removeBootstrap,
} from '#data-directory/node-files.ts';
import { openPeerMaterial } from '#data-directory/tls-material.ts';
import { takeNodeLock } from '#db/storage/node-lock.ts';
import { closingOnFailure } from '#io/closing-on-failure.ts';
import type { NodeEffects } from '#io/effects.ts';
import type { MemberRecord } from '#protocol/member.ts';
import { openAdmin } from '#server/admin/open-admin.ts';
import { ApiServers } from '#server/api/api-servers.ts';
import { bindAddress, type ListeningHandle } from '#server/api/listening-handle.ts';
import { type ApiServerStart, pushCertificates, pushDenied } from '#server/api/node-rpc.ts';
import { freeReserveForStart } from '#server/disk/disk-monitor.ts';
import { prepareRestore } from '#server/recovery/restore-at-start.ts';
import type { Logger } from '#telemetry/logger.ts';
import { peerExpiries } from '#tls/certificate-expiry.ts';
import type { ReloadableMaterial } from '#tls/reloadable-material.ts';
import type { PeerMaterial } from '#tls/tls-options.ts';
import { ProbeTracker } from '#transport/tls-self-test.ts';
import { version } from '#version.ts';
import type { OpenWriter } from '#workers/writer/writer-process.ts';
import { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';
import { NodeUsers } from './node-users.ts';
import { type OpenedNodeLoop, openNodeLoop } from './open-node-loop.ts';
import { refuseAuthorityKeys, verifyPeerPort } from './startup-checks.ts';

/** How long a stopping writer may take to close the database. */
const writerStopMs = 10_000;

/** A running node. */
export interface RunningNode {
  /** Resolves when the node answers requests with everything it had committed before. */
  readonly serving: Promise<void>;
  /** How often the loop went round so far; it stands still when the loop hangs. */
  readonly turns: number;
  /** Reads certificates and users again; what changed goes to the log. */
  reload(): Promise<void>;
  /** Finishes running requests, hands leadership over, closes everything. */
  stop(): Promise<void>;
}

/** What a node is started with. */
export interface NodeOptions {
  readonly config: NodeConfig;
  readonly effects: NodeEffects;
  readonly log: Logger;
  /** The node cannot go on (its disk failed, an invariant broke): the process must end. */
  readonly onFatal: (error: Error) => void;
}

/** @throws CodedError with what is wrong and what to do, before anything is served */
export const startNode = async (options: NodeOptions): Promise<RunningNode> => {
  const { config, effects, log } = options;
  if (config.compat.statusCodes) {
    log.warn('compat.statusCodes is on: every refusal is a 401, whatever its reason');
  }
  if (config.compat.plaintextPasswords) {
    log.warn('compat.plaintextPasswords is on: whoever reads the auth file can log in');
  }
  if (config.insecure.anonymous.length > 0) {
    const { anonymous } = config.insecure;
    log.warn({ anonymous }, 'insecure.anonymous is set: requests without a user may do this');
  }
  const identity = readIdentity(config.node.data, config.node.name, effects.files);
  if (freeReserveForStart(effects.files, config.node.data)) {
    log.error('the disk has no room: the reserve was freed for this start');
  }
  const material = openPeerMaterial(config.peer, identity, effects);
  refuseAuthorityKeys(config, effects.files);
  // Who cannot serve for want of users must not be elected first.
  const users = readPrivateText(config.auth.file, effects.files);
  authFileFrom(users, apiServerStartOf(config, identity.cluster));
  takeNodeLock(config.node.data, effects.files);
  const { supervisor, writer } = await WriterSupervisor.open(
    {
      directory: config.node.data,
      cluster: identity.cluster,
      foreignKeys: config.db.foreignKeys,
      changeBytes: config.cdc?.retentionBytes ?? 0,
    },
    log,
  );
  return closingOnFailure(
    () => supervisor.stop(writerStopMs),
    () => {
      const discovery = openDiscovery(config, effects.files);
      return closingOnFailure(
        () => forgotten(discovery, log),
        () =>
          startOn(options, { identity, material, supervisor, database: writer.started, discovery }),
      );
    },
  );
};

/** In a store where this node said its address; one that does not answer forgets it by itself. */
const forgotten = (discovery: Discovery, log: Logger): Promise<void> =>
  discovery.close().catch((error: unknown) => {
    log.warn({ err: error }, 'the address of this node stays in discovery for a while');
  });

/** What is open when the database is. */
interface Opened {
  readonly identity: DirectoryIdentity;
  readonly material: ReloadableMaterial<PeerMaterial>;
  readonly supervisor: WriterSupervisor;
  readonly database: OpenWriter;
  readonly discovery: Discovery;
}

/** The members of a cluster that this node is to create. A node with a log has one. */
const bootstrapOf = async (
  { config, effects, log }: NodeOptions,
  { identity, material, database, discovery }: Opened,
): Promise<readonly MemberRecord[] | undefined> => {
  const prepared = readBootstrap(config.node.data, effects.files);
  const isEmpty = !identity.hasLog && database.appliedIndex === 0;
  if (prepared !== undefined || !isEmpty || config.cluster.bootstrapExpect === 0) return prepared;
  const current = (): PeerMaterial => material.current();
  return formCluster({ config, effects, log, identity, material: current, discovery });
};

const startOn = async (options: NodeOptions, opened: Opened): Promise<RunningNode> => {
  const { config, effects, log } = options;
  const { identity, material, supervisor, database, discovery } = opened;
  if (effects.files.status(peersFilePath(config.node.data)) !== undefined) {
    const { takePeersFile } = await import('#server/recovery/peers-file.ts');
    await takePeersFile(config.node.data, identity, database, effects, log);
  }
  const isEmpty = !identity.hasLog && database.appliedIndex === 0;
  const bootstrap = await bootstrapOf(options, opened);
  const probes = new ProbeTracker();
  const restore = await prepareRestore({
    ...{ effects, log, directory: config.node.data, restore: config.restore },
    creates: bootstrap !== undefined && isEmpty,
    schemaIndex: database.schemaIndex,
  });
  const peers = await openNodeLoop({
    config,
    effects,
    log,
    identity,
    material: () => material.current(),
    bootstrap,
    restore,
    supervisor,
    database,
    discovery,
    probes,
    onFatal: options.onFatal,
  });
  removeBootstrap(config.node.data, effects.files);
  removeCommitment(config.node.data, effects.files);
  return closingOnFailure(
    () => peers.loop.stop(),
    async () => {
      const { peerPort } = peers.loop;
      // The API servers get ready meanwhile, and listen when nobody got in.
      const proved = verifyPeerPort(options, identity, material.current(), peerPort, probes);
      // Told there; here only in case that they fail first.
      proved.catch(() => undefined);
      return startApiServers(options, opened, peers, proved);
    },
  );
};

const startApiServers = async (
  options: NodeOptions,
  opened: Opened,
  peers: OpenedNodeLoop,
  mayListen: Promise<void>,
): Promise<RunningNode> => {
  const handle = bindAddress(options.config.http.listen);
  return closingOnFailure(
    async () => handle.close(),
    () => startOnHandle(options, opened, peers, { handle, mayListen }),
  );
};

const startOnHandle = (
  options: NodeOptions,
  opened: Opened,
  peers: OpenedNodeLoop,
  door: Pick<Doors, 'handle' | 'mayListen'>,
): Promise<RunningNode> => {
  const audit = openAudit(options.config, options.log);
  return closingOnFailure(
    () => audit.close({ event: 'stop' }),
    () => {
      const rules = apiServerStartOf(options.config, opened.identity.cluster);
      const users = new NodeUsers({ ...options, rules, audit, cluster: peers });
      return closingOnFailure(
        async () => users.close(),
        () => startWithUsers(options, opened, peers, { ...door, audit, users }),
      );
    },
  );
};

/** What the API servers and the doors of this machine need besides. */
interface Doors {
  readonly handle: ListeningHandle;
  readonly mayListen: Promise<void>;
  readonly audit: AuditLog;
  readonly users: NodeUsers;
}

const startWithUsers = async (
  options: NodeOptions,
  { identity, material, supervisor, discovery }: Opened,
  peers: OpenedNodeLoop,
  { handle, mayListen, audit, users }: Doors,
): Promise<RunningNode> => {
  const { config, log } = options;
  const { loop, members } = peers;
  const apiServers = await ApiServers.start({
    start: apiServerStartOf(config, identity.cluster),
    handle: mayListen.then(() => handle),
    log,
    view: () => loop.view(),
    authText: () => users.text,
    denied: () => members.committed.denied,
    certificates: () => peerExpiries(material.current()),
    onChannel: (channel) => {
      loop.serveApiServer(channel);
      users.serveApiServer(channel);
    },
    onBatchEnd: () => loop.drain(),
  });
  // Its thread would have kept the API servers from getting ready.
  audit.begin();
  users.attach(apiServers);
  loop.attachUsers(users);
  loop.attachApiServers(apiServers, audit);
  members.watchDenied((denied) => {
    log.info({ audit: 'deny-list', denied: denied.length }, 'whom the cluster shuts out');
    apiServers.tell(pushDenied, denied);
  });
  const certificates = watchPeerCertificates({
    material,
    log,
    wallMs: () => options.effects.clock.wallMs(),
    keyPinOnRecord: () => members.record(identity.name)?.keyPin,
    onReloaded: (ends) => {
      apiServers.tell(pushCertificates, ends);
      loop.setPeersLater();
    },
  });
  const admin = await closingOnFailure(
    async () => {
      certificates.stop();
      await apiServers.stop(0);
    },
    () =>
      openAdmin({ ...options, identity, material: () => material.current() }, peers, audit, users),
  );
  return {
    serving: loop.serving,
    get turns() {
      return loop.turns;
    },
    reload: async () => {
      log.info({ peer: certificates.reload().kind }, 'peer certificate');
      for (const report of await apiServers.reload()) log.info({ report }, 'reloaded');
      await users.reload('SIGHUP');
    },
    stop: async () => {
      users.close();
      certificates.stop();
      await admin.close();
      // First of all, while all of it still answers: what the others sent to this node as their
      // leader would be cut off without a word of what became of it.
      await loop.resign();
      // The API servers take nothing new, but what they have taken (queued writes too) is still
      // done. The port closes with the last of them: this process's hold on it would let clients
      // connect to nobody.
      handle.close();
      await apiServers.stop(config.node.drainMs);
      if (config.cluster.leaveOnStop) await leave(peers, log);
      await forgotten(discovery, log);
      await loop.stop();
      await supervisor.stop(writerStopMs);
      await audit.close({ event: 'stop' });
    },
  };
};

/** Its first line says under which settings the node runs that weaken it. */
const openAudit = ({ node, audit, compat, insecure }: NodeConfig, log: Logger): AuditLog => {
  const { file, fileBytes, filesMax } = audit;
  const opened = new AuditLog({ path: file, node: node.name, fileBytes, filesMax }, log);
  const weakened = [
    ...Object.entries(compat).flatMap(([name, on]) => (on ? [`compat.${name}`] : [])),
    ...(insecure.anonymous.length > 0
      ? [`insecure.anonymous ${insecure.anonymous.join(',')}`]
      : []),
  ];
  opened.record([{ event: 'start', detail: [`version ${version}`, ...weakened].join('; ') }]);
  return opened;
};

/** A node that cannot leave stops as a member that is away. */
const leave = async ({ membership }: OpenedNodeLoop, log: Logger): Promise<void> => {
  try {
    await membership.leave();
    log.info('this node left the cluster for good');
  } catch (error) {
    log.warn({ err: error }, 'this node stops, but stays a member');
  }
};

const apiServerStartOf = (
  config: NodeConfig,
  cluster: string,
): Omit<ApiServerStart, 'authText'> => ({
  name: config.node.name,
  version,
  cluster,
  dataDirectory: config.node.data,
  capturesChanges: config.cdc !== undefined,
  electionMs: config.raft.electionMs,
  advertise: addressText(config.http.advertise),
  peerAdvertise: addressText(config.peer.advertise),
  certificate: config.http.certificate,
  key: config.http.key,
  clientCa: config.http.clientCa,
  plaintextPasswords: config.compat.plaintextPasswords,
  auditRefuses: config.audit.refuses,
  anonymousPermissions: [...anonymousPermissionsDefault, ...config.insecure.anonymous],
  bodyBytesMax: config.http.bodyBytesMax,
  allowOrigins: config.http.allowOrigins,
  allowHosts: [config.http.advertise.host.toLowerCase(), ...config.http.allowHosts],
  proxyProtocolFrom: config.http.proxyProtocolFrom,
  alwaysUnauthorized: config.compat.statusCodes,
  queue: config.queue,
  readers: config.db.readers,
  doubleQuotedStrings: config.compat.doubleQuotedStrings,
  statementDeadlineMs: config.db.statementDeadlineMs,
  slowStatementMs: config.db.slowStatementMs,
  rowsMax: config.db.rowsMax,
  bytesMax: config.db.bytesMax,
  logLevel: config.node.logLevel,
  logFormat: config.node.logFormat,
});
