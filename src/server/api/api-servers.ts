// The node's API servers: as many as the cores ask for, started with the same settings, told how
// the node stands, replaced when one ends. What they ask is answered by the handlers the node
// gives.

import { cpus } from 'node:os';
import type { UsersReply } from '#auth/auth-file-watcher.ts';
import { CodedError } from '#errors.ts';
import type { RunningQuery } from '#http/backend.ts';
import type { KillResult } from '#http/service/running-requests.ts';
import { invariant } from '#invariant.ts';
import { closingOnFailure } from '#io/file-system.ts';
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

const restartPauseMs = 200;
/** Half of the cores that the node and the writer leave free, between one and eight. */
const apiServerCount = (cores: number): number =>
  Math.max(1, Math.min(8, Math.floor((cores - 2) / 2)));

/** How API servers are run. */
export interface ApiServersOptions extends ApiServerState {
  readonly start: Omit<ApiServerStart, 'authText'>;
  /** The text of the auth file that is in force. */
  readonly authText: () => string;
  /** What they listen on, when they may. */
  readonly handle: Promise<ListeningHandle>;
  readonly log: Logger;
  /** Attaches the node's methods to a new API server's IPC channel. */
  readonly onChannel: (channel: Channel) => void;
  readonly onBatchEnd: () => void;
}

/** All API servers of a node. */
export class ApiServers {
  readonly #options: ApiServersOptions;
  readonly #running: (ApiServerProcess | undefined)[];
  /**
   * By slot, also of an API server that is starting: it must miss nothing that is told meanwhile.
   */
  readonly #channels = new Map<number, Channel>();
  #next = 0;
  #stopped = false;
  /** How often an API server was lost since the start. */
  restarts = 0;

  private constructor(options: ApiServersOptions) {
    this.#options = options;
    this.#running = Array.from({ length: apiServerCount(cpus().length) }, () => undefined);
  }

  /** @throws CodedError when an API server cannot start: its settings, certificates or address */
  static async start(options: ApiServersOptions): Promise<ApiServers> {
    const apiServers = new ApiServers(options);
    const children = apiServers.#running.map(spawnApiServer);
    await closingOnFailure(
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

  /** Tells all API servers how the node stands. */
  push(view: ViewPush): void {
    for (const apiServer of this.#running) apiServer?.push(view);
  }

  /** Tells all API servers something of what they were told before they started. */
  tell<Value>(event: ChannelEvent<Value>, value: Value): void {
    for (const channel of this.#channels.values()) channel.notify(event, value);
  }

  /** Answers what a follower forwarded, through one of the API servers. */
  serveForwarded(request: Uint8Array, done: (answer: CallResponse) => void): void {
    const running = this.#running.filter((apiServer) => apiServer !== undefined);
    const apiServer = running[this.#next % Math.max(1, running.length)];
    this.#next += 1;
    if (apiServer === undefined) {
      done('declined');
      return;
    }
    apiServer.channel.call(serveForwarded, request, (answer) => {
      done(answer.kind === 'reply' ? answer.reply : 'lost');
    });
  }

  /** Sends validated users to all API servers before it returns; resolves when they have them. */
  async replaceUsers(text: string): Promise<UsersReply> {
    // A server that ends meanwhile restarts with the users in force by then.
    const replies = await Promise.all(
      this.#running.map((apiServer) => apiServer?.replaceUsers(text).catch(() => undefined)),
    );
    const reply = replies.find((each) => each !== undefined);
    if (reply === undefined) throw new CodedError('not_ready', 'no API server is running');
    if (reply.kind === 'kept') return reply;
    const cut = replies.map((each) => (each?.kind === 'reloaded' ? each.cutOff : 0));
    return { ...reply, cutOff: cut.reduce((sum, count) => sum + count, 0) };
  }

  /** Reads certificates again in every API server; what each reports. */
  async reload(): Promise<readonly string[]> {
    const running = this.#running.filter((apiServer) => apiServer !== undefined);
    // One that ends meanwhile, also because the node stops, reads its files when it starts again.
    return Promise.all(
      running.map((apiServer) => apiServer.reload().catch(() => 'this API server has ended')),
    );
  }

  /** What each running API server has counted; one that ends meanwhile is left out. */
  async samples(): Promise<readonly (readonly Sample[])[]> {
    const running = this.#running.filter((apiServer) => apiServer !== undefined);
    const asked = running.map(({ channel }) =>
      channel.ask(sampleApiServer, undefined).catch(() => []),
    );
    return Promise.all(asked);
  }

  /** What all running API servers have under way; one that ends meanwhile is left out. */
  async queries(): Promise<readonly RunningQuery[]> {
    const running = this.#running.filter((apiServer) => apiServer !== undefined);
    const asked = running.map(({ channel }) =>
      channel.ask(apiServerQueries, undefined).catch(() => []),
    );
    return (await Promise.all(asked)).flat();
  }

  /** Ends a request, whichever API server has it; what each said. */
  async kill(id: string): Promise<readonly KillResult[]> {
    const running = this.#running.filter((apiServer) => apiServer !== undefined);
    return Promise.all(
      running.map(({ channel }) =>
        channel.ask(killInApiServer, { id }).catch(() => 'unknown' as const),
      ),
    );
  }

  /** Drains and ends all API servers. */
  async stop(graceMs: number): Promise<void> {
    this.#stopped = true;
    const running = this.#running.filter((apiServer) => apiServer !== undefined);
    await Promise.all(running.map((apiServer) => apiServer.stop(graceMs)));
  }

  async #startSlot(slot: number, child?: Child): Promise<void> {
    invariant(slot < this.#running.length, 'an API server has a slot');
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
        onSilent: () => this.#options.log.error('an API server does not answer; it is killed'),
        onLost: () => {
          this.#running[slot] = undefined;
          this.restarts += 1;
          this.#options.log.error('an API server ended; it is started again');
          this.#restartLater(slot);
        },
      },
      child,
    );
    this.#running[slot] = apiServer;
    // A reload while it started went past it.
    // If it ends over that, `onLost` starts the next one.
    if (authText() !== text) await apiServer.replaceUsers(authText()).catch(() => undefined);
  }

  #restartLater(slot: number): void {
    setTimeout(() => {
      if (this.#stopped) return;
      this.#startSlot(slot).catch((error: unknown) => {
        this.#options.log.error({ err: error }, 'an API server cannot be started');
        this.#restartLater(slot);
      });
    }, restartPauseMs);
  }
}
