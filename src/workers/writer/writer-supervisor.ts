// Keeps one writer running: starts it again when it dies, with a growing pause, and tells the node
// where the database stands each time. Nothing is lost in between: entries wait in the log. Changes
// the generation of the database when a snapshot is adopted.
//
// One that the node has killed, because a write ran too long, is replaced without a pause: or users
// could make it grow, and all writes would wait for seconds.
import { Marker } from '#db/writer/marker.ts';
import type { Reaped } from '#db/writer/writer.ts';
import { CodedError } from '#errors.ts';
import { systemFiles } from '#io/file-system.ts';
import { processorMsOf, residentBytesOf } from '#io/proc.ts';
import type { Child } from '#ipc/child.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { WriterUsage } from './watchdog.ts';
import { type OpenWriter, spawnWriter, WriterProcess } from './writer-process.ts';
import type { WriterStart } from './writer-rpc.ts';

const pauseMsMin = 50;
const pauseMsMax = 5000;
/**
 * The writer is asked for its numbers so long: one that is at work on a long write answers later,
 * and what it said last counts until then.
 */
const samplesWaitMs = 250;
/** A writer that ran this long is not counted as failing again and again. */
const healthyMs = 10_000;

/** What the disk is to blame for. */
const ofDisk: ReadonlySet<string> = new Set(['storage_failed', 'disk_full']);

/** What the node hears. */
export interface WriterSupervisorEvents {
  readonly onReady: (writer: WriterProcess) => void;
  /** `killed`: by the sequencer, and the next one is on its way. `failure`: what it reported. */
  readonly onLost: (end: {
    readonly killed: boolean;
    readonly failure?: CodedError | undefined;
  }) => void;
  /** No writer will ever do: the node is configured differently from its cluster. */
  readonly onFatal: (error: CodedError) => void;
}

/** The node's writer, whichever process it is at the moment. */
export class WriterSupervisor {
  readonly #start: WriterStart;
  readonly #log: Logger;
  #events: WriterSupervisorEvents | undefined;
  #writer: WriterProcess | undefined;
  /** A process with the writer's code loaded and no file open. */
  #spare: Child | undefined;
  #marker: Marker | undefined;
  /** The writer that is being started; never rejects. */
  #starting: Promise<WriterProcess | undefined> = Promise.resolve(undefined);
  /** Resolves when the last writer that was ended is gone. */
  #ending: Promise<void> = Promise.resolve();
  #pauseMs = pauseMsMin;
  #timer: NodeJS.Timeout | undefined;
  #stopped = false;
  /** What the last writer was started on. */
  #generation = '';
  #samples: readonly Sample[] = [];
  /** Why the last writer ended or could not be started, and when the present one was begun. */
  #fault = '';
  #sinceMs = 0;
  /** Between `retire` and `adopt` no writer is started. */
  #retired = false;
  /** How often a writer was lost since the start. */
  restarts = 0;
  /** How often the database was replaced since the start: by a snapshot, or by a loaded file. */
  adoptions = 0;

  private constructor(start: WriterStart, log: Logger) {
    this.#start = start;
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

  /** What the writer is executing, and what it has used so far. */
  usage(): WriterUsage {
    return {
      ticket: this.#marker?.read() ?? 0,
      cpuMs: processorMsOf(this.pid, systemFiles),
      residentBytes: residentBytesOf(this.pid, systemFiles),
    };
  }

  /** Starts the next writer's process ahead of time, because this one may have to be killed. */
  prepareSpare(): void {
    if (!this.#stopped) this.#spare ??= spawnWriter();
  }

  dropSpare(): void {
    this.#takeSpare()?.kill();
  }

  /** The process id of the writer, 0 while there is none. */
  get pid(): number {
    return this.#writer?.pid ?? 0;
  }

  /** What of the disk keeps writers from running; empty: one does, and has for a while. */
  get trouble(): string {
    const isHealthy = this.#writer !== undefined && performance.now() - this.#sinceMs > healthyMs;
    return isHealthy ? '' : this.#fault;
  }

  /** The highest applied index that survives a power cut. Rejects while there is no writer. */
  durableIndex(): Promise<number> {
    return this.#writer?.durableIndex() ?? Promise.reject(new Error('there is no writer now'));
  }

  /** Captured changes up to this entry were posted; while there is no writer it is told again. */
  noteHighWater(index: number): void {
    this.#writer?.noteHighWater(index);
  }

  /** What the writer has counted; what it said last while there is none or it is at work. */
  async samples(): Promise<readonly Sample[]> {
    const writer = this.#writer;
    if (writer === undefined) return this.#samples;
    const asked = writer.samples().then(
      (samples) => {
        this.#samples = samples;
      },
      () => undefined,
    );
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<void>((resolve) => {
      timer = setTimeout(resolve, samplesWaitMs);
    });
    await Promise.race([asked, late]);
    clearTimeout(timer);
    return this.#samples;
  }

  /** Removes what is not in use; `temporary`: unfinished snapshots as well (at a start only). */
  async removeLeftovers(temporary: boolean): Promise<void> {
    await this.#writer?.removeLeftovers(temporary).catch((error: unknown) => {
      this.#log.warn({ err: error }, 'leftovers in the data directory could not be removed');
    });
  }

  /** The fingerprint of what computes the data. @throws CodedError `not_ready` without a writer */
  async engine(): Promise<string> {
    const engine = await this.#writer?.engine().catch(() => undefined);
    if (engine !== undefined) return engine;
    throw new CodedError('not_ready', 'the writer ended while this node started');
  }

  /** Tidies up the directory. @throws CodedError `not_ready` while there is no writer */
  async reap(): Promise<Reaped> {
    const reaped = await this.#writer?.reap().catch(() => undefined);
    if (reaped !== undefined) return reaped;
    throw new CodedError('not_ready', 'the database is being opened', { hint: 'Try again.' });
  }

  /** From now on the node hears of every writer, the present one first. */
  attach(events: WriterSupervisorEvents): void {
    this.#events = events;
    if (this.#writer !== undefined) events.onReady(this.#writer);
  }

  /** Ends the writer at once: its database is about to be replaced. `adopt` follows. */
  retire(): void {
    this.#retired = true;
    clearTimeout(this.#timer);
    const writer = this.#writer;
    this.#writer = undefined;
    if (writer === undefined) return;
    this.#ending = writer.kill();
    this.#events?.onLost({ killed: false });
  }

  /**
   * Starts a writer on another generation, which is the current one from then on.
   *
   * @throws CodedError when that cannot be opened
   */
  async adopt(generation: string): Promise<OpenWriter> {
    await (await this.#starting)?.kill();
    await this.#ending;
    const writer = await this.#spawn(generation);
    this.#retired = false;
    this.#fault = '';
    this.adoptions += 1;
    if (this.#stopped) {
      await writer.kill();
    } else {
      this.#events?.onReady(writer);
      void this.removeLeftovers(false);
    }
    return writer.started;
  }

  /** The writer goes on in the database that a load has brought. */
  loaded(): void {
    this.adoptions += 1;
    void this.removeLeftovers(false);
  }

  /** Closes the database and ends the process. */
  async stop(graceMs: number): Promise<void> {
    this.#stopped = true;
    clearTimeout(this.#timer);
    this.dropSpare();
    this.#marker?.close();
    this.#marker = undefined;
    await this.#ending;
    await this.#writer?.stop(graceMs);
  }

  #takeSpare(): Child | undefined {
    const spare = this.#spare;
    this.#spare = undefined;
    const isAlive = spare?.process.exitCode === null && spare.process.signalCode === null;
    return isAlive ? spare : undefined;
  }

  async #spawn(generation: string | undefined, child?: Child): Promise<WriterProcess> {
    const since = performance.now();
    this.#sinceMs = since;
    const start = { ...this.#start, generation };
    const onLost = (failure: CodedError | undefined, abandoned?: Promise<unknown>): void => {
      this.#writer = undefined;
      this.restarts += 1;
      if (abandoned !== undefined && failure === undefined) {
        this.#events?.onLost({ killed: true });
        this.#starting = abandoned.then(() =>
          this.#stopped || this.#retired ? undefined : this.#restart(),
        );
        return;
      }
      if (performance.now() - since > healthyMs) this.#pauseMs = pauseMsMin;
      this.#log.error(
        { reason: failure?.message ?? '', pauseMs: this.#pauseMs },
        'the writer ended; it is started again',
      );
      this.#events?.onLost({ killed: false, failure });
      this.#later(failure);
    };
    const writer = await WriterProcess.start(start, this.#log, { onLost }, child);
    this.#writer = writer;
    this.#generation = writer.started.generation;
    return writer;
  }

  /** Tries again later, unless what went wrong stays wrong. */
  #later(reason: unknown): void {
    this.#fault = reason instanceof CodedError && ofDisk.has(reason.code) ? reason.message : '';
    if (this.#stopped || this.#retired) return;
    if (reason instanceof CodedError && reason.code === 'config_invalid') {
      this.#events?.onFatal(reason);
      return;
    }
    this.#timer = setTimeout(() => {
      this.#starting = this.#restart();
    }, this.#pauseMs);
    this.#pauseMs = Math.min(this.#pauseMs * 2, pauseMsMax);
  }

  /** The writer, or undefined when there is none or nobody wants it any more. */
  async #restart(): Promise<WriterProcess | undefined> {
    try {
      const before = this.#generation;
      const writer = await this.#spawn(undefined, this.#takeSpare());
      if (this.#stopped || this.#retired) {
        this.#writer = undefined;
        await writer.kill();
      } else {
        // The last one may have died behind a load or a vacuum, before it could say so.
        if (this.#generation !== before) this.loaded();
        this.#events?.onReady(writer);
      }
      return writer;
    } catch (error) {
      this.#log.error({ err: error }, 'the writer cannot be started');
      this.#later(error);
      return undefined;
    }
  }
}
