// The node's side of the audit log. It passes events to the writer thread without blocking and
// reports when they are durable. A failure is logged once and raises an alarm.

import type { Worker } from 'node:worker_threads';
import { messageOf } from '#base/errors.ts';
import { startThread } from '#base/io/start-thread.ts';
import { pauseTolerantTimeout } from '#base/io/timers.ts';
import { ForbiddenCall } from '#base/ipc/child-channel.ts';
import { createOutputBudget } from '#base/ipc/child-output.ts';
import { ThreadClient } from '#base/ipc/thread.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { type AuditEvent, shortened } from './audit-event.ts';
import type { AuditService, AuditThreadOptions, AuditWriteResult } from './audit-thread.ts';
import type { AuditPosition } from './audit-writer.ts';
import { type ChainHead, emptyHead } from './chain.ts';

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
/** An event that is not durable by then counts as failed, although it may still be written. */
export const auditDeadlineMs = 10_000;
const stalledFault = 'its disk does not respond';
/** The batches that may wait for a disk that does not respond. Further ones are lost. */
const batchesMax = 20_000;
/** Reads leave the rest of `batchesMax` to other events. */
const batchesForReadsMax = batchesMax / 2;
/** Dropped reads are counted for this long, and then share one line. */
const droppedReadsIntervalMs = 1000;
const retryMs = 1000;

const externalChangeMessage =
  'another program has removed or changed the audit log; run stockade audit verify, and see docs/guides/monitoring.md';

const recentDenialsMax = 100;

const apiServerEvents = ['denied', 'login', 'administration', 'administered', 'read'];
const fieldLengthMax = 1024;

/**
 * Records the events of one API server, and resolves to whether they are durable. Each kind has the
 * budget of a child's output, so that a flood of logins does not refuse an administrator.
 */
export const createChildRecorder = (audit: Pick<AuditLog, 'record' | 'countDroppedRead'>) => {
  const budgets = new Map(
    apiServerEvents.map((kind) => {
      const detail = `an API server sent too many events of the kind ${kind}`;
      const lost: AuditEvent = { event: 'lost', ...(kind === 'read' && { action: kind }), detail };
      return [kind, createOutputBudget(() => audit.record([lost]))];
    }),
  );
  return ({ time: _time, ...event }: AuditEvent): Promise<boolean> => {
    const mayWrite = budgets.get(event.event);
    if (mayWrite === undefined) throw new ForbiddenCall('only the node records this kind of event');
    const line = JSON.stringify(event, (_key, value: unknown) =>
      typeof value === 'string' ? shortened(value, fieldLengthMax) : value,
    );
    if (mayWrite(line.length))
      return new Promise((reply) => audit.record([JSON.parse(line)], reply));
    if (event.event === 'read') audit.countDroppedRead(event);
    return Promise.resolve(false);
  };
};

export class AuditLog {
  readonly #options: AuditThreadOptions;
  readonly #thread = new ThreadClient<AuditService>(
    () => this.#startThread(),
    // After a fault, the thread holds the events that it will retry.
    () => this.#fault !== '',
  );
  /** Events wait for {@link begin}. */
  readonly #begun = Promise.withResolvers<void>();
  #position: AuditPosition | undefined;
  readonly #log: Logger;
  readonly #timer: NodeJS.Timeout;
  #retryTimer: NodeJS.Timeout | undefined;
  #pendingBatches = 0;
  #recentDenials: readonly AuditEvent[] = [];
  #fault = '';
  #head: ChainHead | undefined;
  #lost = 0;
  /** Events that were lost for `batchesMax`, and how many of them the log has a line about. */
  readonly #overflow = { events: 0, recorded: 0 };
  /** Reads that never reached the thread: since startup, and since the last line about them. */
  readonly #droppedReads = { total: 0, unreported: 0 };
  #droppedReadsTimer: NodeJS.Timeout | undefined;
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
    this.#begun.resolve();
  }

  /** Raises alarms for failures from now on. */
  attachAlarms(alarms: Pick<Alarms, 'raise' | 'clear'>): void {
    this.#alarms = alarms;
  }

  get state(): AuditState {
    const { sequence: lines, hash } = this.#head ?? emptyHead;
    const lost = this.#lost + this.#overflow.events + this.#droppedReads.total;
    return { fault: this.#fault, lines, hash, waiting: this.#pendingBatches, lost };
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
    if (
      this.#pendingBatches >= batchesForReadsMax &&
      events.every(({ event }) => event === 'read')
    ) {
      for (const event of events) this.countDroppedRead(event);
      done(false);
      return;
    }
    if (this.#pendingBatches >= batchesMax) {
      this.#reportFailure(stalledFault);
      this.#overflow.events += events.length;
      done(false);
    } else if (this.#fault === stalledFault) {
      // The events are written when the disk is back, but their caller need not wait for that.
      void this.#write(events);
      done(false);
    } else void this.#writeInTime(events, done);
  }

  /** Counts a read that is not recorded, in `state.lost` and in the log of reads. */
  countDroppedRead({ repeated = 1 }: AuditEvent): void {
    this.#droppedReads.total += repeated;
    this.#droppedReads.unreported += repeated;
    this.#droppedReadsTimer ??= setTimeout(
      () => this.#reportDroppedReads(),
      droppedReadsIntervalMs,
    ).unref();
  }

  /** Resolves when the remaining events are written or have failed, and the thread has ended. */
  async close(finalEvent: AuditEvent): Promise<void> {
    clearInterval(this.#timer);
    this.begin();
    this.#reportDroppedReads();
    await new Promise<boolean>((resolve) => this.record([finalEvent], resolve));
    this.#logHead();
    clearTimeout(this.#retryTimer);
    await this.#thread.stop();
  }

  /** Tells `done` whether the events are durable by the deadline. */
  async #writeInTime(
    events: readonly AuditEvent[],
    done: (durable: boolean) => void,
  ): Promise<void> {
    const written = this.#write(events);
    await this.#begun.promise;
    const late = Promise.withResolvers<false>();
    const cancelTimeout = pauseTolerantTimeout(auditDeadlineMs, () => {
      this.#reportFailure(stalledFault);
      late.resolve(false);
    });
    const isDurable = await Promise.race([written, late.promise]);
    cancelTimeout();
    done(isDurable);
  }

  /** Resolves to whether the events are durable. */
  async #write(events: readonly AuditEvent[]): Promise<boolean> {
    // The time is set here, because a thread that hangs receives the events late.
    const time = new Date().toISOString();
    const batch = events.map((event) => ({ ...event, time }));
    this.#pendingBatches += 1;
    await this.#begun.promise;
    try {
      const result = await this.#thread.call((thread) => thread.write(batch));
      this.#onWriteResult(result);
      return result.fault === '';
    } catch (error) {
      this.#reportFailure(messageOf(error));
      this.#lost += events.length;
      return false;
    } finally {
      this.#pendingBatches -= 1;
    }
  }

  #reportDroppedReads(): void {
    clearTimeout(this.#droppedReadsTimer);
    this.#droppedReadsTimer = undefined;
    const repeated = this.#droppedReads.unreported;
    this.#droppedReads.unreported = 0;
    if (repeated > 0) this.record([{ event: 'lost', action: 'read', repeated }]);
  }

  #startThread(): Worker {
    const previous = { position: this.#position, lost: this.#lost };
    return startThread(new URL('./audit-thread.ts', import.meta.url), {
      name: 'audit',
      workerData: { ...this.#options, previous } satisfies AuditThreadOptions,
    });
  }

  #onWriteResult({ fault, head, position, lost, externalChanges }: AuditWriteResult): void {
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
      this.#recordOverflow();
    }
    clearTimeout(this.#retryTimer);
    if (fault !== '') this.#retryTimer = setTimeout(() => this.#retry(), retryMs).unref();
  }

  #recordOverflow(): void {
    const { events, recorded } = this.#overflow;
    if (events === recorded) return;
    this.#overflow.recorded = events;
    void this.#write([{ event: 'lost', detail: `${events - recorded} events were dropped` }]);
  }

  /** A thread that has died took its events with it, and a new one would have nothing to try. */
  #retry(): void {
    if (this.#thread.isRunning) void this.#write([]);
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
