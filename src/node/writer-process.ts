// The writer as a child process: started, fed, restarted when it dies. While there is none, entries
// wait in the log; nothing is lost, because the database says itself which entries it holds.
import type { Trial, TrialResult } from '#db/try-transaction.ts';
import type { Reaped } from '#db/writer.ts';
import { CodedError, type ErrorCode } from '#errors.ts';
import type { Sample } from '#http/metrics/exposition.ts';
import { systemFiles } from '#io/file-system.ts';
import { processorMsOf } from '#io/proc-text.ts';
import { resultFrameBytesMax } from '#limits.ts';
import type { Child } from '#process/child.ts';
import { Seam } from '#process/seam.ts';
import { spawnWriter } from './early-children.ts';
import type { Logger } from './logger.ts';
import {
  applyEntries,
  captureFailed,
  changesSent,
  commitGroup,
  durableIndexOf,
  engineOfWriter,
  groupCommitted,
  reapFolder,
  rehearsalStarted,
  rehearseCommands,
  removeLeftovers,
  reusableBytesOf,
  startWriter,
  stopWriter,
  trialStarted,
  tryTransaction,
  usedBytesOf,
  type WriterStart,
  type WriterStarted,
  writerFailed,
  writerSamples,
} from './seams/writer-seam.ts';
import type { GroupingWriter } from './visibility/group-commits.ts';

/** A started writer's first report. */
export type OpenWriter = Extract<WriterStarted, { readonly kind: 'open' }>;

/** What the node hears of its writer. */
export interface WriterProcessEvents {
  /**
   * The writer ended without being asked to stop; with what it said before, if it did.
   *
   * @param abandoned where `abandon` has ended it: resolves when it is gone, its locks with it
   */
  readonly onLost: (failure: CodedError | undefined, abandoned?: Promise<unknown>) => void;
}

/** One writer process. */
export class WriterProcess implements GroupingWriter {
  readonly started: OpenWriter;
  readonly pid: number;
  readonly #child: Child;
  readonly #seam: Seam;
  #stopping: boolean;
  #isAbandoned = false;

  private constructor(child: Child, seam: Seam, started: OpenWriter) {
    this.#child = child;
    this.pid = child.pid;
    this.#seam = seam;
    this.started = started;
    this.#stopping = false;
  }

  /**
   * Starts a writer and opens the database.
   *
   * @throws CodedError what the writer reported (`data_folder_in_use`, `storage_failed`, ...)
   */
  static async start(
    start: WriterStart,
    log: Logger,
    events: WriterProcessEvents,
    child = spawnWriter(),
  ): Promise<WriterProcess> {
    let writer: WriterProcess | undefined;
    let failure: CodedError | undefined;
    const seam = new Seam(child.stream, {
      frameBytesMax: resultFrameBytesMax,
      onClose: () => {
        if (writer === undefined || writer.#stopping) return;
        events.onLost(failure, writer.#isAbandoned ? child.ended : undefined);
      },
    });
    seam.hear(writerFailed, ({ code, message, hint }) => {
      failure = new CodedError(code as ErrorCode, message, { hint });
      log.error({ code, reason: message, hint }, 'the writer stops');
    });
    seam.hear(captureFailed, ({ reason }) => {
      log.error({ reason }, 'changes could not be captured: their stream has a gap');
    });
    const started = await seam.ask(startWriter, start).catch((cause: unknown) => {
      throw new CodedError('storage_failed', 'the writer process ended while it started', {
        cause,
        hint: 'Its own message stands above in the log.',
      });
    });
    if (started.kind === 'failed') {
      child.kill();
      throw new CodedError(started.code as ErrorCode, started.message, { hint: started.hint });
    }
    writer = new WriterProcess(child, seam, started);
    return writer;
  }

  /** Applies entries; `done` gets undefined when the writer died first. */
  readonly apply: GroupingWriter['apply'] = (entries, mayGroup, done) => {
    this.#seam.call(applyEntries, { entries, mayGroup }, (answer) => {
      done(answer.kind === 'reply' ? answer.reply : undefined);
    });
  };

  commit(): void {
    this.#seam.notify(commitGroup, undefined);
  }

  onCommitted(listener: (index: number) => void): void {
    this.#seam.hear(groupCommitted, listener);
  }

  /** Runs commands between batches and undoes them; one call at a time. */
  rehearse(
    commands: readonly Uint8Array[],
    started: () => void,
    done: (ended: boolean, trouble?: string) => void,
  ): void {
    this.#seam.hear(rehearsalStarted, started);
    this.#seam.call(rehearseCommands, commands, (answer) =>
      answer.kind === 'reply' ? done(true, answer.reply) : done(false),
    );
  }

  /** Runs a transaction between batches and undoes it; one at a time. */
  tryTransaction(
    trial: Trial,
    started: () => void,
    done: (result: TrialResult | undefined) => void,
  ): void {
    this.#seam.hear(trialStarted, started);
    this.#seam.call(tryTransaction, trial, (answer) => {
      done(answer.kind === 'reply' ? answer.reply : undefined);
    });
  }

  /** Captured changes up to this entry were posted and taken. */
  noteHighWater(index: number): void {
    this.#seam.notify(changesSent, { index });
  }

  /** Processor time that it has used, milliseconds; undefined where the system does not tell. */
  processorMs(): number | undefined {
    return processorMsOf(this.pid, systemFiles);
  }

  /** SIGKILL; `onLost` is called, so that another one is started. */
  abandon(): void {
    this.#isAbandoned = true;
    this.#child.kill();
  }

  /** The highest applied index that survives a power cut. */
  async durableIndex(): Promise<number> {
    return (await this.#seam.ask(durableIndexOf, undefined)).index;
  }

  /** Bytes of the database that are in use. */
  usedBytes(): Promise<number> {
    return this.#seam.ask(usedBytesOf, undefined);
  }

  /** See `Writer.reusableBytes`. */
  reusableBytes(): Promise<number> {
    return this.#seam.ask(reusableBytesOf, undefined);
  }

  /** The fingerprint of what computes the data. */
  async engine(): Promise<string> {
    return (await this.#seam.ask(engineOfWriter, undefined)).engine;
  }

  /** What it has counted. */
  samples(): Promise<readonly Sample[]> {
    return this.#seam.ask(writerSamples, undefined);
  }

  /** Closes the database and ends the process; kills it when that takes longer than `graceMs`. */
  async stop(graceMs: number): Promise<void> {
    this.#stopping = true;
    const timer = setTimeout(() => this.#child.kill(), graceMs);
    await this.#seam.ask(stopWriter, undefined).catch(() => undefined);
    await this.#child.ended;
    clearTimeout(timer);
  }

  /** Removes what is not in use; see the seam. */
  async removeLeftovers(temporary: boolean): Promise<void> {
    await this.#seam.ask(removeLeftovers, { temporary });
  }

  /** Tidies up its folder; see the seam. */
  reap(): Promise<Reaped> {
    return this.#seam.ask(reapFolder, undefined);
  }

  /** SIGKILL; `onLost` is not called. Resolves when it is gone, its locks with it. */
  async kill(): Promise<void> {
    this.#stopping = true;
    this.#child.kill();
    await this.#child.ended;
  }
}
