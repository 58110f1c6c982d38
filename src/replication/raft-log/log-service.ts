// The log thread's message handler. It processes messages synchronously and in order.
import { CodedError } from '#base/errors.ts';
import { InvariantError, unreachable } from '#base/invariant.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { systemErrorCode } from '#base/io/file-system.ts';
import type { Timers } from '#base/io/timers.ts';
import type { Entry } from '#raft/types.ts';
import { type DurableLogOptions, isMissingFileError } from './durable-log.ts';
import { fullDiskRetryMs } from './limits.ts';
import { encodeBatch } from './log-record.ts';
import { SegmentedLog } from './segmented-log.ts';
import {
  type FromLogThread,
  serializeError,
  type ToLogThread,
  toTransferable,
} from './thread-message.ts';

/** Injected dependencies. */
export interface LogServiceEffects extends NodeEffects {
  readonly timers: Timers;
}

/** Posts a message to the main thread, transferring the buffers. */
export type SendFromLog = (message: FromLogThread, transfer: ArrayBuffer[]) => void;

/** Serves one log. Ignores messages after it has sent `failed` or `closed`. */
export class LogService {
  readonly #timers: Timers;
  readonly #send: SendFromLog;
  #log: SegmentedLog | undefined;
  /** Set while a batch waits for disk space. The main thread sends no other batch meanwhile. */
  #cancelRetry: (() => void) | undefined;
  #preparing = false;
  /** A deleted or replaced file that the log has needed. Nothing is written afterwards. */
  #missingFile: string | undefined;

  /** Opens the log and sends `opened`, or `failed`. */
  constructor(options: DurableLogOptions, effects: LogServiceEffects, send: SendFromLog) {
    this.#timers = effects.timers;
    this.#send = send;
    this.#catchFailure(() => {
      this.#log = new SegmentedLog(options, effects);
      const { recentEntries, configurationEntries, ...recovered } = this.#log.recovered;
      const recent = encodeEntries(recentEntries);
      const configurations = encodeEntries(configurationEntries);
      send(
        { kind: 'opened', recovered, recentEntries: recent, configurationEntries: configurations },
        [recent.buffer, configurations.buffer],
      );
    });
  }

  receive(message: ToLogThread): void {
    const log = this.#log;
    if (log === undefined) return;
    this.#catchFailure(() => {
      switch (message.kind) {
        case 'batch':
          if (this.#missingFile === undefined) this.#write(log, message.payload);
          break;
        case 'read':
          this.#read(log, message);
          break;
        case 'compact':
          if (this.#missingFile === undefined) log.compact(message.index);
          break;
        case 'seal':
          this.#seal(log);
          break;
        case 'check':
          this.#check(log);
          break;
        case 'close':
          this.#close();
          this.#send({ kind: 'closed' }, []);
          return;
        default:
          unreachable(message);
      }
      this.#prepareWhenIdle(log);
    });
  }

  #write(log: SegmentedLog, payload: Uint8Array): void {
    try {
      const syncMicroseconds = log.append(payload);
      this.#cancelRetry = undefined;
      this.#send({ kind: 'durable', syncMicroseconds }, []);
    } catch (error) {
      if (!(error instanceof CodedError && error.code === 'disk_full')) throw error;
      this.#send({ kind: 'full' }, []);
      this.#cancelRetry = this.#timers.after(fullDiskRetryMs, () =>
        this.#catchFailure(() => this.#write(log, payload)),
      );
    }
  }

  #seal(log: SegmentedLog): void {
    try {
      if (this.#missingFile !== undefined) throw missingFileError(this.#missingFile);
      this.#send({ kind: 'sealed', index: log.seal() }, []);
    } catch (thrown) {
      const error = this.#noteMissingFile(thrown) ?? thrown;
      if (
        !isMissingFileError(error) &&
        !(error instanceof CodedError && error.code === 'disk_full')
      )
        throw error;
      this.#send({ kind: 'not-sealed', error: serializeError(error) }, []);
    }
  }

  #read(
    log: SegmentedLog,
    { request, from, bytesMax }: Extract<ToLogThread, { kind: 'read' }>,
  ): void {
    try {
      const entries = encodeEntries(log.read(from, bytesMax));
      this.#send({ kind: 'entries', request, entries }, [entries.buffer]);
    } catch (thrown) {
      const error = this.#noteMissingFile(thrown) ?? thrown;
      this.#send({ kind: 'unreadable', request, error: serializeError(error) }, []);
    }
  }

  #check(log: SegmentedLog): void {
    try {
      this.#send({ kind: 'checked', path: this.#missingFile ?? log.findMissingFile() }, []);
    } catch (error) {
      // Any other error of a lookup proves nothing. A broken disk fails the next append.
      if (systemErrorCode(error) === undefined) throw error;
    }
  }

  /**
   * Stops writing if an open log has failed on a deleted or replaced file, and then returns a coded
   * error. The node must keep running, because it may hold the only copy of the data.
   */
  #noteMissingFile(error: unknown): CodedError | undefined {
    const path = this.#log && missingFileOf(this.#log, error);
    if (path === undefined) return undefined;
    this.#missingFile ??= path;
    this.#cancelRetry?.();
    this.#send({ kind: 'checked', path: this.#missingFile }, []);
    return missingFileError(this.#missingFile);
  }

  /** Does background work in slices, giving priority to incoming messages. */
  #prepareWhenIdle(log: SegmentedLog): void {
    if (this.#preparing || !log.hasBackgroundWork) return;
    this.#preparing = true;
    this.#timers.whenIdle(() =>
      this.#catchFailure(() => {
        this.#preparing = false;
        if (this.#log === undefined || this.#missingFile !== undefined) return;
        // Do not allocate a spare while a batch is waiting for space.
        const hasMore = log.reclaimSpace() || (this.#cancelRetry === undefined && log.prepare());
        if (hasMore) this.#prepareWhenIdle(log);
      }),
    );
  }

  /** An unhandled error stops the service. */
  #catchFailure(step: () => void): void {
    try {
      step();
    } catch (error) {
      if (error instanceof InvariantError) throw error;
      if (this.#noteMissingFile(error) !== undefined) return;
      this.#close();
      this.#send({ kind: 'failed', error: serializeError(error) }, []);
    }
  }

  #close(): void {
    this.#cancelRetry?.();
    const log = this.#log;
    this.#log = undefined;
    log?.close();
  }
}

/** The missing file that explains an error. Its replacement may be corrupt or another user's. */
const missingFileOf = (log: SegmentedLog, error: unknown): string | undefined => {
  if (systemErrorCode(error) === 'ENOENT')
    return (error as NodeJS.ErrnoException).path ?? 'a file of the log';
  try {
    return log.findMissingFile();
  } catch {
    // The first error says more about a broken disk.
    return undefined;
  }
};

const missingFileError = (path: string): CodedError =>
  new CodedError('data_directory_foreign', `${path} is missing`);

const encodeEntries = (entries: readonly Entry[]): Uint8Array<ArrayBuffer> =>
  toTransferable(encodeBatch(entries.map((entry) => ({ kind: 'entry', entry }))));
