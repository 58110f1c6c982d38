// The node's handle on one writer process. writer-supervisor.ts replaces it when it exits.

import { fileURLToPath } from 'node:url';
import type {
  AppliedBatch,
  CommittedEntry,
  ExecutedRequest,
  HeldBegin,
  HeldFinish,
  HeldStep,
  ReapResult,
  RefusedRequest,
  RequestResult,
  StepResult,
  WriteBatch,
} from '#db/writer/writer.ts';
import { CodedError, type ErrorCode } from '#errors.ts';
import { Channel, type Method } from '#ipc/channel.ts';
import { type Child, smallYoungGeneration, spawnChild } from '#ipc/child.ts';
import { killIfOrphaned } from '#ipc/lifecycle.ts';
import { resultFrameBytesMax } from '#limits.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import {
  applyEntries,
  beginHeld,
  captureFailed,
  changesSent,
  commitBatch,
  executeBatch,
  finishHeld,
  getDurableIndex,
  getEngine,
  getReusableBytes,
  getUsedBytes,
  reapDirectory,
  removeLeftovers,
  rollbackBatch,
  startWriter,
  stepHeld,
  stopWriter,
  type WriterStart,
  type WriterStarted,
  writerFailed,
  writerSamples,
} from './writer-rpc.ts';

/** The state of the database when the writer opened it. */
export type OpenWriter = Extract<WriterStarted, { readonly kind: 'open' }>;

/** The leader's calls of `Writer`, made asynchronous. `done` is not called if the process dies. */
export interface ExecutingWriter {
  execute(batch: WriteBatch, done: (results: readonly RequestResult[]) => void): void;
  beginHeld(begin: HeldBegin): void;
  stepHeld(step: HeldStep, done: (result: StepResult) => void): void;
  finishHeld(finish: HeldFinish, done: (result: ExecutedRequest | RefusedRequest) => void): void;
  rollback(): void;
  /** Kills the process; its supervisor replaces it at once. */
  abandon(): void;
}

/** The writer's interface for the apply feed. `done` is not called if the process dies. */
export interface ApplyingWriter {
  apply(entries: readonly CommittedEntry[], done: (batch: AppliedBatch) => void): void;
  commit(done: (batch: AppliedBatch) => void): void;
}

export interface WriterProcessEvents {
  /**
   * The writer exited without `stop` or `kill`. `failure` is the error that it reported, if any.
   *
   * @param abandoned set after `abandon`; resolves when the process has released its locks
   */
  readonly onLost: (failure: CodedError | undefined, abandoned?: Promise<unknown>) => void;
}

export class WriterProcess implements ApplyingWriter, ExecutingWriter {
  readonly started: OpenWriter;
  readonly pid: number;
  readonly #child: Child;
  readonly #channel: Channel;
  #stopping: boolean;
  #isAbandoned = false;

  private constructor(child: Child, channel: Channel, started: OpenWriter) {
    this.#child = child;
    this.pid = child.pid;
    this.#channel = channel;
    this.started = started;
    this.#stopping = false;
  }

  /**
   * Starts a writer and opens the database.
   *
   * @throws CodedError what the writer reported (`data_directory_in_use`, `storage_failed`, ...)
   */
  static async start(
    start: WriterStart,
    log: Logger,
    events: WriterProcessEvents,
    child = spawnWriter(),
  ): Promise<WriterProcess> {
    let writer: WriterProcess | undefined;
    let failure: CodedError | undefined;
    const channel = new Channel(child.stream, {
      frameBytesMax: resultFrameBytesMax,
      onClose: () => {
        if (writer === undefined || writer.#stopping) return;
        events.onLost(failure, writer.#isAbandoned ? child.exited : undefined);
      },
    });
    channel.on(writerFailed, ({ code, message, hint }) => {
      failure = new CodedError(code as ErrorCode, message, { hint });
      log.error({ code, reason: message, hint }, 'the writer failed');
    });
    channel.on(captureFailed, ({ reason }) => {
      log.error({ reason }, 'changes could not be captured: their stream has a gap');
    });
    const started = await channel.request(startWriter, start).catch((cause: unknown) => {
      throw new CodedError('storage_failed', 'the writer process exited during startup', {
        cause,
        hint: 'See its error earlier in the log.',
      });
    });
    if (started.kind === 'failed') {
      child.kill();
      throw new CodedError(started.code as ErrorCode, started.message, { hint: started.hint });
    }
    writer = new WriterProcess(child, channel, started);
    return writer;
  }

  readonly apply: ApplyingWriter['apply'] = (entries, done) =>
    this.#call(applyEntries, entries, done);

  readonly commit: ApplyingWriter['commit'] = (done) => this.#call(commitBatch, undefined, done);

  readonly execute: ExecutingWriter['execute'] = (batch, done) =>
    this.#call(executeBatch, batch, done);

  readonly beginHeld: ExecutingWriter['beginHeld'] = (begin) =>
    this.#channel.notify(beginHeld, begin);

  readonly stepHeld: ExecutingWriter['stepHeld'] = (step, done) => this.#call(stepHeld, step, done);

  readonly finishHeld: ExecutingWriter['finishHeld'] = (finish, done) =>
    this.#call(finishHeld, finish, done);

  rollback(): void {
    this.#channel.notify(rollbackBatch, undefined);
  }

  #call<Request, Reply>(
    method: Method<Request, Reply>,
    request: Request,
    done: (reply: Reply) => void,
  ): void {
    this.#channel.call(method, request, (response) => {
      if (response.kind === 'reply') done(response.reply);
    });
  }

  /** The webhook has acknowledged the changes up to this index. */
  noteHighWater(index: number): void {
    this.#channel.notify(changesSent, { index });
  }

  /** Sends SIGKILL and calls `onLost`, so that the writer is replaced. */
  abandon(): void {
    this.#isAbandoned = true;
    this.#child.kill();
  }

  /** The highest applied index that survives a power cut. */
  async durableIndex(): Promise<number> {
    return (await this.#channel.request(getDurableIndex, undefined)).index;
  }

  /** Bytes of the database that are in use. */
  usedBytes(): Promise<number> {
    return this.#channel.request(getUsedBytes, undefined);
  }

  /** See `Writer.reusableBytes`. */
  reusableBytes(): Promise<number> {
    return this.#channel.request(getReusableBytes, undefined);
  }

  /** The fingerprint of the SQL engine. */
  async engine(): Promise<string> {
    return (await this.#channel.request(getEngine, undefined)).engine;
  }

  samples(): Promise<readonly Sample[]> {
    return this.#channel.request(writerSamples, undefined);
  }

  /** Closes the database and stops the process; kills it when that takes longer than `graceMs`. */
  async stop(graceMs: number): Promise<void> {
    this.#stopping = true;
    const timer = setTimeout(() => this.#child.kill(), graceMs);
    await this.#channel.request(stopWriter, undefined).catch(() => undefined);
    await this.#child.exited;
    clearTimeout(timer);
  }

  /** Deletes unused generations and, with `temporary`, unfinished snapshots. */
  async removeLeftovers(temporary: boolean): Promise<void> {
    await this.#channel.request(removeLeftovers, { temporary });
  }

  /** Deletes unused generations and checkpoints the WAL. */
  reap(): Promise<ReapResult> {
    return this.#channel.request(reapDirectory, undefined);
  }

  /** Sends SIGKILL without calling `onLost`. Resolves when the locks are released. */
  async kill(): Promise<void> {
    this.#stopping = true;
    this.#child.kill();
    await this.#child.exited;
  }
}

/** Starts a writer process. It opens no file until it receives `startWriter`. */
export const spawnWriter = (): Child => {
  const child = spawnChild({
    file: fileURLToPath(new URL('./writer-main.ts', import.meta.url)),
    execArguments: [smallYoungGeneration],
    title: 'stockade-writer',
    takesHandle: false,
    shellLimits: 'ulimit -c 0',
  });
  killIfOrphaned(child);
  return child;
};
