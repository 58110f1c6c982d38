// Supervises a node's API server processes: starts them, broadcasts state, and restarts any that
// exit.

import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { rightsOf } from '#base/confinement/rights.ts';
import { CodedError } from '#base/errors.ts';
import { withTimeout } from '#base/io/timers.ts';
import type { Channel, Notifier, Remote } from '#base/ipc/channel.ts';
import { type Child, spawnChild } from '#base/ipc/child.ts';
import { type ChildChecks, connectChild, failOnlyTheCall } from '#base/ipc/child-channel.ts';
import { watchLiveness } from '#base/ipc/liveness.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import { faultFieldsOf } from '#base/telemetry/fault-fields.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { apiServerCount } from '#config/node-memory.ts';
import type { AuthorizationResult, AuthorizeRequest } from '#protocol/authorization.ts';
import type { Holder } from '#protocol/forward.ts';
import type { DeniedRecord } from '#protocol/member.ts';
import type { CallResponse } from '#replication/transport/transport.ts';
import type { UsersReply } from '#security/auth/auth-file-watcher.ts';
import type { CertificateExpiry } from '#security/tls/certificate-expiry.ts';
import type { RunningQuery } from '#service/backend.ts';
import type { KillResult } from '#service/running-requests.ts';
import type { ApiHealth } from './api-health.ts';
import type { ApiService } from './api-service.ts';
import { createHostService, type HostFiles } from './host-service.ts';
import type { ListeningHandle } from './listening-handle.ts';
import type { ApiServerStart, ViewPush } from './node-rpc.ts';

const restartDelayMs = 200;
/**
 * Time without a ping reply before the process is killed. A hung API server on the leader blocks
 * forwarded requests too.
 */
const silentMsMax = 15_000;
/** `stockade status` must still answer while an API server hangs. */
const readinessMsMax = 5000;
/** Includes the start of a reader on a busy machine. */
const analysisMsMax = 30_000;

/** Limiting the young generation halves memory use under 256 clients, at the same CPU cost. */
const semiSpaceMib = 8;

export const apiServerTitle = 'stockade-api-server';

/** Starts an API server process. It is idle until its `start` is called. */
export const spawnApiServer = (dataDirectory: string): Child =>
  spawnChild({
    file: fileURLToPath(new URL('./api-main.ts', import.meta.url)),
    execArguments: [`--max-semi-space-size=${semiSpaceMib}`],
    title: apiServerTitle,
    takesHandle: true,
    shellLimits: 'ulimit -c 0',
    rights: rightsOf.apiServer(dataDirectory),
  });

export interface ApiServersOptions {
  readonly start: Omit<ApiServerStart, 'authText' | 'number'>;
  /** A process that was spawned ahead, for the first server. */
  readonly spawned?: Child;
  /** The text of the current auth file. */
  readonly authText: () => string;
  /** Resolves to the bound socket when the servers may listen. */
  readonly handle: Promise<ListeningHandle>;
  readonly files: HostFiles;
  readonly log: Logger;
  /** Absent while the node waits for its cluster, and so has no database. */
  readonly health?: ApiHealth;
  /** The cluster's deny list. */
  readonly denied: () => readonly DeniedRecord[];
  /** Expiry times of the peer certificates. */
  readonly certificates: () => readonly CertificateExpiry[];
  /** The node's methods for a new API server. */
  readonly serviceFor: (channel: Channel, apiServers: ApiServers) => object;
  /** See api-checks.ts, whose types depend on this module. */
  readonly checks: ChildChecks<ApiService>;
  /** All messages of one read from a pipe were dispatched. */
  readonly onBatchEnd: () => void;
  /** Cancels a write that is not in the log yet. Returns whether there was one. */
  readonly cancelWrite?: (requestId: string) => boolean;
}

interface ApiServerProcess {
  readonly number: number;
  readonly child: Child;
  readonly channel: Channel;
  readonly calls: Remote<ApiService>;
  readonly notify: Notifier<ApiService>;
  /** Its last reply to a ping. */
  readerFailure: string;
  /** It hangs, or a reader that writes wait for does. */
  isStalled: boolean;
}

export class ApiServers {
  readonly #options: ApiServersOptions;
  /** Includes servers that are still starting, which must not miss a broadcast. */
  readonly #all = new Set<ApiServerProcess>();
  #running: readonly ApiServerProcess[] = [];
  #next = 0;
  #lastNumber = 0;
  #phase: 'serving' | 'draining' | 'closing' = 'serving';
  /** Unexpected exits since startup. */
  restarts = 0;

  private constructor(options: ApiServersOptions) {
    this.#options = options;
  }

  /** @throws CodedError when an API server cannot start: its settings, certificates or address */
  static async start(options: ApiServersOptions): Promise<ApiServers> {
    const apiServers = new ApiServers(options);
    const count = apiServerCount(options.start.config, availableParallelism());
    try {
      await Promise.all(Array.from({ length: count }, () => apiServers.#startServer()));
    } catch (error) {
      await apiServers.stop(0);
      // `stop` knows only the servers that have finished starting.
      for (const { child } of apiServers.#all) child.kill();
      throw error;
    }
    return apiServers;
  }

  /** Process ids of the running API servers. */
  get pids(): readonly number[] {
    return this.#running.map(({ child }) => child.pid);
  }

  push(view: ViewPush): void {
    for (const { notify } of this.#running) notify.setView(view);
  }

  /** Resolves when each server has exited, or has processed all that was sent to it. */
  whenCaughtUp(): Promise<unknown> {
    return this.#callAll((server) => server.ping());
  }

  /** Notifies all servers, including those that are starting. */
  broadcast(send: (server: Notifier<ApiService>) => void): void {
    for (const { notify } of this.#all) send(notify);
  }

  /** Like `broadcast`, but the message is in the pipes on return, unless they are full. */
  broadcastNow(send: (server: Notifier<ApiService>) => void): void {
    this.broadcast(send);
    for (const { channel } of this.#all) channel.flush();
  }

  /** Passes a forwarded request to the server that holds its state, or else round robin. */
  async serveForwarded(request: Uint8Array, holder: Holder | undefined): Promise<CallResponse> {
    this.#next += 1;
    const server =
      this.#running.find(({ number }) => number === holder?.apiServer) ??
      this.#running[this.#next % this.#running.length];
    // A closing server exits as soon as it is idle, perhaps with this request in its pipe. The
    // sender could then not tell whether it ran, whereas a declined request is safe to send again.
    if (server === undefined || server.channel.isCongested || this.#phase === 'closing')
      return 'declined';
    return server.calls.serveForwarded(request).catch(() => 'lost' as const);
  }

  /** Sends validated users to all API servers synchronously. Resolves when all have replied. */
  async replaceUsers(text: string): Promise<UsersReply> {
    // A server that exits meanwhile gets the current users when it restarts.
    const replies = await this.#callAll((server) => server.replaceUsers(text));
    const [reply] = replies;
    if (reply === undefined) throw new CodedError('not_ready', 'no API server is running');
    if (reply.kind === 'kept') return reply;
    const cutOffCounts = replies.map((each) => (each.kind === 'reloaded' ? each.cutOff : 0));
    return { ...reply, cutOff: cutOffCounts.reduce((sum, count) => sum + count, 0) };
  }

  /** Sends the deny list to all servers, even those that start. Resolves when they enforce it. */
  async setDenied(denied: readonly DeniedRecord[]): Promise<void> {
    await Promise.allSettled(Array.from(this.#all, ({ calls }) => calls.setDenied(denied)));
  }

  /** Finds what statements would access, without running them. @throws CodedError */
  async analyze(request: AuthorizeRequest): Promise<readonly AuthorizationResult[]> {
    const [server] = this.#running;
    const results =
      server && (await withTimeout(server.calls.analyze(request), analysisMsMax, undefined));
    if (results === undefined) throw new CodedError('not_ready', 'no API server responds');
    return results;
  }

  /** Reloads certificates in every server and returns their reports. */
  reload(): Promise<readonly string[]> {
    // A server that exits meanwhile reads the files when it restarts.
    return this.#callAll((server) => server.reload());
  }

  /** Why /readyz would respond with 503 on one of the servers, or an empty string. */
  async notReadyReason(): Promise<string> {
    const replies = this.#callAll((server) => server.notReadyReason());
    const reasons = await withTimeout(replies, readinessMsMax, ['an API server does not respond']);
    if (reasons.length === 0) return 'no API server is running';
    return reasons.find((reason) => reason !== '') ?? '';
  }

  expiries() {
    return this.#callAll((server) => server.expiries());
  }

  tokenUses() {
    return this.#callAll((server) => server.tokenUses());
  }

  /** The statement statistics of each server. */
  statistics() {
    return this.#callAll((server) => server.statistics());
  }

  async resetStatistics(): Promise<void> {
    await this.#callAll((server) => server.resetStatistics());
  }

  /** The metrics of each server. */
  samples(): Promise<readonly (readonly Sample[])[]> {
    return this.#callAll((server) => server.samples());
  }

  /** The running requests of all servers. */
  async queries(): Promise<readonly RunningQuery[]> {
    return (await this.#callAll((server) => server.queries())).flat();
  }

  /** Kills a request in its API server or in the writer, and returns each server's result. */
  async kill(id: string): Promise<readonly KillResult[]> {
    const results = await this.#callAll((server) => server.kill(id));
    const isCancelled = results.includes('proposed') && this.#options.cancelWrite?.(id) === true;
    return isCancelled ? ['killed'] : results;
  }

  /** See `ApiServer.giveNotice`. The node keeps the time, because a server may hang. */
  async giveNotice(ms: number): Promise<void> {
    const replies = this.#callAll((server) => server.giveNotice(ms));
    await withTimeout(replies, ms, undefined);
  }

  /** See `ApiServer.drain`. No server exits yet, because they pass requests to each other. */
  async drain(ms: number): Promise<void> {
    this.#phase = 'draining';
    const replies = this.#callAll((server) => server.drain(ms));
    await withTimeout(replies, ms, undefined);
  }

  /** Waits up to `graceMs` for requests, then kills all API servers. See `ApiServer.close`. */
  async stop(graceMs: number, acceptMs = graceMs): Promise<void> {
    this.#phase = 'closing';
    const stopping = this.#running.map(async ({ child, calls }) => {
      const timer = setTimeout(() => child.kill(), graceMs);
      await calls.close({ graceMs, acceptMs }).catch(() => undefined);
      child.kill();
      await child.exited;
      clearTimeout(timer);
    });
    await Promise.all(stopping);
  }

  /** The replies of the running servers. One that exits meanwhile is omitted. */
  async #callAll<Reply>(call: (server: Remote<ApiService>) => Promise<Reply>): Promise<Reply[]> {
    const results = await Promise.allSettled(this.#running.map(({ calls }) => call(calls)));
    return results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  }

  /**
   * @throws CodedError `config_invalid`, `address_in_use` and the like, as the API server reported
   */
  async #startServer(): Promise<void> {
    const { start, handle, log, denied, certificates, serviceFor, onBatchEnd } = this.#options;
    const spawned = this.#lastNumber === 0 ? this.#options.spawned : undefined;
    const isAlive = spawned?.process.exitCode === null && spawned.process.signalCode === null;
    const child = isAlive ? spawned : spawnApiServer(start.config.node.data);
    const channel = connectChild(child, this.#options.checks, {
      name: 'an API server',
      onInvalid: ({ message }) =>
        log.error({ reason: message }, 'a child process sent an invalid message'),
      onBatchEnd,
      closedError: () =>
        new CodedError('internal', 'the API server process exited', {
          hint: 'See its error earlier in the log.',
        }),
      onClose: () => this.#onExit(server),
    });
    const errorOf = failOnlyTheCall(channel, (error) =>
      log.error({ fault: faultFieldsOf(error) }, 'internal error'),
    );
    channel.serve(serviceFor(channel, this), { errorOf });
    channel.serve(createHostService(start.config, this.#options.files), { errorOf });
    this.#lastNumber += 1;
    const number = this.#lastNumber;
    const server: ApiServerProcess = {
      number,
      child,
      channel,
      calls: channel.remote(),
      notify: channel.notifier(),
      readerFailure: '',
      isStalled: false,
    };
    this.#all.add(server);
    server.notify.setDenied(denied());
    server.notify.setPeerExpiries(certificates());
    const authText = this.#options.authText();
    await Promise.all([
      server.calls.start({ ...start, number, authText }),
      // The server listens as soon as it has the handle.
      handle.then((bound) => {
        child.process.send('listen', bound.forChild());
        // Node's own channel has no checks. It closes as soon as the handle has arrived.
        if (child.process.connected) child.process.disconnect();
      }),
    ]).catch((error: unknown) => {
      child.kill();
      throw error;
    });
    this.#running = [...this.#running, server];
    this.#options.health?.reportRunning(this.#running.length);
    const ping = () => this.#checkHealth(server);
    const onSilent = (): void => {
      log.error('an API server is unresponsive; killing it');
      child.kill();
    };
    watchLiveness(child.pid, ping, silentMsMax, onSilent, () => this.#setStalled(server, true));
    // The server missed a reload while it was starting. If it exits now, it is replaced.
    const currentText = this.#options.authText();
    if (currentText !== authText)
      await server.calls.replaceUsers(currentText).catch(() => undefined);
  }

  async #checkHealth(server: ApiServerProcess): Promise<void> {
    const reply = await server.calls.ping();
    server.readerFailure = reply.readerFailure;
    this.#setStalled(server, reply.isStalled);
    const failed = this.#running.find(({ readerFailure }) => readerFailure !== '');
    this.#options.health?.reportReaders(failed?.readerFailure);
  }

  #setStalled(server: ApiServerProcess, isStalled: boolean): void {
    if (server.isStalled === isStalled) return;
    server.isStalled = isStalled;
    const { health } = this.#options;
    if (health !== undefined) health.isStalled = this.#running.some((other) => other.isStalled);
  }

  #onExit(server: ApiServerProcess): void {
    this.#setStalled(server, false);
    this.#all.delete(server);
    if (this.#phase !== 'serving' || !this.#running.includes(server)) return;
    this.#running = this.#running.filter((other) => other !== server);
    server.child.kill();
    this.restarts += 1;
    this.#options.log.error('an API server exited; restarting it');
    this.#options.health?.reportRunning(this.#running.length);
    this.#restartLater();
  }

  #restartLater(): void {
    this.#options.health?.reportExit();
    setTimeout(() => {
      if (this.#phase !== 'serving') return;
      this.#startServer().catch((error: unknown) => {
        this.#options.log.error({ err: error }, 'an API server cannot be started');
        this.#restartLater();
      });
    }, restartDelayMs);
  }
}
