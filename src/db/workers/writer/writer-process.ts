// The node's handle on one writer process. writer-supervisor.ts replaces it when it exits.

import { fileURLToPath } from 'node:url';
import { rightsOf } from '#base/confinement/rights.ts';
import { CodedError } from '#base/errors.ts';
import type { Channel, Notifier, Remote } from '#base/ipc/channel.ts';
import { type Child, smallYoungGeneration, spawnChild } from '#base/ipc/child.ts';
import { connectChild } from '#base/ipc/child-channel.ts';
import { lineLengthMax } from '#base/ipc/child-output.ts';
import { crashOf } from '#base/ipc/crash.ts';
import { killIfOrphaned } from '#base/ipc/lifecycle.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { writerChecks } from './writer-checks.ts';
import type { OpenWriter, WriterEvents, WriterService, WriterStart } from './writer-main.ts';

/**
 * Passes the result of a call to `handle`, and drops it if the writer has failed, which `onLost`
 * reports. Results are passed in the order of their calls.
 */
export const onResult = <Result>(call: Promise<Result>, handle: (result: Result) => void): void =>
  void call.then(handle, () => undefined);

export interface WriterProcessEvents {
  /**
   * The writer exited without `stop` or `kill`. `failure` is the error that it reported, if any.
   *
   * @param abandoned set after `abandon`; resolves when the process has released its locks
   * @param crash set if it crashed in native code; the error for the request that it was running
   */
  readonly onLost: (
    failure: CodedError | undefined,
    abandoned?: Promise<unknown>,
    crash?: CodedError,
  ) => void;
}

export class WriterProcess {
  readonly started: OpenWriter;
  readonly pid: number;
  readonly calls: Remote<WriterService>;
  readonly notify: Notifier<WriterService>;
  readonly #child: Child;
  readonly #channel: Channel;
  #stopping = false;
  #isAbandoned = false;

  private constructor(child: Child, channel: Channel, started: OpenWriter) {
    this.#child = child;
    this.#channel = channel;
    this.pid = child.pid;
    this.calls = channel.remote();
    this.notify = channel.notifier();
    this.started = started;
  }

  /**
   * Starts a writer and opens the database.
   *
   * @throws CodedError what the writer reported (`data_directory_in_use`, `storage_failed`, ...)
   */
  static async start(
    start: WriterStart,
    log: Pick<Logger, 'error'>,
    events: WriterProcessEvents,
    child = spawnWriter(start.directory),
  ): Promise<WriterProcess> {
    let writer: WriterProcess | undefined;
    let failure: CodedError | undefined;
    const reportLoss = async (lost: WriterProcess): Promise<void> => {
      const isExplained = lost.#stopping || lost.#isAbandoned || failure !== undefined;
      const crash = isExplained ? undefined : await crashOf(child);
      if (lost.#stopping) return;
      events.onLost(failure, lost.#isAbandoned ? child.exited : undefined, crash);
    };
    const channel = connectChild(child, writerChecks, {
      name: 'the writer',
      onInvalid: (error) => {
        failure = error;
        log.error({ reason: error.message }, 'a child process sent an invalid message');
      },
      onClose: () => {
        if (writer !== undefined) void reportLoss(writer);
      },
    });
    channel.serve<WriterEvents>({
      failed: (report) => {
        // An honest writer exits after the first.
        if (failure !== undefined) return;
        const reason = report.message.slice(0, lineLengthMax);
        const hint = report.hint.slice(0, lineLengthMax);
        const condition = report.isDamaged ? 'damage' : undefined;
        failure = new CodedError(report.code, reason, { hint, condition });
        log.error({ code: report.code, reason, hint }, 'the writer failed');
      },
    });
    try {
      writer = new WriterProcess(child, channel, await channel.remote<WriterService>().open(start));
      return writer;
    } catch (cause) {
      child.kill();
      if (cause instanceof CodedError) throw cause;
      throw new CodedError('storage_failed', 'the writer process exited during startup', {
        cause,
        hint: 'See its error earlier in the log.',
      });
    }
  }

  /** Sends SIGKILL and calls `onLost`, so that the writer is replaced. */
  abandon(): void {
    this.#isAbandoned = true;
    this.#child.kill();
  }

  /** See `Channel.reject`. `onLost` follows. */
  reject(fault: string): void {
    this.#channel.reject(fault);
  }

  /** Closes the database and stops the process; kills it when that takes longer than `graceMs`. */
  async stop(graceMs: number): Promise<void> {
    this.#stopping = true;
    const timer = setTimeout(() => this.#child.kill(), graceMs);
    await this.calls.stop().catch(() => undefined);
    await this.#child.exited;
    clearTimeout(timer);
  }

  /** Sends SIGKILL without calling `onLost`. Resolves when the locks are released. */
  async kill(): Promise<void> {
    this.#stopping = true;
    this.#child.kill();
    await this.#child.exited;
  }
}

/** Starts a writer process. It opens no file until `open` is called. */
export const spawnWriter = (directory: string): Child => {
  const child = spawnChild({
    file: fileURLToPath(new URL('./writer-main.ts', import.meta.url)),
    execArguments: [smallYoungGeneration],
    title: 'stockade-writer',
    takesHandle: false,
    shellLimits: 'ulimit -c 0',
    rights: rightsOf.writer(directory),
  });
  killIfOrphaned(child);
  return child;
};
