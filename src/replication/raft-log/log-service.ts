// The log thread's message handler. It processes messages synchronously and in order.
import { CodedError } from '#base/errors.ts';
import { InvariantError, unreachable } from '#base/invariant.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { Timers } from '#base/io/timers.ts';
import type { Entry } from '#raft/types.ts';
import type { DurableLogOptions } from './durable-log.ts';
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
export type SendFromLog = (message: FromLogThread, transfer: readonly ArrayBuffer[]) => void;

/** Serves one log. Ignores messages after it has sent `failed` or `closed`. */
export class LogService {
  readonly #timers: Timers;
  readonly #send: SendFromLog;
  #log: SegmentedLog | undefined;
  /** Set while a batch waits for disk space. The main thread sends no other batch meanwhile. */
  #cancelRetry: (() => void) | undefined;
  #preparing = false;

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
          this.#write(log, message.payload);
          break;
        case 'read':
          this.#read(log, message);
          break;
        case 'compact':
          log.compact(message.index);
          break;
        case 'seal':
          this.#seal(log);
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
      this.#send({ kind: 'sealed', index: log.seal() }, []);
    } catch (error) {
      if (!(error instanceof CodedError && error.code === 'disk_full')) throw error;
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
    } catch (error) {
      this.#send({ kind: 'unreadable', request, error: serializeError(error) }, []);
    }
  }

  /** Does background work in slices, giving priority to incoming messages. */
  #prepareWhenIdle(log: SegmentedLog): void {
    if (this.#preparing || !log.hasBackgroundWork) return;
    this.#preparing = true;
    this.#timers.whenIdle(() =>
      this.#catchFailure(() => {
        this.#preparing = false;
        if (this.#log === undefined) return;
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

const encodeEntries = (entries: readonly Entry[]): Uint8Array<ArrayBuffer> =>
  toTransferable(encodeBatch(entries.map((entry) => ({ kind: 'entry', entry }))));
