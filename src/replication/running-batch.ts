// A batch that the writer is executing: which of its requests runs, and whether that one has
// exceeded its limits. Nothing of it is in the log.

import { invariant } from '#base/invariant.ts';
import { checkWallTime, Watchdog, type WriterUsage } from '#db/workers/writer/watchdog.ts';
import type { WriteRefusal } from '#protocol/write-request.ts';
import { type BatchedWrite, extendDeadline, isOverdue } from './fair-queue.ts';

interface BatchStart {
  readonly term: number;
  /** The last entry in the database when the writer begins the batch. */
  readonly baseIndex: number;
  readonly firstTicket: number;
  /**
   * `queued` requests can return to the queue if the batch is lost. The commit of a `held`
   * transaction cannot, because the effects of its steps are lost with it.
   */
  readonly origin: 'queued' | 'held';
}

export class RunningBatch implements BatchStart {
  readonly kind = 'executing';
  readonly term: number;
  readonly baseIndex: number;
  readonly firstTicket: number;
  readonly origin: BatchStart['origin'];
  /** `takeWaitingIfOverdue` may remove the last ones. */
  writes: readonly BatchedWrite[];
  /** The request that was running at the last `observe`, and since when. */
  running: BatchedWrite | undefined;
  sinceMs: number;
  readonly #residentBytesMax: number;
  #watchdog: Watchdog | undefined;

  constructor(
    writes: readonly BatchedWrite[],
    { term, baseIndex, firstTicket, origin }: BatchStart,
    nowMs: number,
    residentBytesMax: number,
  ) {
    this.writes = writes;
    this.term = term;
    this.baseIndex = baseIndex;
    this.firstTicket = firstTicket;
    this.origin = origin;
    this.sinceMs = nowMs;
    this.#residentBytesMax = residentBytesMax;
  }

  /** The request to blame: the one that runs, or else the first. */
  get culprit(): BatchedWrite {
    const write = this.running ?? this.writes[0];
    invariant(write !== undefined, 'a batch must not be empty');
    return write;
  }

  /** Undefined if the writer has not begun the batch: it may be at a COMMIT or a checkpoint. */
  findRunning({ ticket }: WriterUsage): BatchedWrite | undefined {
    return this.writes[this.origin === 'held' ? 0 : ticket - this.firstTicket];
  }

  /** Takes a sample of the writer. Returns the limit that `culprit` has exceeded, if any. */
  observe(usage: WriterUsage, nowMs: number): WriteRefusal | undefined {
    const running = this.findRunning(usage);
    if (running !== this.running) {
      // Limits apply to each request, so one must not inherit the time of those before it.
      this.running = running;
      this.sinceMs = nowMs;
      this.#watchdog = undefined;
    }
    const { limit } = this.culprit.request;
    const wallMs = nowMs - this.sinceMs;
    // Until the writer reaches the batch, its CPU time and memory belong to earlier work.
    if (running === undefined) return checkWallTime(wallMs, limit);
    // After a slow request the rest of the batch returns to the queue, and must not expire there
    // because of this wait.
    for (const other of this.writes) extendDeadline(other, wallMs);
    this.#watchdog ??= new Watchdog(this.#residentBytesMax);
    return this.#watchdog.check(usage, wallMs, limit);
  }

  /**
   * The writer ends a batch after a slow request, so those behind it are only waiting. If one of
   * them is overdue, they leave the batch for the queue, where that one gets its refusal in time.
   */
  takeWaitingIfOverdue(nowMs: number): readonly BatchedWrite[] {
    if (this.running === undefined) return [];
    const begunCount = this.writes.indexOf(this.running) + 1;
    const waiting = this.writes.slice(begunCount);
    if (!waiting.some((write) => isOverdue(write, nowMs))) return [];
    this.writes = this.writes.slice(0, begunCount);
    return waiting;
  }
}
