// The node's fronts: as many as the cores ask for, started with the same settings, told how the
// node stands, replaced when one ends. What they ask is answered by the handlers the node gives.

import { cpus } from 'node:os';
import { CodedError } from '#errors.ts';
import type { KillVerdict } from '#http/service/running-requests.ts';
import { invariant } from '#invariant.ts';
import { closingOnFailure } from '#io/closing-on-failure.ts';
import type { Seam, SeamEvent } from '#ipc/channel.ts';
import type { Child } from '#ipc/child.ts';
import type { RunningQuery, UsersReply } from '#protocol/backend.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { CallAnswer } from '#transport/transport.ts';
import { type FrontProcess, type FrontTold, spawnFront, startFrontProcess } from './api-process.ts';
import type { ListeningHandle } from './listening-handle.ts';
import { type FrontStart, sampleFront, serveForwarded, type ViewPush } from './node-rpc.ts';
import { frontQueries, killInFront } from './queries-rpc.ts';

const restartPauseMs = 200;
/** Half of the cores that the node and the writer leave free, between one and eight. */
const frontCount = (cores: number): number => Math.max(1, Math.min(8, Math.floor((cores - 2) / 2)));

/** How fronts are run. */
export interface FrontsOptions extends FrontTold {
  readonly start: Omit<FrontStart, 'authText'>;
  /** The text of the auth file that is in force. */
  readonly authText: () => string;
  /** What they listen on, when they may. */
  readonly handle: Promise<ListeningHandle>;
  readonly log: Logger;
  /** Attaches the node's methods to a new front's seam. */
  readonly onSeam: (seam: Seam) => void;
  readonly onBatchEnd: () => void;
}

/** All fronts of a node. */
export class Fronts {
  readonly #options: FrontsOptions;
  readonly #running: (FrontProcess | undefined)[];
  /** By slot, also of a front that is starting: it must miss nothing that is told meanwhile. */
  readonly #seams = new Map<number, Seam>();
  #next = 0;
  #stopped = false;
  /** How often a front was lost since the start. */
  restarts = 0;

  private constructor(options: FrontsOptions) {
    this.#options = options;
    this.#running = Array.from({ length: frontCount(cpus().length) }, () => undefined);
  }

  /** @throws CodedError when a front cannot start: its settings, certificates or address */
  static async start(options: FrontsOptions): Promise<Fronts> {
    const fronts = new Fronts(options);
    const children = fronts.#running.map(spawnFront);
    await closingOnFailure(
      async () => {
        await fronts.stop(0);
        // `stop` knows only the servers that have finished starting.
        for (const child of children) child.kill();
      },
      async () => {
        await Promise.all(children.map((child, slot) => fronts.#startSlot(slot, child)));
      },
    );
    return fronts;
  }

  /** Process ids of the running fronts. */
  get pids(): readonly number[] {
    return this.#running.flatMap((front) => (front === undefined ? [] : [front.pid]));
  }

  /** Tells all fronts how the node stands. */
  push(view: ViewPush): void {
    for (const front of this.#running) front?.push(view);
  }

  /** Tells all fronts something of what they were told before they started. */
  tell<Value>(event: SeamEvent<Value>, value: Value): void {
    for (const seam of this.#seams.values()) seam.notify(event, value);
  }

  /** Answers what a follower forwarded, through one of the fronts. */
  serveForwarded(request: Uint8Array, done: (answer: CallAnswer) => void): void {
    const running = this.#running.filter((front) => front !== undefined);
    const front = running[this.#next % Math.max(1, running.length)];
    this.#next += 1;
    if (front === undefined) {
      done('declined');
      return;
    }
    front.seam.call(serveForwarded, request, (answer) => {
      done(answer.kind === 'reply' ? answer.reply : 'lost');
    });
  }

  /** Sends validated users to all API servers before it returns; resolves when they have them. */
  async replaceUsers(text: string): Promise<UsersReply> {
    // A server that ends meanwhile restarts with the users in force by then.
    const replies = await Promise.all(
      this.#running.map((front) => front?.replaceUsers(text).catch(() => undefined)),
    );
    const reply = replies.find((each) => each !== undefined);
    if (reply === undefined) throw new CodedError('not_ready', 'no API server is running');
    if (reply.kind === 'kept') return reply;
    const cut = replies.map((each) => (each?.kind === 'reloaded' ? each.cutOff : 0));
    return { ...reply, cutOff: cut.reduce((sum, count) => sum + count, 0) };
  }

  /** Reads certificates anew in every front; what each reports. */
  async reload(): Promise<readonly string[]> {
    const running = this.#running.filter((front) => front !== undefined);
    // One that ends meanwhile, also because the node stops, reads its files when it starts again.
    return Promise.all(running.map((front) => front.reload().catch(() => 'this front has ended')));
  }

  /** What each running front has counted; one that ends meanwhile is left out. */
  async samples(): Promise<readonly (readonly Sample[])[]> {
    const running = this.#running.filter((front) => front !== undefined);
    const asked = running.map(({ seam }) => seam.ask(sampleFront, undefined).catch(() => []));
    return Promise.all(asked);
  }

  /** What all running fronts have under way; one that ends meanwhile is left out. */
  async queries(): Promise<readonly RunningQuery[]> {
    const running = this.#running.filter((front) => front !== undefined);
    const asked = running.map(({ seam }) => seam.ask(frontQueries, undefined).catch(() => []));
    return (await Promise.all(asked)).flat();
  }

  /** Ends a request, whichever front has it; what each said. */
  async kill(id: string): Promise<readonly KillVerdict[]> {
    const running = this.#running.filter((front) => front !== undefined);
    return Promise.all(
      running.map(({ seam }) => seam.ask(killInFront, { id }).catch(() => 'unknown' as const)),
    );
  }

  /** Drains and ends all fronts. */
  async stop(graceMs: number): Promise<void> {
    this.#stopped = true;
    const running = this.#running.filter((front) => front !== undefined);
    await Promise.all(running.map((front) => front.stop(graceMs)));
  }

  async #startSlot(slot: number, child?: Child): Promise<void> {
    invariant(slot < this.#running.length, 'a front has a slot');
    const { start, authText, handle, onSeam, onBatchEnd } = this.#options;
    const text = authText();
    const front = await startFrontProcess(
      { ...start, authText: text },
      handle,
      this.#options,
      {
        onSeam: (seam) => {
          this.#seams.set(slot, seam);
          onSeam(seam);
        },
        onBatchEnd,
        onSilent: () => this.#options.log.error('a front does not answer; it is killed'),
        onLost: () => {
          this.#running[slot] = undefined;
          this.restarts += 1;
          this.#options.log.error('a front ended; it is started again');
          this.#restartLater(slot);
        },
      },
      child,
    );
    this.#running[slot] = front;
    // A reload while it started went past it.
    // If it ends over that, `onLost` starts the next one.
    if (authText() !== text) await front.replaceUsers(authText()).catch(() => undefined);
  }

  #restartLater(slot: number): void {
    setTimeout(() => {
      if (this.#stopped) return;
      this.#startSlot(slot).catch((error: unknown) => {
        this.#options.log.error({ err: error }, 'a front cannot be started');
        this.#restartLater(slot);
      });
    }, restartPauseMs);
  }
}
