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
export interface AuditThreadStart {
  readonly path: string;
  readonly node: string;
  readonly fileBytes: number;
  readonly filesMax: number;
  /** What the previous thread left, if there was one. */
  readonly previous?: { readonly position: AuditPosition | undefined; readonly lost: number };
}

/** A batch of events for the thread. */
export interface AuditBatch {
  readonly batch: number;
  readonly events: readonly AuditEvent[];
}

/** The result of all batches up to the given one. They are durable if `fault` is empty. */
export interface AuditWritten {
  readonly upTo: number;
  readonly fault: string;
  readonly head: ChainHead;
  /** Absent after a fault. */
  readonly position?: AuditPosition;
  /** Events dropped since startup. */
  readonly lost: number;
  /** How often another program has removed or changed the file. */
  readonly disturbances: number;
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
const headEveryMs = 3_600_000;
/** With more unacknowledged batches than this, the thread is considered stuck. */
const batchesMax = 20_000;

const changedByOthers =
  'another program has removed or changed the audit log; run stockade audit verify, and see docs/guides/monitoring.md';

interface Waiting {
  readonly batch: number;
  readonly events: number;
  readonly done: (durable: boolean) => void;
}

export class AuditLog {
  readonly #start: AuditThreadStart;
  readonly #thread = new OnDemandThread<AuditBatch>(
    () => this.#startThread(),
    // After a fault, the thread holds the events that it will retry.
    () => this.#waiting.length > 0 || this.#fault !== '',
  );
  /** Events recorded before {@link begin}. Undefined afterwards. */
  #early: AuditBatch[] | undefined = [];
  #position: AuditPosition | undefined;
  readonly #log: Logger;
  readonly #timer: NodeJS.Timeout;
  #waiting: Waiting[] = [];
  #batches = 0;
  #fault = '';
  #head: ChainHead | undefined;
  #lost = 0;
  #disturbances = 0;
  #alarms: Pick<Alarms, 'raise' | 'clear'> | undefined;

  constructor(start: AuditThreadStart, log: Logger) {
    this.#start = start;
    this.#log = log;
    this.#timer = setInterval(() => this.#logHead(), headEveryMs);
    this.#timer.unref();
  }

  /** Starts writing, beginning with the events recorded so far. */
  begin(): void {
    for (const batch of this.#early ?? []) this.#thread.post(batch);
    this.#early = undefined;
  }

  /** Raises alarms for failures from now on. */
  attachAlarms(alarms: Pick<Alarms, 'raise' | 'clear'>): void {
    this.#alarms = alarms;
  }

  get state(): AuditState {
    const { sequence: lines, hash } = this.#head ?? emptyHead;
    const waiting = this.#waiting.length;
    return { fault: this.#fault, lines, hash, waiting, lost: this.#lost };
  }

  /** Records events. Calls `done` once, with whether they are durable. */
  record(events: readonly AuditEvent[], done: (durable: boolean) => void = () => {}): void {
    if (this.#waiting.length >= batchesMax) {
      this.#failed('its thread does not respond');
      done(false);
      return;
    }
    this.#batches += 1;
    const batch: AuditBatch = { batch: this.#batches, events };
    this.#waiting.push({ batch: batch.batch, events: events.length, done });
    if (this.#early === undefined) this.#thread.post(batch);
    else this.#early.push(batch);
  }

  /** Resolves when the remaining events have been written or have failed. */
  async close(last: AuditEvent): Promise<void> {
    clearInterval(this.#timer);
    this.begin();
    await new Promise<boolean>((resolve) => this.record([last], resolve));
    this.#logHead();
    await this.#thread.stop();
  }

  #startThread(): Worker {
    const previous = { position: this.#position, lost: this.#lost };
    const worker = startThread(new URL('./audit-thread.ts', import.meta.url), {
      name: 'audit',
      workerData: { ...this.#start, previous } satisfies AuditThreadStart,
    });
    worker.unref();
    worker.on('message', (written: AuditWritten) => this.#written(written));
    worker.on('error', (error) => this.#failed(error.message));
    worker.on('exit', () => this.#ended());
    return worker;
  }

  #written({ upTo, fault, head, position, lost, disturbances }: AuditWritten): void {
    this.#position = position;
    if (disturbances > this.#disturbances) this.#alarms?.raise('audit_changed', changedByOthers);
    this.#disturbances = disturbances;
    this.#head = head;
    this.#lost = lost;
    if (fault !== '') this.#failed(fault);
    else if (this.#fault !== '') {
      this.#fault = '';
      this.#alarms?.clear('audit_failed');
      this.#log.warn(head, 'the audit log is writable again');
    }
    const completed = this.#waiting.filter(({ batch }) => batch <= upTo);
    this.#waiting = this.#waiting.filter(({ batch }) => batch > upTo);
    for (const { done } of completed) done(fault === '');
  }

  #ended(): void {
    this.#failed('its thread has ended');
    const unanswered = this.#waiting.splice(0);
    for (const { events } of unanswered) this.#lost += events;
    for (const { done } of unanswered) done(false);
  }

  #failed(fault: string): void {
    if (fault !== this.#fault) this.#log.error({ fault }, 'THE AUDIT LOG CANNOT BE WRITTEN');
    this.#fault = fault;
    this.#alarms?.raise('audit_failed', `the audit log cannot be written: ${fault}`);
  }

  #logHead(): void {
    if (this.#head !== undefined) this.#log.info(this.#head, 'the newest line of the audit log');
  }
}
