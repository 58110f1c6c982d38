// The queue behind `?queue`. Writes are accepted immediately and executed in order, one batch at a
// time. A failure is recorded by sequence number and does not stop the queue. As in rqlite, the
// queue is in memory only and is lost if the process dies.

import type { QueueSettings } from '#config/queue-config.ts';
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
  Attempts,
  type BatchOutcome,
  batchOutcomeFrom,
  isStatementError,
} from './batch-outcome.ts';
import {
  batchLength,
  type NumberedWrite,
  probeOf,
  type QueuedWrite,
  type QueueFault,
  requestFrom,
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
export type Queued =
  | { readonly kind: 'queued'; readonly sequence: bigint }
  | { readonly kind: 'full' }
  | { readonly kind: 'closed' };

interface Waiter {
  readonly write: QueuedWrite;
  readonly onQueued: (queued: Queued) => void;
  readonly untilMs: number;
}

export class WriteQueue {
  readonly settings: QueueSettings;
  readonly #options: WriteQueueOptions;
  #waiting: NumberedWrite[] = [];
  /** Writes that wait for space in the queue, in order. */
  #waiters: Waiter[] = [];
  #running = 0;
  #bytes = 0;
  #next: bigint;
  #written = 0n;
  #failures: QueueFailure[] = [];
  #flushTimer: NodeJS.Timeout | undefined;
  #fullTimer: NodeJS.Timeout | undefined;
  #closing = false;
  /** The grace period of `close` is over, so transient errors are no longer retried. */
  #late = false;
  failuresTotal = 0;
  /** Runs the pending retry immediately. */
  #lastTry: (() => void) | undefined;
  #onEmpty: () => void = () => undefined;

  constructor(options: WriteQueueOptions) {
    this.settings = options;
    this.#options = options;
    this.#next = options.firstSequence;
  }

  /** The highest completed sequence number; initially 0. */
  get writtenSequence(): bigint {
    return this.#written;
  }

  /** Requests that are queued or being written. */
  get size(): number {
    return this.#waiting.length + this.#running;
  }

  /** The latest failures, oldest first. */
  get failures(): readonly QueueFailure[] {
    return this.#failures;
  }

  /** Queues a write. `onQueued` is called once, immediately unless the queue is full. */
  push(write: QueuedWrite, onQueued: (queued: Queued) => void): void {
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
      const grace = setTimeout(() => {
        this.#late = true;
        for (const lost of this.#waiting.splice(0)) this.#end(lost, stopped);
        this.#lastTry?.();
        setTimeout(resolve, this.size === 0 ? 0 : queueLastTryMs);
      }, graceMs);
      this.#onEmpty = () => {
        clearTimeout(grace);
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
    const sequence = this.#next;
    this.#next += 1n;
    this.#bytes += write.bytes;
    this.#waiting.push({ sequence, write });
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
    if (this.#running > 0 || this.#waiting.length === 0) return;
    if (this.#closing || this.#waiting.length >= this.settings.batch) this.#flush();
    else this.#flushTimer ??= setTimeout(() => this.#flush(), this.settings.timeoutMs);
  }

  #flush(): void {
    clearTimeout(this.#flushTimer);
    this.#flushTimer = undefined;
    const length = batchLength(this.#waiting, {
      writes: this.settings.batch,
      bytes: queueBatchBytesMax,
    });
    const batch = this.#waiting.splice(0, length);
    if (batch.length === 0) return;
    this.#running = batch.length;
    this.#write(batch, new Attempts(), () => {
      this.#admitWaiters();
      if (this.size === 0) this.#onEmpty();
      // Writes that arrived during the batch have waited long enough.
      else this.#flush();
    });
  }

  /** Writes a batch, and calls `done` when all its writes have ended. */
  #write(batch: readonly NumberedWrite[], attempts: Attempts, done: () => void): void {
    const transaction = this.settings.transaction || batch[0]?.write.whole === true;
    const request = requestFrom(batch, transaction);
    const sentMs = this.#options.nowMs();
    let open = true;
    this.#run(attempts.probes ? probeOf(request) : request, (reply) => {
      // An exception while handling the first reply causes a second one.
      if (!open) return;
      open = false;
      const result = batchOutcomeFrom(reply, transaction);
      const end = this.#late
        ? attempts.last(result)
        : attempts.record(result, sentMs, this.#options.nowMs());
      if (end === undefined) this.#scheduleRetry(batch, attempts, done);
      else if (end.kind === 'failed' && isStatementError(end.fault) && batch.length > 1) {
        this.#oneByOne(batch, done);
      } else this.#endAll(batch, end, done);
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

  #scheduleRetry(batch: readonly NumberedWrite[], attempts: Attempts, done: () => void): void {
    const again = (): void => {
      clearTimeout(timer);
      this.#lastTry = undefined;
      const end = attempts.overdue(this.#options.nowMs());
      if (end === undefined) this.#write(batch, attempts, done);
      else this.#endAll(batch, end, done);
    };
    const timer = setTimeout(again, queueRetryMs);
    this.#lastTry = again;
  }

  /** Retries each write separately, so that one bad statement does not fail the others. */
  #oneByOne(batch: readonly NumberedWrite[], done: () => void): void {
    const [first, ...rest] = batch;
    if (first === undefined) done();
    else this.#write([first], new Attempts(), () => this.#oneByOne(rest, done));
  }

  #endAll(batch: readonly NumberedWrite[], end: BatchOutcome, done: () => void): void {
    this.#running -= batch.length;
    let from = 0;
    for (const numbered of batch) {
      const to = from + numbered.write.statements.length;
      this.#end(numbered, end.kind === 'failed' ? end.fault : faultBetween(end.faults, from, to));
      from = to;
    }
    done();
  }

  #end({ sequence, write }: NumberedWrite, fault: QueueFault | undefined): void {
    this.#bytes -= write.bytes;
    if (sequence > this.#written) this.#written = sequence;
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
  const own = [...faults].filter(([at]) => at >= from && at < to);
  const message = own[0]?.[1];
  if (message === undefined) return undefined;
  // A failed text may have left rows, through its earlier statements or through OR FAIL.
  return {
    code: 'statement_failed',
    message,
    applied: own.length === to - from ? 'unknown' : 'yes',
  };
};

const stopped: QueueFault = {
  code: 'shutting_down',
  message: 'This node stopped before the write could be done',
  applied: 'no',
};
