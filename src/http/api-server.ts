// The API server: wires the listener, the services and the fastify application together. It knows
// neither SQL nor Raft, and reaches the rest of the node through a Backend.

import { once } from 'node:events';
import type { Server, ServerOptions } from 'node:https';
import { systemClock } from '#base/io/clock.ts';
import { pollUntil } from '#base/io/timers.ts';
import { connectionsMax, connectionsUnauthenticatedMax } from '#base/limits.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import type { StatementStatistics } from '#base/telemetry/statement-statistics.ts';
import type { QueueSettings } from '#config/settings.ts';
import type { DoubleQuotedStrings } from '#protocol/authorization.ts';
import type { AuthReload } from '#security/auth/auth-file.ts';
import type { CertificateExpiry } from '#security/tls/certificate-expiry.ts';
import type { HandshakeFailureCode } from '#security/tls/secure-context.ts';
import { RequestAuthorizer } from '#service/authorize.ts';
import type { Backend, RunningQuery } from '#service/backend.ts';
import { ChangeStreams } from '#service/change-streams.ts';
import { DataService } from '#service/data-service.ts';
import { MemoryAccount } from '#service/memory-account.ts';
import { ReadAudit } from '#service/read-audit.ts';
import type { TransactionLimits } from '#service/read-transactions.ts';
import type { ReadLimits } from '#service/reads.ts';
import { quotedStringsInLoads } from '#service/rqlite-habits.ts';
import { type KillResult, RunningRequests, type SlowRequest } from '#service/running-requests.ts';
import { StatementRecorder } from '#service/statement-recorder.ts';
import { type AppOptions, startApp } from './app.ts';
import { type ClientCertificateOptions, ClientCertificates } from './client-certificates.ts';
import { ConnectionTable } from './connections/connection-table.ts';
import { Listener } from './connections/listener.ts';
import { ApiServerCounters } from './counters.ts';
import { ForwardedRequests } from './forwarded-requests.ts';
import { type AuditOptions, RequestAudit } from './plugins/audit.ts';
import type { Denial } from './plugins/auth.ts';
import { RequestBodies } from './plugins/bodies.ts';
import type { Services } from './plugins/context.ts';
import { type QueueFailure, WriteQueue } from './queue/write-queue.ts';
import { notReadyReason } from './routes/status.ts';

export interface ApiServerOptions extends AppOptions {
  readonly tls: ServerOptions;
  readonly backend: Backend;
  /** The node waits for `cluster.bootstrapExpect`, and only reports its state. */
  readonly awaitsCluster: boolean;
  /** The value of X-RQLITE-VERSION. */
  readonly version: string;
  readonly readConsoleFile: Services['readConsoleFile'];
  /** The `host:port` at which clients reach this node. */
  readonly advertisedAddress: string;
  /** The `host:port` at which other nodes reach this node. */
  readonly peerAddress: string;
  /** Addresses or CIDR ranges of the proxies that send a PROXY protocol header. */
  readonly proxies: readonly string[];
  /** A monotonic clock, in milliseconds. */
  readonly nowMs: () => number;
  readonly reads: ReadLimits;
  /** The limits of read-only transactions. */
  readonly transactions: TransactionLimits;
  readonly queue: QueueSettings;
  /** The number of the first queued write: nanoseconds since 1970, so that none is reused. */
  readonly firstSequence: bigint;
  /** These two default to the constants of the same names. */
  readonly connectionsMax?: number;
  readonly connectionsUnauthenticatedMax?: number;
  readonly bodyBytesMax: number;
  /** The size of its `MemoryAccount`. */
  readonly accountBytes: number;
  /** Enables authentication by client certificate. */
  readonly certificates?: ClientCertificateOptions;
  /** The expiry of this node's certificates, for `/status`, `/readyz` and `/metrics`. */
  readonly certificateExpiries: () => readonly CertificateExpiry[];
  /** The origins whose pages may use this API, such as `https://a.example`. */
  readonly allowOrigins: readonly string[];
  readonly audit: AuditOptions;
  /** Requests that take at least this long are passed to `onSlow`. 0 turns that off. */
  readonly slowMs: number;
  /** `compat.rqlite`; off unless given. */
  readonly rqliteHabits?: boolean;
  /** `compat.doubleQuotedStrings`: double-quoted text is redacted from logged statements too. */
  readonly doubleQuotedStrings: DoubleQuotedStrings;
  readonly onSlow: (slow: SlowRequest) => void;
  readonly onQueueFailure: (failure: QueueFailure & RequestOrigin) => void;
  readonly onHandshakeFailed?: (
    address: string,
    reason: string,
    code?: HandshakeFailureCode,
  ) => void;
  /** Logs an unexpected error. */
  readonly onFault: (requestId: string, error: unknown) => void;
}

const quietBytesMax = 2 * 1024 * 1024;

type RequestOrigin = Pick<Denial, 'requestId' | 'address' | 'user'>;

export interface ApiServer {
  readonly server: Server;
  /** Accepts connections on a listening handle, or on what else `net.Server.listen` takes. */
  listen(handle: object): Promise<void>;
  /** Serves an encoded ForwardRequest from another node, and returns an encoded ForwardReply. */
  readonly serveForwarded: (bytes: Uint8Array) => Promise<Uint8Array>;
  /** Ends work that uses revoked credentials or permissions. Returns the connections closed. */
  revokeAccess(reload: AuthReload): number;
  /**
   * Closes connections whose client certificate has expired or been denied. With `all`, closes
   * every connection that has a certificate, as needed when the trusted authorities change.
   */
  sweepCertificates(all?: boolean): void;
  /** A message for each client certificate that is in use and expires soon. */
  expiringCertificates(): readonly string[];
  /** Whether the requests in progress are too small to make a garbage collection long. */
  isQuiet(): boolean;
  /** Why /readyz would respond with 503, or an empty string. */
  notReadyReason(): Promise<string>;
  queries(): readonly RunningQuery[];
  /** Cancels a request of this API server, unless it was already proposed or forwarded. */
  kill(id: string): KillResult;
  readonly statistics: Pick<StatementStatistics, 'list' | 'reset'>;
  samples(): readonly Sample[];
  /** Reports not ready. If it has clients, waits `ms` for their load balancer to notice. */
  giveNotice(ms: number): Promise<void>;
  /** Waits up to `ms` for connections, requests and read-only transactions to end by themselves. */
  drain(ms: number): Promise<void>;
  /**
   * Stops accepting connections, and closes those that remain after `graceMs`. A request that
   * begins after `acceptMs` gets `shutting_down`, so each accepted one has at least the difference.
   */
  close(graceMs: number, acceptMs?: number): Promise<void>;
}

/** Creates an API server that is not listening yet. */
export const createApiServer = async (options: ApiServerOptions): Promise<ApiServer> => {
  const { auth, backend, reads, transactions, nowMs, onFault, peerAddress } = options;
  const running = new RunningRequests({
    backend,
    nowMs,
    slowMs: options.slowMs,
    doubleQuotedStrings: options.doubleQuotedStrings,
    rqliteHabits: options.rqliteHabits,
    onSlow: options.onSlow,
  });
  const readAudit = new ReadAudit(options.audit.record, nowMs);
  const hasQuotedStrings = options.doubleQuotedStrings !== false;
  const loadedStrings = quotedStringsInLoads(options.doubleQuotedStrings, options.rqliteHabits);
  const authorizer = new RequestAuthorizer(backend, hasQuotedStrings, readAudit, loadedStrings);
  const recorder = new StatementRecorder(hasQuotedStrings);
  const data = new DataService({
    recorder,
    backend,
    authorizer,
    running,
    reads,
    transactions,
    nowMs,
    onFault,
  });
  const services = createServices(options, data, readAudit);
  const forwarded = new ForwardedRequests({
    auth,
    denied: options.certificates?.denied,
    data,
    memory: services.memory,
    bodyBytesMax: options.bodyBytesMax,
    holder: backend.holder,
    peerAddress,
    nowMs,
  });
  const { listener, connections, certificates, bodies, changes, counters, queue } = services;
  await startApp(services, options);
  return {
    server: listener.server,
    listen: async (handle) => {
      await once(listener.server.listen(handle), 'listening');
    },
    serveForwarded: (bytes) => forwarded.serve(bytes),
    revokeAccess: (reload) => {
      bodies.abortRevoked(reload);
      running.check();
      return connections.closeRevoked(reload);
    },
    isQuiet: () => services.memory.requestBytes + services.queue.bytes < quietBytesMax,
    expiringCertificates: () => certificates?.expiring() ?? [],
    sweepCertificates: (all = false) => {
      certificates?.sweep(all);
      running.check();
    },
    notReadyReason: () => notReadyReason(services),
    queries: () => running.list(),
    kill: (id) => {
      const wasDecoding = forwarded.cancelDecoding(id);
      const result = running.kill(id);
      return wasDecoding && result === 'unknown' ? 'killed' : result;
    },
    statistics: recorder.statistics,
    samples: () => [
      ...counters.samples(),
      ...serviceSamples(authorizer, queue, running, backend),
      ...recorder.counts.samples(),
      ...running.writeDurations.samples('stockade_write_duration_seconds'),
      ...changes.samples(),
    ],
    giveNotice: (ms) => listener.giveNotice(ms),
    drain: async (ms) => {
      changes.close();
      listener.drain();
      const isDrained = () => running.size + backend.snapshots === 0 && !connections.hasClients;
      await pollUntil(isDrained, ms, systemClock);
    },
    close: async (graceMs, acceptMs = graceMs) => {
      changes.close();
      // Forwarded requests have no connection here.
      const finished = pollUntil(() => running.size + forwarded.size === 0, graceMs, systemClock);
      const closed = listener.close(graceMs, acceptMs);
      await Promise.all([closed, queue.close(graceMs, closed), finished]);
      data.close();
      bodies.close();
      services.audit.close();
      readAudit.close();
    },
  };
};

const createServices = (
  options: ApiServerOptions,
  data: DataService,
  readAudit: ReadAudit,
): Services => {
  const { backend, nowMs, onFault } = options;
  const memory = new MemoryAccount(options.accountBytes);
  const counters = new ApiServerCounters(nowMs);
  const connections = new ConnectionTable(
    {
      totalMax: options.connectionsMax ?? connectionsMax,
      unauthenticatedMax: options.connectionsUnauthenticatedMax ?? connectionsUnauthenticatedMax,
      establishedMax: memory.anonymousConnectionsMax,
    },
    () => counters.countRefusedConnection('displaced'),
  );
  const certificates =
    options.certificates &&
    new ClientCertificates(
      { ...options.certificates, onRefused: () => counters.countRefusedConnection('certificate') },
      connections,
    );
  const listener = new Listener({
    tls: options.tls,
    connections,
    proxies: options.proxies,
    responseWaitMs: options.reads.deadlineMs,
    onRefused: (cause) => counters.countRefusedConnection(cause),
    onHandshakeFailed: (address, reason, code) =>
      options.onHandshakeFailed?.(address, reason, code),
    isRefused: (socket) => certificates?.isRefused(socket) === true,
  });
  const queue = new WriteQueue({
    ...options.queue,
    firstSequence: options.firstSequence,
    nowMs,
    data,
    onFailure: (failure, { caller: { user, requestId, address } }) => {
      options.onQueueFailure({ ...failure, user, requestId, address });
    },
  });
  return {
    backend,
    certificates,
    data,
    loadedStrings: quotedStringsInLoads(options.doubleQuotedStrings, options.rqliteHabits),
    queue,
    changes: new ChangeStreams(backend, nowMs),
    listener,
    connections,
    bodies: new RequestBodies(options.bodyBytesMax, nowMs),
    memory,
    audit: new RequestAudit(options.audit, nowMs),
    readAudit,
    counters,
    readConsoleFile: options.readConsoleFile,
    version: options.version,
    awaitsCluster: options.awaitsCluster,
    advertisedAddress: options.advertisedAddress,
    rqliteHabits: options.rqliteHabits ?? false,
    allowOrigins: new Set(options.allowOrigins),
    certificateExpiries: options.certificateExpiries,
    onFault,
    wallMs: options.certificates?.wallMs ?? Date.now,
    nowMs,
  };
};

const serviceSamples = (
  authorizer: RequestAuthorizer,
  queue: WriteQueue,
  running: RunningRequests,
  backend: Backend,
): readonly Sample[] =>
  Object.entries({
    stockade_authorization_cache_hits_total: authorizer.hits,
    stockade_authorization_cache_misses_total: authorizer.misses,
    stockade_readers_killed_total: backend.readersKilled,
    stockade_readers: backend.readers,
    stockade_read_snapshots: backend.snapshots,
    stockade_slow_requests_total: running.slowTotal,
    stockade_requests_killed_total: running.killedTotal,
    stockade_queue_waiting: queue.size,
    stockade_queue_failures_total: queue.failuresTotal,
  }).map(([name, value]) => ({ name, labels: {}, value }));
