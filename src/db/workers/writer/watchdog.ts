// Decides from samples of the writer process whether a request has exceeded its limits.
import { refused, type TimeLimit, type WriteRefusal } from '#protocol/write-request.ts';

const wallFactor = 5;
/** A short CPU limit says nothing about how long the disk may take. */
const wallMsMin = 25_000;

/** A sample of the writer process. */
export interface WriterUsage {
  /** The ticket of the request that the writer began last. */
  readonly ticket: number;
  /** Undefined if the system does not report it. Wall time is then used instead. */
  readonly cpuMs: number | undefined;
  readonly residentBytes: number;
  /** The node is near its budget, and the running request holds the most. `alone` if it is why. */
  readonly exceedsBudget?: 'alone' | 'with-others' | undefined;
}

/** Measures one request or one held transaction, from the first sample that shows it running. */
export class Watchdog {
  readonly #residentBytesMax: number;
  #startCpuMs: number | undefined;

  constructor(residentBytesMax: number) {
    this.#residentBytesMax = residentBytesMax;
  }

  /** The limit that is exceeded after running for `wallMs`, if any. */
  check(usage: WriterUsage, wallMs: number, limit: TimeLimit): WriteRefusal | undefined {
    if (usage.residentBytes > this.#residentBytesMax) {
      return refused(
        'statement_too_expensive',
        `the write exceeded the memory limit of ${this.#residentBytesMax} bytes (db.writeMemoryBytes) and was rolled back; split it or raise the limit`,
      );
    }
    if (usage.exceedsBudget === 'with-others') {
      return refused(
        'queue_full',
        'the write was rolled back, because all work together exceeded the budget of the node (node.memoryBytes); try again, or raise the budget',
      );
    }
    if (usage.exceedsBudget === 'alone') {
      return refused(
        'statement_too_expensive',
        'the write was rolled back, because it held the most memory when the node neared its budget (node.memoryBytes); split it or raise the budget',
      );
    }
    this.#startCpuMs ??= usage.cpuMs;
    const cpuMs = usage.cpuMs === undefined ? wallMs : usage.cpuMs - (this.#startCpuMs ?? 0);
    if (cpuMs > limit.ms) {
      return refused(
        'statement_too_expensive',
        `the write exceeded the time limit of ${limit.ms} ms (${limit.name}) and was rolled back; split it or raise the limit`,
      );
    }
    return checkWallTime(wallMs, limit);
  }
}

/** Exceeding only the wall time is attributed to the machine (a slow disk, a paused VM). */
export const checkWallTime = (wallMs: number, limit: TimeLimit): WriteRefusal | undefined =>
  wallMs > Math.max(wallFactor * limit.ms, wallMsMin)
    ? refused(
        'not_ready',
        `the write was rolled back after ${Math.round(wallMs)} ms because the leader's disk or CPU is too slow; try again`,
      )
    : undefined;
