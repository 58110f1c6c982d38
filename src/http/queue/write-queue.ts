// The queue behind `?queue`. Writes are accepted immediately and executed in order, one batch at a
// time. A failure is recorded by sequence number and does not stop the queue. As in rqlite, the
// queue is in memory only and is lost if the process dies.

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
import type { DataDone, DataRequest } from '#http/service/data-request.ts';
import {
  type BatchOutcome,
  BatchRetryState,
  batchOutcomeFrom,
  isStatementError,
} from './batch-outcome.ts';
import {
  batchLength,
  createBatchRequest,
  createProbeRequest,
  type NumberedWrite,
  type QueuedWrite,
  type QueueFault,
} from './queued-write.ts';

/** A queued write that was not executed, or had a failed statement. */
export interface QueueFailure extends QueueFault {
  readonly sequence: bigint;
}

export interface WriteQueueOptions extends QueueSettings {
  /** A time in nanoseconds, so that sequence numbers increase across restarts. */
  readonly firstSequence: bigint;
  readonly nowMs: () => number;
  readonly run: (request: DataRequest, done: DataDone) => void;
  /** Logs a failed write. */
  readonly onFailure: (failure: QueueFailure, write: QueuedWrite) => void;
}

/** The result of `WriteQueue.push`. */
export type EnqueueResult =
  | { readonly kind: 'queued'; readonly sequence: bigint }
  | { readonly kind: 'full' }
  | { readonly kind: 'closed' };

interface Waiter {
  readonly write: QueuedWrite;
  readonly onQueued: (queued: EnqueueResult) => void;
  readonly untilMs: number;
}

export class WriteQueue {
  readonly settings: QueueSettings;
  readonly #options: WriteQueueOptions;
  #pendingWrites: NumberedWrite[] = [];
  /** Writes that wait for space in the queue, in order. */
  #waiters: Waiter[] = [];
  #runningCount = 0;
  #bytes = 0;
  #nextSequence: bigint;
  #writtenSequence = 0n;
  #failures: QueueFailure[] = [];
  #flushTimer: NodeJS.Timeout | undefined;
  #fullTimer: NodeJS.Timeout | undefined;
  #closing = false;
  /** The grace period of `close` is over, so transient errors are no longer retried. */
  #isGraceExpired = false;
  failuresTotal = 0;
  /** Runs the pending retry immediately. */
  #retryNow: (() => void) | undefined;
  #onEmpty: () => void = () => undefined;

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
    return this.#pendingWrites.length + this.#runningCount;
  }

  /** The latest failures, oldest first. */
  get failures(): readonly QueueFailure[] {
    return this.#failures;
  }

  /** Queues a write. `onQueued` is called once, immediately unless the queue is full. */
  push(write: QueuedWrite, onQueued: (queued: EnqueueResult) => void): void {
    if (this.#closing) {
      onQueued({ kind: 'closed' });
      return;
    }
    if (this.#waiters.length === 0 && this.#fits(write)) {
      onQueued({ kind: 'queued', sequence: this.#enqueue(write) });
      this.#maybeFlush();
      return;
    }
    if (this.#waiters.length >= queueWaitersMax) {
      onQueued({ kind: 'full' });
      return;
    }
    this.#waiters.push({ write, onQueued, untilMs: this.#options.nowMs() + queueFullWaitMs });
    this.#fullTimer ??= setTimeout(() => this.#expireWaiters(), queueFullWaitMs);
  }

  /** Stops accepting writes and drains the queue. Writes that remain after `graceMs` fail. */
  close(graceMs: number): Promise<void> {
    this.#closing = true;
    for (const { onQueued } of this.#waiters.splice(0)) onQueued({ kind: 'closed' });
    clearTimeout(this.#fullTimer);
    if (this.size === 0) return Promise.resolve();
    return new Promise((resolve) => {
      const graceTimer = setTimeout(() => {
        this.#isGraceExpired = true;
        for (const write of this.#pendingWrites.splice(0))
          this.#completeWrite(write, shutdownFault);
        this.#retryNow?.();
        setTimeout(resolve, this.size === 0 ? 0 : queueLastTryMs);
      }, graceMs);
      this.#onEmpty = () => {
        clearTimeout(graceTimer);
        resolve();
      };
      this.#maybeFlush();
    });
  }

  #fits({ bytes }: QueuedWrite): boolean {
    if (this.size === 0) return true;
    return this.size < this.settings.depth && this.#bytes + bytes <= queueBytesMax;
  }

  #enqueue(write: QueuedWrite): bigint {
    const sequence = this.#nextSequence;
    this.#nextSequence += 1n;
    this.#bytes += write.bytes;
    this.#pendingWrites.push({ sequence, write });
    return sequence;
  }

  #expireWaiters(): void {
    this.#fullTimer = undefined;
    const now = this.#options.nowMs();
    while ((this.#waiters[0]?.untilMs ?? Infinity) <= now) {
      this.#waiters.shift()?.onQueued({ kind: 'full' });
    }
    const first = this.#waiters[0];
    if (first === undefined) return;
    this.#fullTimer = setTimeout(() => this.#expireWaiters(), Math.max(1, first.untilMs - now));
  }

  #admitWaiters(): void {
    for (let first = this.#waiters[0]; first !== undefined; first = this.#waiters[0]) {
      if (!this.#fits(first.write)) return;
      this.#waiters.shift();
      first.onQueued({ kind: 'queued', sequence: this.#enqueue(first.write) });
    }
  }

  #maybeFlush(): void {
    if (this.#runningCount > 0 || this.#pendingWrites.length === 0) return;
    if (this.#closing || this.#pendingWrites.length >= this.settings.batch) this.#flush();
    else this.#flushTimer ??= setTimeout(() => this.#flush(), this.settings.timeoutMs);
  }

  #flush(): void {
    clearTimeout(this.#flushTimer);
    this.#flushTimer = undefined;
    const length = batchLength(this.#pendingWrites, {
      writes: this.settings.batch,
      bytes: queueBatchBytesMax,
    });
    const batch = this.#pendingWrites.splice(0, length);
    if (batch.length === 0) return;
    this.#runningCount = batch.length;
    this.#write(batch, new BatchRetryState(), () => {
      this.#admitWaiters();
      if (this.size === 0) this.#onEmpty();
      // Writes that arrived during the batch have waited long enough.
      else this.#flush();
    });
  }

  /** Writes a batch, and calls `done` when all its writes have ended. */
  #write(batch: readonly NumberedWrite[], retryState: BatchRetryState, done: () => void): void {
    const transaction = this.settings.transaction || batch[0]?.write.atomic === true;
    const request = createBatchRequest(batch, transaction);
    const sentMs = this.#options.nowMs();
    let isAwaitingReply = true;
    this.#run(retryState.needsProbe ? createProbeRequest(request) : request, (reply) => {
      // An exception while handling the first reply causes a second one.
      if (!isAwaitingReply) return;
      isAwaitingReply = false;
      const result = batchOutcomeFrom(reply, transaction);
      const outcome = this.#isGraceExpired
        ? retryState.finalOutcome(result)
        : retryState.record(result, sentMs, this.#options.nowMs());
      if (outcome === undefined) this.#scheduleRetry(batch, retryState, done);
      else if (outcome.kind === 'failed' && isStatementError(outcome.fault) && batch.length > 1) {
        this.#writeSeparately(batch, done);
      } else this.#completeBatch(batch, outcome, done);
    });
  }

  /** Defers synchronous replies. A long series of cached refusals would overflow the stack. */
  #run(request: DataRequest, done: DataDone): void {
    let isSynchronous = true;
    this.#options.run(request, (reply) => {
      if (isSynchronous) setImmediate(done, reply);
      else done(reply);
    });
    isSynchronous = false;
  }

  #scheduleRetry(
    batch: readonly NumberedWrite[],
    retryState: BatchRetryState,
    done: () => void,
  ): void {
    const retry = (): void => {
      clearTimeout(timer);
      this.#retryNow = undefined;
      const outcome = retryState.outcomeIfOverdue(this.#options.nowMs());
      if (outcome === undefined) this.#write(batch, retryState, done);
      else this.#completeBatch(batch, outcome, done);
    };
    const timer = setTimeout(retry, queueRetryMs);
    this.#retryNow = retry;
  }

  /** Retries each write separately, so that one bad statement does not fail the others. */
  #writeSeparately(batch: readonly NumberedWrite[], done: () => void): void {
    const [first, ...rest] = batch;
    if (first === undefined) done();
    else this.#write([first], new BatchRetryState(), () => this.#writeSeparately(rest, done));
  }

  #completeBatch(batch: readonly NumberedWrite[], outcome: BatchOutcome, done: () => void): void {
    this.#runningCount -= batch.length;
    let from = 0;
    for (const entry of batch) {
      const to = from + entry.write.statements.length;
      this.#completeWrite(
        entry,
        outcome.kind === 'failed' ? outcome.fault : faultBetween(outcome.faults, from, to),
      );
      from = to;
    }
    done();
  }

  #completeWrite({ sequence, write }: NumberedWrite, fault: QueueFault | undefined): void {
    this.#bytes -= write.bytes;
    if (sequence > this.#writtenSequence) this.#writtenSequence = sequence;
    if (fault !== undefined) {
      const failure = { sequence, ...fault };
      this.failuresTotal += 1;
      this.#failures = [...this.#failures, failure].slice(-queueFailuresMax);
      this.#options.onFailure(failure, write);
    }
    write.done(fault);
  }
}

/** The first fault among the statements of one write, if there is one. */
const faultBetween = (
  faults: ReadonlyMap<number, string>,
  from: number,
  to: number,
): QueueFault | undefined => {
  const faultsInRange = [...faults].filter(([at]) => at >= from && at < to);
  const message = faultsInRange[0]?.[1];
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
