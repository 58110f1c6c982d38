// Supervises a node's API server processes: starts them, broadcasts state, and restarts any that
// exit.

import { availableParallelism } from 'node:os';
import type { UsersReply } from '#auth/auth-file-watcher.ts';
import { CodedError } from '#errors.ts';
import type { RunningQuery } from '#http/backend.ts';
import type { KillResult } from '#http/service/running-requests.ts';
import { invariant } from '#invariant.ts';
import { closeOnFailure } from '#io/file-system.ts';
import type { Channel, ChannelEvent } from '#ipc/channel.ts';
import type { Child } from '#ipc/child.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { CallResponse } from '#transport/transport.ts';
import {
  type ApiServerProcess,
  type ApiServerState,
  spawnApiServer,
  startApiServerProcess,
} from './api-process.ts';
import type { ListeningHandle } from './listening-handle.ts';
import {
  type ApiServerStart,
  apiServerQueries,
  killInApiServer,
  sampleApiServer,
  serveForwarded,
  type ViewPush,
} from './node-rpc.ts';

const restartDelayMs = 200;
/** Half of the cores that the node and the writer leave free, between one and eight. */
const apiServerCount = (cores: number): number =>
  Math.max(1, Math.min(8, Math.floor((cores - 2) / 2)));

export interface ApiServersOptions extends ApiServerState {
  readonly start: Omit<ApiServerStart, 'authText'>;
  /** The text of the current auth file. */
  readonly authText: () => string;
  /** Resolves to the bound socket when the servers may listen. */
  readonly handle: Promise<ListeningHandle>;
  readonly log: Logger;
  /** Attaches the node's methods to a new API server's IPC channel. */
  readonly onChannel: (channel: Channel) => void;
  readonly onBatchEnd: () => void;
}

export class ApiServers {
  readonly #options: ApiServersOptions;
  readonly #running: (ApiServerProcess | undefined)[];
  /** By slot. Includes servers that are still starting, which must not miss a broadcast. */
  readonly #channels = new Map<number, Channel>();
  #next = 0;
  #stopped = false;
  /** Unexpected exits since startup. */
  restarts = 0;

  private constructor(options: ApiServersOptions) {
    this.#options = options;
    this.#running = Array.from({ length: apiServerCount(availableParallelism()) }, () => undefined);
  }

  /** @throws CodedError when an API server cannot start: its settings, certificates or address */
  static async start(options: ApiServersOptions): Promise<ApiServers> {
    const apiServers = new ApiServers(options);
    const children = apiServers.#running.map(spawnApiServer);
    await closeOnFailure(
      async () => {
        await apiServers.stop(0);
        // `stop` knows only the servers that have finished starting.
        for (const child of children) child.kill();
      },
      async () => {
        await Promise.all(children.map((child, slot) => apiServers.#startSlot(slot, child)));
      },
    );
    return apiServers;
  }

  /** Process ids of the running API servers. */
  get pids(): readonly number[] {
    return this.#running.flatMap((apiServer) => (apiServer === undefined ? [] : [apiServer.pid]));
  }

  push(view: ViewPush): void {
    for (const apiServer of this.#running) apiServer?.push(view);
  }

  /** Sends an event to all servers, including those that are starting. */
  broadcast<Value>(event: ChannelEvent<Value>, value: Value): void {
    for (const channel of this.#channels.values()) channel.notify(event, value);
  }

  /** Passes a follower's forwarded request to an API server, round robin. */
  serveForwarded(request: Uint8Array, done: (response: CallResponse) => void): void {
    const running = this.#running.filter((apiServer) => apiServer !== undefined);
    const apiServer = running[this.#next % Math.max(1, running.length)];
    this.#next += 1;
    if (apiServer === undefined) {
      done('declined');
      return;
    }
    apiServer.channel.call(serveForwarded, request, (response) => {
      done(response.kind === 'reply' ? response.reply : 'lost');
    });
  }

  /** Sends validated users to all API servers synchronously. Resolves when all have replied. */
  async replaceUsers(text: string): Promise<UsersReply> {
    // A server that exits meanwhile gets the current users when it restarts.
    const replies = await Promise.all(
      this.#running.map(async (apiServer) => apiServer?.replaceUsers(text).catch(() => undefined)),
    );
    const reply = replies.find((each) => each !== undefined);
    if (reply === undefined) throw new CodedError('not_ready', 'no API server is running');
    if (reply.kind === 'kept') return reply;
    const cutOffCounts = replies.map((each) => (each?.kind === 'reloaded' ? each.cutOff : 0));
    return { ...reply, cutOff: cutOffCounts.reduce((sum, count) => sum + count, 0) };
  }

  /** Reloads certificates in every server and returns their reports. */
  async reload(): Promise<readonly string[]> {
    const running = this.#running.filter((apiServer) => apiServer !== undefined);
    // A server that exits meanwhile reads the files when it restarts.
    return Promise.all(
      running.map((apiServer) => apiServer.reload().catch(() => 'this API server has exited')),
    );
  }

  /** The metrics of each server. One that exits meanwhile is omitted. */
  async samples(): Promise<readonly (readonly Sample[])[]> {
    const running = this.#running.filter((apiServer) => apiServer !== undefined);
    const pending = running.map(({ channel }) =>
      channel.request(sampleApiServer, undefined).catch(() => []),
    );
    return Promise.all(pending);
  }

  /** The running requests of all servers. */
  async queries(): Promise<readonly RunningQuery[]> {
    const running = this.#running.filter((apiServer) => apiServer !== undefined);
    const pending = running.map(({ channel }) =>
      channel.request(apiServerQueries, undefined).catch(() => []),
    );
    return (await Promise.all(pending)).flat();
  }

  /** Asks every server to kill the request, and returns their results. */
  async kill(id: string): Promise<readonly KillResult[]> {
    const running = this.#running.filter((apiServer) => apiServer !== undefined);
    return Promise.all(
      running.map(({ channel }) =>
        channel.request(killInApiServer, { id }).catch(() => 'unknown' as const),
      ),
    );
  }

  /** Drains and stops all API servers. */
  async stop(graceMs: number): Promise<void> {
    this.#stopped = true;
    const running = this.#running.filter((apiServer) => apiServer !== undefined);
    await Promise.all(running.map((apiServer) => apiServer.stop(graceMs)));
  }

  async #startSlot(slot: number, child?: Child): Promise<void> {
    invariant(slot < this.#running.length, 'an API server must have a slot');
    const { start, authText, handle, onChannel, onBatchEnd } = this.#options;
    const text = authText();
    const apiServer = await startApiServerProcess(
      { ...start, authText: text },
      handle,
      this.#options,
      {
        onChannel: (channel) => {
          this.#channels.set(slot, channel);
          onChannel(channel);
        },
        onBatchEnd,
        onUnresponsive: () => this.#options.log.error('an API server is unresponsive; killing it'),
        onLost: () => {
          this.#running[slot] = undefined;
          this.restarts += 1;
          this.#options.log.error('an API server exited; restarting it');
          this.#restartLater(slot);
        },
      },
      child,
    );
    this.#running[slot] = apiServer;
    // The server missed a reload while it was starting. If it exits now, `onLost` replaces it.
    if (authText() !== text) await apiServer.replaceUsers(authText()).catch(() => undefined);
  }

  #restartLater(slot: number): void {
    setTimeout(() => {
      if (this.#stopped) return;
      this.#startSlot(slot).catch((error: unknown) => {
        this.#options.log.error({ err: error }, 'an API server cannot be started');
        this.#restartLater(slot);
      });
    }, restartDelayMs);
  }
}
