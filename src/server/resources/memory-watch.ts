// Keeps the processes of a node within its memory budget, by ending the work that holds the most: a
// process that an API server started for requests, or a write that is not in the log yet. Raft, the
// applying of entries and the node's own jobs are never stopped. If they need more, an alarm says
// so.

import type { ProcessMemory } from '#base/io/proc.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { inMib, nodeMemoryBytesMin } from '#config/node-memory.ts';

const mib = 1024 * 1024;

/** Work is ended from this share of the budget on. The rest is for growth between two polls. */
const stopShare = 0.9;
/** Ending less work than this frees little, and is done only beyond the budget. */
const largeBytes = 48 * mib;
/** Even then, this many small readers remain, or no statement could run. */
const smallReadersMin = 2;

/** About the rate at which two cores fill new memory. Polls are too close for it to overshoot. */
const growthBytesPerMs = 2 * mib;
const pollMsMin = 5;
const busyPollMsMax = 250;
const idlePollMs = 1000;
/** Polls are frequent for this long after a sign of work, such as growth by `growthBytes`. */
const busyMs = 1000;
const growthBytes = 8 * mib;
/** The sequencer checks a running write more often than this. */
const writeCheckMs = 100;
/** An excess raises the alarm if this many polls in a row could do nothing about it. */
const excessPollsMax = 3;

interface EndedProcess {
  readonly pid: number;
  /** A small process has not caused the shortage. */
  readonly size: 'large' | 'small';
}

export interface MemoryWatchOptions {
  readonly budgetBytes: number;
  /** The node process and all of its descendants. */
  readonly measure: () => readonly ProcessMemory[];
  readonly writerPid: () => number;
  /** Whether a process works for requests, so that ending it fails only those. */
  readonly servesRequests: (process: ProcessMemory) => boolean;
  readonly end: (process: EndedProcess) => void;
  /** Whether work runs that does not call `hurry`. */
  readonly isBusy: () => boolean;
  readonly nowMs: () => number;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly log: Pick<Logger, 'warn'>;
}

export class MemoryWatch {
  readonly #options: MemoryWatchOptions;
  #timer: NodeJS.Timeout | undefined;
  #isStopped = false;
  #busyUntilMs = 0;
  #usedBytes = 0;
  #excessPolls = 0;
  /** Killed, but not gone yet. */
  #ended: readonly number[] = [];
  #writeCheckedMs = Number.NEGATIVE_INFINITY;
  /** The writer's memory when no long write was running. */
  #writerBaseBytes = 0;
  #mustStopWrite = false;

  constructor(options: MemoryWatchOptions) {
    this.#options = options;
    this.poll();
  }

  /** Work is running that may grow. Call it at least once a second meanwhile. */
  hurry(): void {
    const now = this.#options.nowMs();
    const wasIdle = now > this.#busyUntilMs;
    this.#busyUntilMs = now + busyMs;
    if (wasIdle && !this.#isStopped) this.poll();
  }

  /** Whether to roll back the running write. Call it only for a write that is not in the log. */
  checkWrite(): boolean {
    this.#writeCheckedMs = this.#options.nowMs();
    this.hurry();
    const mustStop = this.#mustStopWrite;
    this.#mustStopWrite = false;
    return mustStop;
  }

  poll(): void {
    const { budgetBytes, measure, nowMs, isBusy } = this.#options;
    const all = measure();
    this.#ended = this.#ended.filter((pid) => all.some((process) => process.pid === pid));
    const processes = all.filter(({ pid }) => !this.#ended.includes(pid));
    const usedBytes = totalBytesOf(processes);
    const hasGrown = this.#usedBytes > 0 && usedBytes - this.#usedBytes > growthBytes;
    if (hasGrown || isBusy()) this.#busyUntilMs = nowMs() + busyMs;
    this.#usedBytes = usedBytes;

    const headroom = budgetBytes * stopShare - usedBytes;
    const writeBytes = this.#writeBytes(processes);
    this.#mustStopWrite = false;
    const hasEnded = headroom < 0 && this.#endLargest(processes, writeBytes);
    this.#excessPolls = usedBytes > budgetBytes && !hasEnded ? this.#excessPolls + 1 : 0;
    this.#updateAlarm();

    const busyPollMs = Math.min(Math.max(headroom / growthBytesPerMs, pollMsMin), busyPollMsMax);
    const delayMs = hasEnded || nowMs() <= this.#busyUntilMs ? busyPollMs : idlePollMs;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.poll(), delayMs).unref();
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  /** What the running write holds; 0 if there is none that may be stopped. */
  #writeBytes(processes: readonly ProcessMemory[]): number {
    const { writerPid, nowMs } = this.#options;
    const bytes = processes.find(({ pid }) => pid === writerPid())?.anonymousBytes ?? 0;
    if (nowMs() - this.#writeCheckedMs > writeCheckMs) this.#writerBaseBytes = bytes;
    return bytes - this.#writerBaseBytes;
  }

  /** Returns whether there was work to end. */
  #endLargest(processes: readonly ProcessMemory[], writeBytes: number): boolean {
    const { budgetBytes, servesRequests, end, log } = this.#options;
    const candidates = processes
      .filter(servesRequests)
      .sort((left, right) => right.anonymousBytes - left.anonymousBytes);
    const [largest] = candidates;
    if (writeBytes >= Math.max(largeBytes, largest?.anonymousBytes ?? 0)) {
      this.#mustStopWrite = true;
      return true;
    }
    const endsSmallWork = this.#usedBytes > budgetBytes && candidates.length > smallReadersMin;
    if (largest === undefined) return false;
    const size = largest.anonymousBytes < largeBytes ? 'small' : 'large';
    if (size === 'small' && !endsSmallWork) return false;
    this.#ended = [...this.#ended, largest.pid];
    end({ pid: largest.pid, size });
    log.warn(
      { pid: largest.pid, bytes: largest.anonymousBytes, usedBytes: this.#usedBytes, budgetBytes },
      'the memory budget is nearly used up; ended the process that holds the most',
    );
    return true;
  }

  #updateAlarm(): void {
    const { budgetBytes, alarms } = this.#options;
    const budget = inMib(budgetBytes);
    if (budgetBytes < nodeMemoryBytesMin) {
      alarms.raise(
        'memory_low',
        `the container leaves this node ${budget} of memory, and it may be killed; give it at least ${inMib(nodeMemoryBytesMin)}`,
      );
    } else if (this.#excessPolls >= excessPollsMax) {
      alarms.raise(
        'memory_low',
        `this node exceeds its memory budget of ${budget} with work that cannot be stopped, such as applying committed writes; raise node.memoryBytes or the container's limit`,
      );
    } else if (this.#usedBytes <= budgetBytes) alarms.clear('memory_low');
  }
}

/** Close to the summed PSS, which is slow to read. The mapped files are mostly the same in all. */
const totalBytesOf = (processes: readonly ProcessMemory[]): number =>
  processes.reduce((sum, { anonymousBytes }) => sum + anonymousBytes, 0) +
  Math.max(0, ...processes.map(({ fileBytes }) => fileBytes));
