// The node's side of the audit log. It passes events to the writer thread without blocking and
// reports when they are durable. A failure is logged once and raises an alarm.
import type { Worker } from 'node:worker_threads';
import { OnDemandThread, startThread } from '#io/start-thread.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { AuditEvent } from './audit-event.ts';
import type { AuditPosition } from './audit-writer.ts';
import { type ChainHead, emptyHead } from './chain.ts';

/** The `workerData` of the thread. */
export interface AuditThreadOptions {
  readonly path: string;
  readonly node: string;
  readonly fileBytes: number;
  readonly filesMax: number;
  /** The final state of the previous thread, if there was one. */
  readonly previous?: { readonly position: AuditPosition | undefined; readonly lost: number };
}

/** A batch of events for the thread. */
export interface AuditBatch {
  readonly batch: number;
  readonly events: readonly AuditEvent[];
}

/** The result of all batches up to the given one. They are durable if `fault` is empty. */
export interface AuditWriteResult {
  readonly lastBatch: number;
  readonly fault: string;
  readonly head: ChainHead;
  /** Absent after a fault. */
  readonly position?: AuditPosition;
  /** Events dropped since startup. */
  readonly lost: number;
  /** How often another program has removed or changed the file. */
  readonly externalChanges: number;
}

/** The status of the audit log. */
export interface AuditState {
  /** The current write error, or empty. */
  readonly fault: string;
  /** The number of the last durable line, counted across files. */
  readonly lines: number;
  /** Hash of that line. */
  readonly hash: string;
  /** Events that are not durable yet. */
  readonly waiting: number;
  /** Events dropped since startup. */
  readonly lost: number;
}

/** How often the head of the chain is copied to the node's log. */
const headLogIntervalMs = 3_600_000;
/** With more unacknowledged batches than this, the thread is considered stuck. */
const batchesMax = 20_000;

const externalChangeMessage =
  'another program has removed or changed the audit log; run stockade audit verify, and see docs/guides/monitoring.md';

const recentDenialsMax = 100;

interface PendingBatch {
  readonly batch: number;
  readonly events: number;
  readonly done: (durable: boolean) => void;
}

export class AuditLog {
  readonly #options: AuditThreadOptions;
  readonly #thread = new OnDemandThread<AuditBatch>(
    () => this.#startThread(),
    // After a fault, the thread holds the events that it will retry.
    () => this.#pendingBatches.length > 0 || this.#fault !== '',
  );
  /** Events recorded before {@link begin}. Undefined afterwards. */
  #earlyBatches: AuditBatch[] | undefined = [];
  #position: AuditPosition | undefined;
  readonly #log: Logger;
  readonly #timer: NodeJS.Timeout;
  #pendingBatches: PendingBatch[] = [];
  #recentDenials: readonly AuditEvent[] = [];
  #lastBatchNumber = 0;
  #fault = '';
  #head: ChainHead | undefined;
  #lost = 0;
  #externalChanges = 0;
  #alarms: Pick<Alarms, 'raise' | 'clear'> | undefined;

  constructor(options: AuditThreadOptions, log: Logger) {
    this.#options = options;
    this.#log = log;
    this.#timer = setInterval(() => this.#logHead(), headLogIntervalMs);
    this.#timer.unref();
  }

  /** Starts writing, beginning with the events recorded so far. */
  begin(): void {
    for (const batch of this.#earlyBatches ?? []) this.#thread.post(batch);
    this.#earlyBatches = undefined;
  }

  /** Raises alarms for failures from now on. */
  attachAlarms(alarms: Pick<Alarms, 'raise' | 'clear'>): void {
    this.#alarms = alarms;
  }

  get state(): AuditState {
    const { sequence: lines, hash } = this.#head ?? emptyHead;
    const waiting = this.#pendingBatches.length;
    return { fault: this.#fault, lines, hash, waiting, lost: this.#lost };
  }

  /** The latest denials since the start, newest first. */
  get recentDenials(): readonly AuditEvent[] {
    return this.#recentDenials;
  }

  /** Records events. Calls `done` once, with whether they are durable. */
  record(events: readonly AuditEvent[], done: (durable: boolean) => void = () => {}): void {
    for (const event of events.filter((each) => each.event === 'denied')) {
      const denial = { time: new Date().toISOString(), ...event };
      this.#recentDenials = [denial, ...this.#recentDenials].slice(0, recentDenialsMax);
    }
    if (this.#pendingBatches.length >= batchesMax) {
      this.#reportFailure('its thread does not respond');
      done(false);
      return;
    }
    this.#lastBatchNumber += 1;
    const batch: AuditBatch = { batch: this.#lastBatchNumber, events };
    this.#pendingBatches.push({ batch: batch.batch, events: events.length, done });
    if (this.#earlyBatches === undefined) this.#thread.post(batch);
    else this.#earlyBatches.push(batch);
  }

  /** Resolves when the remaining events have been written or have failed. */
  async close(finalEvent: AuditEvent): Promise<void> {
    clearInterval(this.#timer);
    this.begin();
    await new Promise<boolean>((resolve) => this.record([finalEvent], resolve));
    this.#logHead();
    await this.#thread.stop();
  }

  #startThread(): Worker {
    const previous = { position: this.#position, lost: this.#lost };
    const worker = startThread(new URL('./audit-thread.ts', import.meta.url), {
      name: 'audit',
      workerData: { ...this.#options, previous } satisfies AuditThreadOptions,
    });
    worker.unref();
    worker.on('message', (result: AuditWriteResult) => this.#onWriteResult(result));
    worker.on('error', (error) => this.#reportFailure(error.message));
    worker.on('exit', () => this.#onThreadExit());
    return worker;
  }

  #onWriteResult({
    lastBatch,
    fault,
    head,
    position,
    lost,
    externalChanges,
  }: AuditWriteResult): void {
    this.#position = position;
    if (externalChanges > this.#externalChanges)
      this.#alarms?.raise('audit_changed', externalChangeMessage);
    this.#externalChanges = externalChanges;
    this.#head = head;
    this.#lost = lost;
    if (fault !== '') this.#reportFailure(fault);
    else if (this.#fault !== '') {
      this.#fault = '';
      this.#alarms?.clear('audit_failed');
      this.#log.warn(head, 'the audit log is writable again');
    }
    const completed = this.#pendingBatches.filter(({ batch }) => batch <= lastBatch);
    this.#pendingBatches = this.#pendingBatches.filter(({ batch }) => batch > lastBatch);
    for (const { done } of completed) done(fault === '');
  }

  #onThreadExit(): void {
    this.#reportFailure('its thread has exited');
    const unacknowledged = this.#pendingBatches.splice(0);
    for (const { events } of unacknowledged) this.#lost += events;
    for (const { done } of unacknowledged) done(false);
  }

  #reportFailure(fault: string): void {
    if (fault !== this.#fault) this.#log.error({ fault }, 'THE AUDIT LOG CANNOT BE WRITTEN');
    this.#fault = fault;
    this.#alarms?.raise('audit_failed', `the audit log cannot be written: ${fault}`);
  }

  #logHead(): void {
    if (this.#head !== undefined) this.#log.info(this.#head, 'the newest line of the audit log');
  }
}
