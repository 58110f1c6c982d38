// Keeps one writer process running, restarting it with exponential backoff. Entries wait in the log
// meanwhile. Also switches the database generation when a snapshot is installed.
//
// A writer that the node killed for a slow write, or that a request crashed, is replaced at once.
// Otherwise users could drive up the backoff and delay all writes.

import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { activityOf, type ProcessActivity, processCpuMs, residentBytesOf } from '#base/io/proc.ts';
import { backoffMs, withTimeout } from '#base/io/timers.ts';
import type { Child } from '#base/ipc/child.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { keepDiverged } from '#db/storage/generations.ts';
import { Marker } from '#db/writer/marker.ts';
import type { ReapResult } from '#db/writer/writer.ts';
import type { WriterUsage } from './watchdog.ts';
import type { OpenWriter, WriterStart } from './writer-main.ts';
import { spawnWriter, WriterProcess } from './writer-process.ts';

const pause = { firstMs: 50, maxMs: 5000 };
/** A writer that is busy for longer is represented by its previous metrics. */
const samplesWaitMs = 250;
/** Running for this long resets the backoff. */
const healthyMs = 10_000;

/** A spare writer exits when no request has been slow for this long. */
const spareIdleMs = 5000;

const diskErrorCodes: ReadonlySet<string> = new Set(['storage_failed', 'disk_full']);

/** What the node knows about the last entry in the database, without asking the writer. */
export interface PositionBounds {
  /** The last entry that the log has discarded. */
  readonly lowest: number;
  /** The last entry that a writer has reported as applied. */
  readonly applied: number;
  /** The last entry that a writer was sent. */
  readonly highest: number;
}

const unknownBounds = { lowest: 0, applied: 0, highest: Number.POSITIVE_INFINITY };

export interface WriterSupervisorEvents {
  readonly onReady: (writer: WriterProcess) => void;
  /**
   * `killed`: the sequencer killed it or a request crashed it, and a new one is starting.
   * `failure`: its last error, or that of the crash.
   */
  readonly onLost: (exit: {
    readonly killed: boolean;
    readonly failure?: CodedError | undefined;
  }) => void;
  /** What the writer's claims about its position are compared with. */
  readonly bounds?: () => PositionBounds;
  /** Restarting cannot help: the node's configuration differs from the cluster's. */
  readonly onFatal: (error: CodedError) => void;
}

/** Represents the node's writer across process restarts. */
export class WriterSupervisor {
  readonly #options: WriterStart;
  readonly #log: Logger;
  #events: WriterSupervisorEvents | undefined;
  #writer: WriterProcess | undefined;
  /** A process with the writer's code loaded and no file open. */
  #spare: Child | undefined;
  #spareTimer: NodeJS.Timeout | undefined;
  #marker: Marker | undefined;
  /** The writer that is being started; never rejects. */
  #starting: Promise<WriterProcess | undefined> = Promise.resolve(undefined);
  /** The process that is opening the database, if any. */
  #openingPid: number | undefined;
  /** Resolves when the previous writer has exited. */
  #previousExit: Promise<void> = Promise.resolve();
  #attempt = 1;
  #timer: NodeJS.Timeout | undefined;
  #stopped = false;
  /** The generation that the last writer opened, and its version of SQLite. */
  #opened = '';
  #samples: readonly Sample[] = [];
  /** The disk error that ended the last writer, if any. */
  #diskError: CodedError | undefined;
  #startMs = 0;
  /** Between `retire` and `install` no writer is started. */
  #retired = false;
  /** The number of writers lost since startup. */
  restarts = 0;
  /** How often a snapshot or a load has replaced the database since startup. */
  installCount = 0;
  /** See `WriterUsage`. The node sets it once it watches its memory. */
  exceedsBudget = (): WriterUsage['exceedsBudget'] => undefined;

  private constructor(start: WriterStart, log: Logger) {
    this.#options = start;
    this.#log = log;
  }

  /**
   * @throws CodedError when the first writer cannot open the database
   */
  static async open(
    start: Omit<WriterStart, 'generation'>,
    log: Logger,
  ): Promise<{ readonly supervisor: WriterSupervisor; readonly writer: WriterProcess }> {
    const supervisor = new WriterSupervisor({ ...start, generation: undefined }, log);
    const writer = await supervisor.#spawn(undefined);
    supervisor.#marker = new Marker(start.directory);
    return { supervisor, writer };
  }

  /** Undefined while a writer is being replaced. */
  get current(): WriterProcess | undefined {
    return this.#writer;
  }

  /** The writer's current request and resource usage. */
  usage(): WriterUsage {
    return {
      ticket: this.#marker?.read() ?? 0,
      cpuMs: processCpuMs(this.pid, systemFiles),
      residentBytes: residentBytesOf(this.pid, systemFiles, 'RssAnon'),
      exceedsBudget: this.exceedsBudget(),
    };
  }

  /**
   * The activity of the writer, or of the process that is starting in its place. Undefined if there
   * is neither. Starts that fail again and again achieve nothing, and do not count.
   */
  activity(): ProcessActivity | undefined {
    const isFailing = this.#attempt > 2 && performance.now() - this.#startMs < healthyMs;
    const pid = this.#writer?.pid ?? (isFailing ? undefined : this.#openingPid);
    return pid === undefined ? undefined : activityOf(pid, systemFiles);
  }

  /** Starts the next writer's process ahead of time, because this one may have to be killed. */
  prepareSpare(): void {
    if (this.#stopped) return;
    this.#spare ??= spawnWriter(this.#options.directory);
    clearTimeout(this.#spareTimer);
    this.#spareTimer = setTimeout(() => this.dropSpare(), spareIdleMs).unref();
  }

  dropSpare(): void {
    this.#takeSpare()?.kill();
  }

  /** The process id of the writer, 0 while there is none. */
  get pid(): number {
    return this.#writer?.pid ?? 0;
  }

  /** The last disk error, until a writer has run for `healthyMs`. */
  get diskError(): CodedError | undefined {
    const isHealthy = this.#writer !== undefined && performance.now() - this.#startMs > healthyMs;
    return isHealthy ? undefined : this.#diskError;
  }

  /** The highest applied index that survives a power cut. Rejects while there is no writer. */
  async durableIndex(): Promise<number> {
    const writer = this.#writer;
    if (writer === undefined) throw new Error('the writer is not running');
    const index = await writer.calls.durableIndex();
    if (index <= this.#bounds.highest) return index;
    writer.reject('a durable index that it cannot have reached');
    throw new Error('the writer has been stopped');
  }

  /** Reports the webhook's progress. Dropped without a writer; the caller repeats it. */
  noteHighWater(index: number): void {
    this.#writer?.notify.noteHighWater(index);
  }

  /** The writer's metrics, or the previous ones if it is absent or busy. */
  async samples(): Promise<readonly Sample[]> {
    const writer = this.#writer;
    if (writer === undefined) return this.#samples;
    const pending = writer.calls.samples().then(
      (samples) => {
        this.#samples = samples;
      },
      () => undefined,
    );
    await withTimeout(pending, samplesWaitMs, undefined);
    return this.#samples;
  }

  /** Deletes unused generations and, with `temporary` (startup only), unfinished snapshots. */
  async removeLeftovers(temporary: boolean): Promise<void> {
    keepDiverged(this.#options.directory, systemFiles);
    await this.#writer?.calls.removeLeftovers(temporary).catch((error: unknown) => {
      this.#log.warn({ err: error }, 'leftovers in the data directory could not be removed');
    });
  }

  /** Deletes unused files. @throws CodedError `not_ready` without a writer */
  async reap(): Promise<ReapResult> {
    keepDiverged(this.#options.directory, systemFiles);
    const reaped = await this.#writer?.calls.reap().catch(() => undefined);
    if (reaped !== undefined) return reaped;
    throw new CodedError('not_ready', 'the database is being opened', { hint: 'Try again.' });
  }

  /** Subscribes to writer events, starting with `onReady` for the current writer. */
  attach(events: WriterSupervisorEvents): void {
    this.#events = events;
    if (this.#writer !== undefined) events.onReady(this.#writer);
  }

  /** Kills the writer because its database is about to be replaced. Call `install` next. */
  retire(): void {
    this.#retired = true;
    clearTimeout(this.#timer);
    const writer = this.#writer;
    this.#writer = undefined;
    if (writer === undefined) return;
    this.#previousExit = writer.kill();
    this.#events?.onLost({ killed: false });
  }

  /**
   * Starts a writer on another generation and makes that generation current.
   *
   * @throws CodedError if it cannot be opened
   */
  async install(generation: string): Promise<OpenWriter> {
    await (await this.#starting)?.kill();
    await this.#previousExit;
    const writer = await this.#spawn(generation);
    this.#retired = false;
    this.#diskError = undefined;
    this.installCount += 1;
    if (this.#stopped) {
      await writer.kill();
    } else {
      this.#events?.onReady(writer);
      void this.removeLeftovers(false);
    }
    return writer.started;
  }

  /** The writer has switched to a loaded database, or to another SQLite. */
  loaded(): void {
    this.installCount += 1;
    void this.removeLeftovers(false);
  }

  /** Closes the database and stops the process. */
  async stop(graceMs: number): Promise<void> {
    this.#stopped = true;
    clearTimeout(this.#timer);
    this.dropSpare();
    // A request that is still running can no longer be committed, and may never end.
    const isInRequest = (this.#marker?.read() ?? 0) !== 0;
    this.#marker?.close();
    this.#marker = undefined;
    await this.#previousExit;
    await this.#writer?.stop(isInRequest ? 0 : graceMs);
  }

  get #bounds(): PositionBounds {
    return this.#events?.bounds?.() ?? unknownBounds;
  }

  #takeSpare(): Child | undefined {
    const spare = this.#spare;
    this.#spare = undefined;
    const isAlive = spare?.process.exitCode === null && spare.process.signalCode === null;
    return isAlive ? spare : undefined;
  }

  async #spawn(
    generation: string | undefined,
    child = spawnWriter(this.#options.directory),
  ): Promise<WriterProcess> {
    const startMs = performance.now();
    this.#startMs = startMs;
    const start = { ...this.#options, generation };
    const onLost = (
      failure: CodedError | undefined,
      abandoned?: Promise<unknown>,
      crash?: CodedError,
    ): void => {
      this.#writer = undefined;
      this.restarts += 1;
      if (abandoned !== undefined && failure === undefined) {
        this.#replaceAtOnce(abandoned);
        return;
      }
      const wasInRequest = (this.#marker?.read() ?? 0) !== 0;
      if (wasInRequest && crash !== undefined) {
        this.#log.error({ reason: crash.message }, 'a request crashed the writer; restarting it');
        this.#replaceAtOnce(Promise.resolve(), crash);
        return;
      }
      // The kernel kills a writer without a report if its request takes too much memory.
      const mayBlameRequest = wasInRequest && !diskErrorCodes.has(failure?.code ?? '');
      if (mayBlameRequest || performance.now() - startMs > healthyMs) this.#attempt = 1;
      this.#log.error(
        { reason: failure?.message ?? '', pauseMs: backoffMs(pause, this.#attempt) },
        'the writer exited; restarting it',
      );
      this.#events?.onLost({ killed: false, failure });
      this.#scheduleRestart(failure);
    };
    this.#openingPid = child.pid;
    const writer = await WriterProcess.start(start, this.#log, { onLost }, child).finally(() => {
      this.#openingPid = undefined;
    });
    const { appliedIndex } = writer.started;
    const { lowest, highest } = this.#bounds;
    if (generation === undefined && (appliedIndex < lowest || appliedIndex > highest)) {
      await writer.kill();
      throw new CodedError(
        'storage_failed',
        `the database claims to end at entry ${appliedIndex}, which does not match the log`,
        { hint: 'The database is damaged. Replace this node.' },
      );
    }
    this.#writer = writer;
    this.#opened = `${writer.started.generation} ${writer.started.sqlite}`;
    return writer;
  }

  #replaceAtOnce(exited: Promise<unknown>, failure?: CodedError): void {
    this.#events?.onLost({ killed: true, failure });
    this.#starting = exited.then(() =>
      this.#stopped || this.#retired ? undefined : this.#restart(),
    );
  }

  /** Schedules a restart, unless the failure is permanent. */
  #scheduleRestart(reason: unknown): void {
    this.#diskError =
      reason instanceof CodedError && diskErrorCodes.has(reason.code) ? reason : undefined;
    if (this.#stopped || this.#retired) return;
    // The cluster's settings are in its first entry. A writer that has run SQL may be lying.
    const isFirstEntry = this.#bounds.applied === 0;
    if (isFirstEntry && reason instanceof CodedError && reason.code === 'config_invalid') {
      this.#events?.onFatal(reason);
      return;
    }
    this.#timer = setTimeout(
      () => {
        this.#starting = this.#restart();
      },
      backoffMs(pause, this.#attempt),
    );
    this.#attempt += 1;
  }

  /** Returns undefined if the writer failed to start. */
  async #restart(): Promise<WriterProcess | undefined> {
    try {
      const previous = this.#opened;
      const writer = await this.#spawn(undefined, this.#takeSpare());
      if (this.#stopped || this.#retired) {
        this.#writer = undefined;
        await writer.kill();
      } else {
        // The previous writer may have died after a load, VACUUM or switch, before reporting it.
        if (this.#opened !== previous) this.loaded();
        this.#events?.onReady(writer);
      }
      return writer;
    } catch (error) {
      this.#log.error({ err: error }, 'the writer cannot be started');
      this.#scheduleRestart(error);
      return undefined;
    }
  }
}
