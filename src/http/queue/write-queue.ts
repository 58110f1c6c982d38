// The queue behind `?queue`. Writes are accepted immediately and executed one batch at a time, in
// order for each address. A failure is recorded by sequence number and does not stop the queue. As
// in rqlite, the queue is in memory only and is lost if the process dies.

import { CodedError } from '#base/errors.ts';
import { withTimeout } from '#base/io/timers.ts';
import type { QueueSettings } from '#config/settings.ts';
import {
  queueBatchBytesMax,
  queueBytesMax,
  queueFailuresMax,
  queueFullWaitMs,
  queueLastTryMs,
  queueRetryMs,
  queueWaitersMax,
} from '#http/limits.ts';
import type { DataService } from '#service/data-service.ts';
import { inSlices } from '#service/time-slices.ts';
import {
  type BatchOutcome,
  BatchRetryState,
  batchOutcomeFrom,
  batchOutcomeFromError,
  isStatementError,
} from './batch-outcome.ts';
import {
  batchLength,
  callerOfBatch,
  createBatchRequest,
  createProbeRequest,
  type NumberedWrite,
  type QueuedWrite,
  type QueueFault,
  splitByOrigin,
} from './queued-write.ts';

/** A queued write that was not executed, or had a failed statement. */
export interface QueueFailure extends QueueFault {
  readonly sequence: bigint;
}

export interface WriteQueueOptions extends QueueSettings {
  /** A time in nanoseconds, so that sequence numbers increase across restarts. */
  readonly firstSequence: bigint;
  readonly nowMs: () => number;
  readonly data: Pick<DataService, 'run'>;
  /** Logs a failed write. */
  readonly onFailure: (failure: QueueFailure, write: QueuedWrite) => void;
}

/** A write that the queue has accepted. */
export interface Enqueued {
  readonly sequence: bigint;
  /** Undefined if every statement succeeded. Never rejects. */
  readonly written: Promise<QueueFault | undefined>;
}

interface Waiter {
  readonly write: QueuedWrite;
  readonly resolve: (enqueued: Enqueued) => void;
  readonly reject: (error: CodedError) => void;
}

export class WriteQueue {
  readonly settings: QueueSettings;
  readonly #options: WriteQueueOptions;
  #pendingWrites: NumberedWrite[] = [];
  /** Writes that wait for space in the queue, in order. */
  #waiters: Waiter[] = [];
  /** The writes that have left `#pendingWrites` and are not completed, in order. */
  #running: NumberedWrite[] = [];
  /** The outcomes of those that wait for an earlier one. */
  readonly #outcomes = new Map<NumberedWrite, QueueFault | undefined>();
  #nextSequence: bigint;
  #writtenSequence = 0n;
  #failures: QueueFailure[] = [];
  #flushTimer: NodeJS.Timeout | undefined;
  #isDraining = false;
  #closing = false;
  /** The grace period of `close` is over, so transient errors are no longer retried. */
  #isGraceExpired = false;
  /** Ends the wait before a retry. */
  #retryNow: (() => void) | undefined;
  /** Resolves when the queue is empty again. */
  #draining: Promise<void> = Promise.resolve();
  /** The size of the bodies that are queued or being written. */
  bytes = 0;
  failuresTotal = 0;

  constructor(options: WriteQueueOptions) {
    this.settings = options;
    this.#options = options;
    this.#nextSequence = options.firstSequence;
  }

  /** The highest completed sequence number; initially 0. */
  get writtenSequence(): bigint {
    return this.#writtenSequence;
  }

  /** Requests that are queued or being written. */
  get size(): number {
    return this.#pendingWrites.length + this.#running.length;
  }

  /** The latest failures, oldest first. */
  get failures(): readonly QueueFailure[] {
    return this.#failures;
  }

  /** Queues a write, waiting briefly for space. @throws CodedError `queue_full`, `shutting_down` */
  async push(write: QueuedWrite): Promise<Enqueued> {
    if (this.#isGraceExpired) throw stopping();
    const hasSpace = this.#waiters.length === 0 && this.#fits(write);
    if (hasSpace || this.#isFirstOfUser(write)) return this.#enqueue(write);
    if (this.#waiters.length >= queueWaitersMax) throw full();
    return this.#waitForSpace(write);
  }

  /** Drains the queue, which takes writes until `inputEnded`. Those left after `graceMs` fail. */
  async close(graceMs: number, inputEnded: Promise<void>): Promise<void> {
    this.#closing = true;
    this.#maybeFlush();
    const drained = inputEnded.then(() => this.#draining);
    await withTimeout(drained, graceMs, undefined);
    this.#isGraceExpired = true;
    for (const { reject } of this.#waiters.splice(0)) reject(stopping());
    for (const write of this.#pendingWrites.splice(0)) this.#completeWrite(write, shutdownFault);
    this.#retryNow?.();
    await withTimeout(this.#draining, queueLastTryMs, undefined);
  }

  /** Other users cannot fill the queue against a user who has nothing in it. */
  #isFirstOfUser({ caller: { user }, bytes }: QueuedWrite): boolean {
    const isOwn = ({ write }: { readonly write: QueuedWrite }) => write.caller.user === user;
    return (
      bytes <= queueBatchBytesMax &&
      ![this.#running, this.#pendingWrites, this.#waiters].some((writes) => writes.some(isOwn))
    );
  }

  #fits({ bytes }: QueuedWrite): boolean {
    if (this.size === 0) return true;
    return this.size < this.settings.depth && this.bytes + bytes <= queueBytesMax;
  }

  #enqueue(write: QueuedWrite): Enqueued {
    const sequence = this.#nextSequence;
    const { promise: written, resolve: done } = Promise.withResolvers<QueueFault | undefined>();
    this.#nextSequence += 1n;
    this.bytes += write.bytes;
    this.#pendingWrites.push({ sequence, write, done });
    this.#maybeFlush();
    return { sequence, written };
  }

  async #waitForSpace(write: QueuedWrite): Promise<Enqueued> {
    const { promise: admitted, resolve, reject } = Promise.withResolvers<Enqueued>();
    const waiter = { write, resolve, reject };
    this.#waiters.push(waiter);
    const untilMs = this.#options.nowMs() + queueFullWaitMs;
    for (let leftMs = queueFullWaitMs; leftMs > 0; leftMs = untilMs - this.#options.nowMs()) {
      await withTimeout(admitted, leftMs, undefined);
      if (!this.#waiters.includes(waiter)) return admitted;
    }
    this.#waiters = this.#waiters.filter((other) => other !== waiter);
    throw full();
  }

  #admitWaiters(): void {
    for (let first = this.#waiters[0]; first !== undefined; first = this.#waiters[0]) {
      if (!this.#fits(first.write)) return;
      this.#waiters.shift();
      first.resolve(this.#enqueue(first.write));
    }
  }

  #maybeFlush(): void {
    if (this.#isDraining || this.#pendingWrites.length === 0) return;
    const flush = (): void => {
      clearTimeout(this.#flushTimer);
      this.#flushTimer = undefined;
      this.#draining = this.#drain();
    };
    if (this.#closing || this.#pendingWrites.length >= this.settings.batch) flush();
    else this.#flushTimer ??= setTimeout(flush, this.settings.timeoutMs);
  }

  /** Writes that arrive during a batch have waited long enough when it ends. */
  async #drain(): Promise<void> {
    this.#isDraining = true;
    const limits = { writes: this.settings.batch, bytes: queueBatchBytesMax };
    while (this.#pendingWrites.length > 0) {
      this.#running = this.#pendingWrites.splice(0, batchLength(this.#pendingWrites, limits));
      for (const batch of splitByOrigin(this.#running)) await this.#write(batch);
      this.#admitWaiters();
    }
    this.#isDraining = false;
  }

  async #write(batch: readonly NumberedWrite[]): Promise<void> {
    const outcome = await this.#runWithRetries(batch);
    if (outcome.kind === 'failed' && isStatementError(outcome.fault) && batch.length > 1) {
      // One bad write must not fail the others.
      for (const write of batch) await this.#write([write]);
      return;
    }
    let from = 0;
    for (const entry of batch) {
      const to = from + entry.write.statements.length;
      this.#outcomes.set(
        entry,
        outcome.kind === 'failed' ? outcome.fault : faultBetween(outcome.faults, from, to),
      );
      from = to;
    }
    this.#completeInOrder();
  }

  /** A client that waits for a write relies on all earlier writes being done too. */
  #completeInOrder(): void {
    for (let first = this.#running[0]; first !== undefined; first = this.#running[0]) {
      if (!this.#outcomes.has(first)) return;
      this.#running.shift();
      this.#completeWrite(first, this.#outcomes.get(first));
      this.#outcomes.delete(first);
    }
  }

  async #runWithRetries(batch: readonly NumberedWrite[]): Promise<BatchOutcome> {
    const { data, nowMs } = this.#options;
    const transaction = this.settings.transaction || batch[0]?.write.atomic === true;
    const request = createBatchRequest(batch, transaction);
    const retries = new BatchRetryState();
    for (;;) {
      const sentMs = nowMs();
      const caller = callerOfBatch(batch);
      const attempt = await data
        .run(caller, retries.needsProbe ? createProbeRequest(request) : request)
        .then(
          (result) => inSlices(caller.user, batchOutcomeFrom(result, transaction)),
          batchOutcomeFromError,
        );
      if (this.#isGraceExpired) return retries.finalOutcome(attempt);
      const outcome = retries.record(attempt, sentMs, nowMs());
      if (outcome !== undefined) return outcome;
      const woken = new Promise<void>((resolve) => {
        this.#retryNow = resolve;
      });
      await withTimeout(woken, queueRetryMs, undefined);
      const overdue = retries.outcomeIfOverdue(nowMs());
      if (overdue !== undefined) return overdue;
    }
  }

  #completeWrite({ sequence, write, done }: NumberedWrite, fault: QueueFault | undefined): void {
    this.bytes -= write.bytes;
    if (sequence > this.#writtenSequence) this.#writtenSequence = sequence;
    if (fault !== undefined) {
      const failure = { sequence, ...fault };
      this.failuresTotal += 1;
      this.#failures = [...this.#failures, failure].slice(-queueFailuresMax);
      this.#options.onFailure(failure, write);
    }
    done(fault);
  }
}

const full = (): CodedError => new CodedError('queue_full', 'The write queue is full; try again');

const stopping = (): CodedError =>
  new CodedError('shutting_down', 'This node is stopping and takes no new requests');

/** The first fault among the statements of one write, if there is one. */
const faultBetween = (
  faults: ReadonlyMap<number, string>,
  from: number,
  to: number,
): QueueFault | undefined => {
  const inRange = Array.from({ length: to - from }, (_, offset) => faults.get(from + offset));
  const faultsInRange = inRange.filter((fault) => fault !== undefined);
  const [message] = faultsInRange;
  if (message === undefined) return undefined;
  // A failed text may have left rows, through its earlier statements or through OR FAIL.
  return {
    code: 'statement_failed',
    message,
    applied: faultsInRange.length === to - from ? 'unknown' : 'yes',
  };
};

const shutdownFault: QueueFault = {
  code: 'shutting_down',
  message: 'This node stopped before the write could be done',
  applied: 'no',
};
