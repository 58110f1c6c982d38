// The main-thread side of the log: batches appends for the log thread and reports durability.
import { invariant, unreachable } from '#base/invariant.ts';
import { type Entry, indexAfter, type LogIndex } from '#raft/types.ts';
import type { DurableLog, DurableLogEvents, LogAppend, RecoveredLog } from './durable-log.ts';
import { batchBytesMax, entryBytesOf } from './limits.ts';
import { decodeBatch, encodeBatch, type LogRecord } from './log-record.ts';
import { LogState } from './log-state.ts';
import {
  deserializeError,
  type FromLogThread,
  type ToLogThread,
  toTransferable,
} from './thread-message.ts';

/** An append that is not durable yet. */
interface PendingAppend {
  readonly sequence: number;
  readonly append: LogAppend;
  readonly records: readonly LogRecord[];
  readonly bytes: number;
}

interface ReadRequest {
  readonly resolve: (entries: readonly Entry[]) => void;
  readonly reject: (error: Error) => void;
}

/** The connection to the log thread. */
export interface LogPort {
  post(message: ToLogThread, transfer: readonly ArrayBuffer[]): void;
  /** Terminates the thread and resolves when it has exited. */
  terminate(): Promise<unknown>;
}

/** The owner forwards the thread's messages to `receive` and its errors to `fail`. */
export class LogClient implements DurableLog {
  readonly recovered: RecoveredLog;
  readonly #port: LogPort;
  readonly #events: DurableLogEvents;
  /** The state of the log including all queued appends. */
  readonly #state: LogState;
  /**
   * The batch being written, or empty. Only one is in flight, so appends during a sync share the
   * next. Two in flight measured 10 to 40% slower and used 20 to 30% more CPU per append (16 to 64
   * writers).
   */
  #inFlight: readonly PendingAppend[] = [];
  #queue: PendingAppend[] = [];
  readonly #reads = new Map<number, ReadRequest>();
  /** The thread answers them in order. */
  readonly #seals: PromiseWithResolvers<LogIndex>[] = [];
  #lastRequestId = 0;
  #isDiskFull = false;
  #held = false;
  #missingFile: string | undefined;
  #failure: Error | undefined;
  #resolveClose: (() => void) | undefined;
  #closeSent = false;
  #terminated = false;

  constructor(
    port: LogPort,
    opened: Extract<FromLogThread, { kind: 'opened' }>,
    events: DurableLogEvents,
  ) {
    this.recovered = {
      ...opened.recovered,
      recentEntries: decodeEntries(opened.recentEntries),
      configurationEntries: decodeEntries(opened.configurationEntries),
    };
    this.#state = LogState.of(this.recovered);
    this.#port = port;
    this.#events = events;
  }

  append(sequence: number, append: LogAppend): void {
    invariant(this.#resolveClose === undefined, 'nothing is appended to a closed log');
    if (this.#failure !== undefined) return;
    const records = appendRecords(append, this.#state);
    this.#queue.push({ sequence, append, records, bytes: entryBytesOf(append.entries) });
    this.#submit();
  }

  read(from: LogIndex, bytesMax: number): Promise<readonly Entry[]> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    invariant(this.#resolveClose === undefined, 'nothing is read from a closed log');
    const appends = [...this.#inFlight, ...this.#queue].map((pending) => pending.append);
    const lookup = findPendingEntries(appends, from, bytesMax);
    if (lookup.kind === 'entries') return Promise.resolve(lookup.entries);
    const request = ++this.#lastRequestId;
    return new Promise((resolve, reject) => {
      this.#reads.set(request, {
        resolve: (entries) => resolve(entries.filter((entry) => entry.index < lookup.below)),
        reject,
      });
      this.#post({ kind: 'read', request, from, bytesMax });
    });
  }

  compact(index: LogIndex): void {
    invariant(index <= this.#state.terms.lastIndex, 'the compaction index is within the log');
    if (this.#failure === undefined) this.#post({ kind: 'compact', index });
  }

  seal(): Promise<LogIndex> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    const sealed = Promise.withResolvers<LogIndex>();
    this.#seals.push(sealed);
    this.#post({ kind: 'seal' });
    return sealed.promise;
  }

  findMissingFile(): string | undefined {
    if (!this.#terminated) this.#post({ kind: 'check' });
    return this.#missingFile;
  }

  hold(held: boolean): void {
    this.#held = held;
    if (this.#failure !== undefined || this.#terminated) return;
    if (held) this.#closeWhenWritten();
    else this.#submit();
  }

  close(): Promise<void> {
    invariant(this.#resolveClose === undefined, 'a log is closed once');
    return new Promise((resolve) => {
      this.#resolveClose = resolve;
      if (this.#failure !== undefined) this.#terminate();
      else this.#closeWhenWritten();
    });
  }

  /** Handles a message from the log thread. */
  receive(message: FromLogThread): void {
    switch (message.kind) {
      case 'durable':
        this.#onBatchDurable(message.syncMicroseconds);
        break;
      case 'full':
        this.#setFull(true);
        break;
      case 'entries':
        this.#takeRead(message.request)?.resolve(decodeEntries(message.entries));
        break;
      case 'unreadable':
        this.#takeRead(message.request)?.reject(deserializeError(message.error));
        break;
      case 'sealed':
        this.#seals.shift()?.resolve(message.index);
        break;
      case 'not-sealed':
        this.#seals.shift()?.reject(deserializeError(message.error));
        break;
      case 'checked':
        this.#missingFile = message.path;
        this.#closeWhenWritten();
        break;
      case 'failed':
        this.fail(deserializeError(message.error));
        break;
      case 'closed':
        this.#terminate();
        break;
      case 'opened':
        break;
      default:
        unreachable(message);
    }
  }

  /** Handles a failure or exit of the thread. */
  fail(error: Error): void {
    if (this.#failure !== undefined || this.#terminated) return;
    this.#failure = error;
    for (const read of this.#reads.values()) read.reject(error);
    this.#reads.clear();
    for (const seal of this.#seals.splice(0)) seal.reject(error);
    this.#terminate();
    this.#events.onFailed(error);
  }

  /** Sends queued appends as one batch if the thread is idle. */
  #submit(): void {
    if (this.#held || this.#inFlight.length > 0 || this.#queue.length === 0) return;
    this.#inFlight = this.#nextBatch();
    const records = this.#inFlight.flatMap((pending) => pending.records);
    const payload = toTransferable(encodeBatch(records));
    this.#post({ kind: 'batch', payload }, payload.buffer);
  }

  #nextBatch(): readonly PendingAppend[] {
    let bytes = 0;
    let count = 0;
    for (const pending of this.#queue) {
      bytes += pending.bytes;
      if (count > 0 && bytes > batchBytesMax) break;
      count += 1;
    }
    return this.#queue.splice(0, count);
  }

  #onBatchDurable(syncMicroseconds: number): void {
    const batch = this.#inFlight;
    this.#inFlight = [];
    // Submit the next batch first, so that the disk does not wait for callbacks.
    this.#submit();
    this.#setFull(false);
    this.#events.onSynced?.(syncMicroseconds);
    for (const { sequence } of batch) this.#events.onDurable(sequence);
    this.#closeWhenWritten();
  }

  #setFull(isDiskFull: boolean): void {
    if (this.#isDiskFull === isDiskFull) return;
    this.#isDiskFull = isDiskFull;
    this.#events.onDiskFull?.(isDiskFull);
    this.#closeWhenWritten();
  }

  /** Does not wait on a full disk. That is safe, because unwritten appends are unacknowledged. */
  #closeWhenWritten(): void {
    if (this.#resolveClose === undefined) return;
    const isDrained = this.#inFlight.length === 0 && this.#queue.length === 0;
    const cannotWrite = this.#isDiskFull || this.#missingFile !== undefined;
    const isBlocked = cannotWrite || (this.#held && this.#inFlight.length === 0);
    if (!(isDrained || isBlocked) || this.#closeSent) return;
    this.#closeSent = true;
    this.#post({ kind: 'close' });
  }

  #takeRead(request: number): ReadRequest | undefined {
    const read = this.#reads.get(request);
    this.#reads.delete(request);
    return read;
  }

  #terminate(): void {
    this.#terminated = true;
    void this.#port.terminate().finally(() => this.#resolveClose?.());
  }

  #post(message: ToLogThread, ...transfer: readonly ArrayBuffer[]): void {
    this.#port.post(message, transfer);
  }
}

const decodeEntries = (bytes: Uint8Array): Entry[] =>
  decodeBatch(bytes).flatMap((record) => (record.kind === 'entry' ? [record.entry] : []));

/**
 * Converts an append to ordered records and applies them to `state`. An inconsistent append breaks
 * an invariant before anything is written. Also used by the simulator.
 */
export const appendRecords = (append: LogAppend, state: LogState): LogRecord[] => {
  const records: LogRecord[] = [];
  const { snapshot, truncateFrom, entries, hardState } = append;
  if (snapshot !== undefined) records.push({ kind: 'snapshot', ...snapshot });
  // The core may truncate entries that it never submitted. That needs no record.
  if (truncateFrom !== undefined && truncateFrom <= state.terms.lastIndex) {
    const previousTerm = state.terms.termOf(indexAfter(truncateFrom, -1));
    invariant(previousTerm !== undefined, 'the truncation index is within the log');
    records.push({ kind: 'truncate', from: truncateFrom, previousTerm });
  }
  for (const entry of entries) records.push({ kind: 'entry', entry });
  if (hardState !== undefined) records.push({ kind: 'hard-state', hardState });
  const reason = state.apply(records);
  invariant(reason === undefined, `an append is consistent with the log: ${reason}`);
  return records;
};

/** The result of a lookup in the pending appends. */
export type PendingEntries =
  | { readonly kind: 'entries'; readonly entries: readonly Entry[] }
  /** Read from disk, where only entries before `below` are still valid. */
  | { readonly kind: 'on-disk'; readonly below: number };

/** Looks for `from` in appends that are not durable, the oldest first. */
export const findPendingEntries = (
  appends: readonly LogAppend[],
  from: LogIndex,
  bytesMax: number,
): PendingEntries => {
  let below = Number.POSITIVE_INFINITY;
  // Search backwards, because later appends override earlier ones.
  for (const append of appends.toReversed()) {
    const first = append.entries[0]?.index;
    if (first !== undefined && from >= first && from < below) {
      const entries = sliceEntries(append.entries, from, below, bytesMax);
      if (entries.length > 0) return { kind: 'entries', entries };
    }
    if (append.truncateFrom !== undefined) below = Math.min(below, append.truncateFrom);
    if (append.snapshot !== undefined) {
      // A snapshot invalidates all entries on disk.
      below = Math.min(below, 0);
    }
    if (first !== undefined) below = Math.min(below, first);
    if (from >= below) return { kind: 'entries', entries: [] };
  }
  return { kind: 'on-disk', below };
};

const sliceEntries = (
  entries: readonly Entry[],
  from: LogIndex,
  below: number,
  bytesMax: number,
): Entry[] => {
  const slice: Entry[] = [];
  let bytes = 0;
  for (const entry of entries) {
    if (entry.index < from) continue;
    bytes += entryBytesOf([entry]);
    if (entry.index >= below || (slice.length > 0 && bytes > bytesMax)) break;
    slice.push(entry);
  }
  return slice;
};
