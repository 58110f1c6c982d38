// The main program of an API server: the HTTPS API, its users and its readers. It never sees the
// peer key, never runs user SQL itself and never waits synchronously.

import { randomBytes, randomInt } from 'node:crypto';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { inspect } from 'node:util';
import { CodedError } from '#base/errors.ts';
import { clusterIdFrom } from '#base/identity/names.ts';
import { machineMs, systemClock } from '#base/io/clock.ts';
import { systemEffects } from '#base/io/effects.ts';
import { readTextFile } from '#base/io/file-streams.ts';
import {
  collectRegularly,
  disablePretenuring,
  fitCollectionsToBudget,
  Leftovers,
  limitHeapGrowth,
  resetHeapGrowth,
  setHeapGrowth,
} from '#base/io/garbage-collector.ts';
import { openFilesMax, residentBytesOf } from '#base/io/proc.ts';
import { Channel } from '#base/ipc/channel.ts';
import { handleFromParent, pipeToParent } from '#base/ipc/child.ts';
import { failOnlyTheCall, ownChecksOf } from '#base/ipc/child-channel.ts';
import { reportChildOutput } from '#base/ipc/child-output.ts';
import { exitNow } from '#base/ipc/lifecycle.ts';
import { connectionsMax, consoleFileBytesMax, resultFrameBytesMax } from '#base/limits.ts';
import { logOutput } from '#base/telemetry/child-log.ts';
import { faultFieldsOf } from '#base/telemetry/fault-fields.ts';
import { createLogger, type Logger } from '#base/telemetry/logger.ts';
import { ProcessMetrics, residentSamples } from '#base/telemetry/process-metrics.ts';
import { ThrottledLog } from '#base/telemetry/throttled-log.ts';
import { version } from '#base/version.ts';
import { accountBytesOf, apiServerCount, readerProcessCount } from '#config/node-memory.ts';
import { ReaderPool } from '#db/workers/reader/reader-pool.ts';
import { readWalBytes, WalWatch, withoutLargestCommit } from '#db/workers/writer/wal-watch.ts';
import { createApiServer } from '#http/api-server.ts';
import { openAuth } from '#security/auth/auth.ts';
import { authFileRulesOf } from '#security/auth/auth-file.ts';
import { failedReload } from '#security/auth/auth-file-watcher.ts';
import { knownHosts } from '#security/tls/certificate.ts';
import { httpsExpiries } from '#security/tls/certificate-expiry.ts';
import { identifyUser } from '#security/tls/peer-identity.ts';
import { certificateBlocksIn } from '#security/tls/pem.ts';
import { MaterialWatch, materialPollIntervalMs } from '#security/tls/reloadable-material.ts';
import { limitChains } from '#security/tls/secure-context.ts';
import { httpsServerOptions } from '#security/tls/tls-options.ts';
import { apiServerChecks } from './api-checks.ts';
import { createApiService, type PushedState, type RunningApiServer } from './api-service.ts';
import type { HostService } from './host-service.ts';
import { openHttpsFiles } from './https-files.ts';
import { ApiServerBackend } from './node-client.ts';
import type { ApiServerStart } from './node-rpc.ts';
import type { NodeService } from './node-service.ts';

/** Interval for closing connections with expired certificates. */
const sweepIntervalMs = 1000;

/** With this few cores, a node's processes do not run in parallel, so larger batches are better. */
const fewCoresMax = 2;

/** Without a free file descriptor, a new connection could not even displace an old one. */
const connectionLimit = (log: Logger): number => {
  const openFiles = openFilesMax();
  // The rest is for the pipes of readers, and for files.
  const connections = Math.floor(openFiles - Math.min(openFiles / 4, 1024));
  if (connections >= connectionsMax) return connectionsMax;
  const hint = 'Raise it with "ulimit -n", or with LimitNOFILE in the systemd unit.';
  log.warn({ openFiles, connections, hint }, 'the limit on open files lowers that on connections');
  return connections;
};

const openApiServer = async (
  start: ApiServerStart,
  pushed: PushedState,
): Promise<RunningApiServer> => {
  setHeapGrowth(100);
  collectRegularly();
  disablePretenuring();
  const { name: nodeName, log: logging } = start.config.node;
  // The node reads these lines, and writes them in the configured format.
  const log = createLogger(logging.level, 'json', { node: nodeName, part: 'api' });
  reportChildOutput((line) => logOutput(log, line));
  const nowMs = (): number => systemClock.monotonicMs();
  const { config } = start;
  const { http, db, compat } = config;
  const doubleQuotedStrings =
    'compat.doubleQuotedStrings' in config.givenTexts ? compat.doubleQuotedStrings : 'in-rows';
  fitCollectionsToBudget(config.node.memoryBytes / apiServerCount(config, availableParallelism()));
  limitChains(config.tls.chainBytes);
  const httpsFiles = await openHttpsFiles(http, host, systemClock);
  const { material } = httpsFiles;
  let { authText } = start;
  const { issuerCa } = config.auth;
  const auth = openAuth({
    readText: () => authText,
    nowMs,
    wallMs: () => systemClock.wallMs(),
    processKey: randomBytes(32).toString('base64'),
    readIssuerCa: issuerCa === undefined ? undefined : () => host.readIssuerCa(),
    lookUp: (name) => host.lookUp(name),
    ...authFileRulesOf(config),
  });
  const readers = new ReaderPool({
    directory: config.node.data,
    doubleQuotedStrings,
    residentBytesMax: db.readMemoryBytes,
    tempBytesMax: db.readTempBytes,
    readersMax: db.readers,
    processesMax: readerProcessCount(config, availableParallelism()),
    onSlowReads: channel.notifier<NodeService>().noteSlowReads,
    snapshots: { perUserMax: db.maxSnapshots, usersMax: db.maxSnapshotUsers },
    cores: availableParallelism(),
    now: nowMs,
    residentBytes: (pid) => residentBytesOf(pid, systemEffects.files),
    log,
  });
  // Readers exit when their pipe closes, but one that is busy in SQLite would not notice.
  process.on('exit', () => readers.close());
  const walBytes = withoutLargestCommit(() => readWalBytes(config.node.data, systemEffects.files));
  new WalWatch(walBytes, readers, nowMs).start();
  const certificateExpiries = () => [...pushed.peerExpiries, ...httpsExpiries(material.current())];
  const backend = new ApiServerBackend(start, channel, readers, nowMs);
  const denials = new ThrottledLog(log, nowMs);
  const accountBytes = accountBytesOf(config, availableParallelism());
  const apiServer = await createApiServer({
    tls: httpsServerOptions(material.current(), http.verifyClient),
    auth,
    backend,
    version,
    awaitsCluster: start.awaitsCluster ?? false,
    readConsoleFile: (name) =>
      readTextFile(
        fileURLToPath(new URL(`../../console/${name}`, import.meta.url)),
        consoleFileBytesMax,
      ),
    advertisedAddress: start.advertise,
    peerAddress: start.peerAdvertise,
    hosts: knownHosts(
      [http.advertise.host.toLowerCase(), ...http.allowHosts],
      () => material.current().certificate,
    ),
    proxies: http.proxyProtocolFrom,
    connectionsMax: connectionLimit(log),
    requestIdPrefix: randomBytes(6).toString('hex'),
    nowMs,
    reads: { rowsMax: db.maxRows, bytesMax: db.maxBytes, deadlineMs: db.statementDeadlineMs },
    transactions: { idleMs: db.transactionIdleMs, totalMs: db.transactionTotalMs },
    bodyBytesMax: http.limits.bodyBytes,
    accountBytes,
    certificates: {
      identify: (socket) =>
        identifyUser(socket, clusterIdFrom(start.cluster), http.certificateUser),
      denied: (certificate, user) => pushed.denied.has(certificate, user),
      wallMs: () => systemClock.wallMs(),
    },
    certificateExpiries,
    allowOrigins: http.allowOrigins,
    alwaysUnauthorized: compat.statusCodes,
    queue: config.queue,
    // A random part, because API servers start together.
    firstSequence: BigInt(systemClock.wallMs()) * 1_000_000n + BigInt(randomInt(1_000_000)),
    slowMs: db.slowStatementMs,
    rqliteHabits: compat.rqlite,
    doubleQuotedStrings,
    onSlow: (slow) => log.warn({ ...slow }, 'slow request'),
    // The message can quote a value, and readers of JSON would round the sequence as a number.
    onQueueFailure: ({ sequence, code, applied, user, requestId, address }) =>
      log.warn(
        { sequence: String(sequence), code, applied, user, requestId, address },
        'a queued write failed',
      ),
    audit: {
      refuse: config.audit.onFailure === 'refuse',
      record: (event) => node.recordAudit(event).catch(() => false),
    },
    onDenied: (denial) => denials.warn(denial.code, denial, 'denied'),
    // Scanners and health checks fail handshakes all day, so ordinary failures are not logged.
    onHandshakeFailed: (address, reason, code) => {
      if (code !== undefined || reason === 'CERT_HAS_EXPIRED')
        denials.warn(code ?? reason, { address, reason }, 'a client was refused');
    },
    onFault: (requestId, error) =>
      log.error({ requestId, fault: faultFieldsOf(error) }, 'internal error'),
  });
  setInterval(() => apiServer.sweepCertificates(), sweepIntervalMs).unref();
  const watch = new MaterialWatch({
    material,
    what: 'https',
    log,
    onReloaded: (previous, current) => {
      apiServer.server.setSecureContext(httpsServerOptions(current, http.verifyClient));
      // If a client CA was removed, clients must present their certificates again.
      const before = certificateBlocksIn(previous.clientCa ?? '');
      if (before.some((ca) => current.clientCa?.includes(ca) !== true))
        apiServer.sweepCertificates(true);
    },
  });
  const pollCertificate = async (): Promise<void> => {
    await httpsFiles.fetch();
    watch.poll();
  };
  setInterval(() => void pollCertificate(), materialPollIntervalMs).unref();
  const metrics = new ProcessMetrics('api', systemEffects.files, nowMs);
  await apiServer.listen(await listeningHandle).catch((cause: unknown) => {
    throw cause instanceof Error && 'code' in cause && cause.code === 'EADDRINUSE'
      ? new CodedError('address_in_use', "another program listens on the API's address", {
          hint: 'Stop it, or set http.listen to a free port.',
          cause,
        })
      : cause;
  });
  const leftovers = new Leftovers(() => undefined, 2 * accountBytes);
  // The account counts only live data. While large requests run, a forced collection would be long.
  const limitGarbage = (): void => {
    if (!apiServer.isQuiet()) {
      limitHeapGrowth(accountBytes);
      return;
    }
    resetHeapGrowth();
    if (leftovers.areLarge()) void leftovers.free();
  };
  return {
    apiServer,
    readers,
    freeGarbage: () => {
      readers.freeGarbage();
      void leftovers.freeAll();
    },
    samples: () => [
      ...apiServer.samples(),
      ...metrics.samples(),
      ...residentSamples('reader', readers.pids(), systemEffects.files),
    ],
    expiries: () => ({
      certificates: certificateExpiries(),
      tokens: [...auth.expiringTokens(), ...apiServer.expiringCertificates()],
      issuers: auth.unreachableIssuers(),
      ...(watch.refusal !== undefined && { refusal: watch.refusal }),
    }),
    tokenUses: () => ({ sinceMs: performance.timeOrigin, uses: auth.tokenUses() }),
    setView: (view) => {
      backend.update(view, machineMs);
      // Views come several times a second.
      limitGarbage();
    },
    reload: async () => {
      await httpsFiles.fetch();
      const certificate = watch.poll();
      const detail = certificate.kind === 'kept' ? ` (${certificate.error.message})` : '';
      return `https certificate ${certificate.kind}${detail}`;
    },
    replaceUsers: (text) => {
      authText = text;
      try {
        const reload = auth.reload();
        return { kind: 'reloaded', reload, cutOff: apiServer.revokeAccess(reload) };
      } catch (error) {
        return failedReload(error);
      }
    },
  };
};

// The handle is the first message, so a later listener would miss it.
const listeningHandle = handleFromParent();

const channel = new Channel(pipeToParent(), {
  frameBytesMax: resultFrameBytesMax,
  ownChecks: ownChecksOf(apiServerChecks),
  // The fixed cost of a batch in the node, log and writer equals that of about thirty writes.
  gathers: availableParallelism() <= fewCoresMax,
  onClose: () => exitNow(0),
});
const node = channel.remote<NodeService>();
const host = channel.remote<HostService>();
channel.serve(createApiService(openApiServer), {
  // The node logs what this process prints.
  errorOf: failOnlyTheCall(channel, (error) => process.stderr.write(`${inspect(error)}\n`)),
});
