// Keeps the processes of a node within its memory budget. They first free their garbage. If that is
// too little, the work that holds the most is ended: a process that an API server started for
// requests, or a write that is not in the log yet. Raft, the applying of entries and the node's own
// jobs are never stopped. If they need more, an alarm says so.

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

/** Within the budget, the processes get this long to free garbage, and are asked this often. */
const [freeingMs, freeIntervalMs] = [2000, 250];
/** Work with this share of the budget gets no such time, because it is no garbage, and may grow. */
const urgentShare = 0.25;
/**
 * Work has caused a shortage if it has grown by more than the garbage that a process may keep, and
 * by this share of what all processes have.
 */
const cause = { bytesMin: 64 * mib, shareMin: 1 / 3 };
/** Growth up to this size is the start of a process. */
const startedBytes = 32 * mib;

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

interface Victim {
  /** Undefined for the running write. */
  readonly pid: number | undefined;
  readonly bytes: number;
  readonly grownBytes: number;
}

export interface MemoryWatchOptions {
  readonly budgetBytes: number;
  /** The node process and all of its descendants. */
  readonly measure: () => readonly ProcessMemory[];
  readonly writerPid: () => number;
  /** Whether a process works for requests, so that ending it fails only those. */
  readonly servesRequests: (process: ProcessMemory) => boolean;
  /** Asks all processes to return their unused memory to the system. */
  readonly freeGarbage: () => void;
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
  /** The least that each process has held. */
  #lowestBytes: ReadonlyMap<number, number> = new Map();
  /** Undefined unless memory is short. While there is no work to end, it is the latest poll. */
  #shortSinceMs: number | undefined;
  #freedMs = Number.NEGATIVE_INFINITY;
  /** Whether the write that `checkWrite` stops has caused the shortage. */
  isWriteTheCause = false;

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
    // All that a later process holds is growth, however much it has when it is first seen.
    const isFirstPoll = this.#usedBytes === 0;
    this.#usedBytes = usedBytes;
    this.#lowestBytes = new Map(
      processes.map(({ pid, anonymousBytes: bytes }) => [
        pid,
        Math.min(bytes, this.#lowestBytes.get(pid) ?? (isFirstPoll ? bytes : 0)),
      ]),
    );

    const headroom = budgetBytes * stopShare - usedBytes;
    const writeBytes = this.#writeBytes(processes);
    this.#mustStopWrite = false;
    if (headroom >= 0) this.#shortSinceMs = undefined;
    const hasVictim = headroom < 0 && this.#relieve(processes, writeBytes);
    this.#excessPolls = usedBytes > budgetBytes && !hasVictim ? this.#excessPolls + 1 : 0;
    this.#updateAlarm();

    const busyPollMs = Math.min(Math.max(headroom / growthBytesPerMs, pollMsMin), busyPollMsMax);
    const delayMs = hasVictim || nowMs() <= this.#busyUntilMs ? busyPollMs : idlePollMs;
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

  /** The work that holds the most, unless ending it would free too little. */
  #findVictim(processes: readonly ProcessMemory[], writeBytes: number): Victim | undefined {
    const { budgetBytes, servesRequests, writerPid } = this.#options;
    const candidates = processes
      .filter(servesRequests)
      .sort((left, right) => right.anonymousBytes - left.anonymousBytes);
    const [largest] = candidates;
    if (writeBytes >= Math.max(largeBytes, largest?.anonymousBytes ?? 0)) {
      // `writeBytes` lacks what the write took before its first check, which can come late.
      const writer = processes.find(({ pid }) => pid === writerPid());
      const beyondGarbage = (writer ? this.#grownBytesOf(writer) : 0) - cause.bytesMin;
      return { pid: undefined, bytes: writeBytes, grownBytes: Math.max(writeBytes, beyondGarbage) };
    }
    if (largest === undefined) return undefined;
    const { pid, anonymousBytes: bytes } = largest;
    const endsSmallWork = this.#usedBytes > budgetBytes && candidates.length > smallReadersMin;
    if (bytes < largeBytes && !endsSmallWork) return undefined;
    return { pid, bytes, grownBytes: this.#grownBytesOf(largest) };
  }

  /** Returns whether there is work to end, now or if freeing garbage does not help. */
  #relieve(processes: readonly ProcessMemory[], writeBytes: number): boolean {
    const { budgetBytes, nowMs, freeGarbage } = this.#options;
    const now = nowMs();
    const victim = this.#findVictim(processes, writeBytes);
    const isNew = this.#shortSinceMs === undefined;
    if ((isNew || victim !== undefined) && now - this.#freedMs >= freeIntervalMs) {
      this.#freedMs = now;
      freeGarbage();
    }
    if (victim === undefined) {
      this.#shortSinceMs = now;
      return false;
    }
    this.#shortSinceMs ??= now;
    const isUrgent = this.#usedBytes > budgetBytes || victim.bytes >= budgetBytes * urgentShare;
    if (isUrgent || now - this.#shortSinceMs >= freeingMs) this.#end(victim, processes);
    return true;
  }

  #end({ pid, bytes, grownBytes }: Victim, processes: readonly ProcessMemory[]): void {
    const { budgetBytes, end, log } = this.#options;
    const allGrownBytes = processes.reduce((sum, one) => sum + this.#grownBytesOf(one), 0);
    const isCause = grownBytes >= Math.max(cause.bytesMin, allGrownBytes * cause.shareMin);
    if (pid === undefined) {
      this.#mustStopWrite = true;
      this.isWriteTheCause = isCause;
      return;
    }
    this.#ended = [...this.#ended, pid];
    end({ pid, size: isCause ? 'large' : 'small' });
    log.warn(
      { pid, bytes, usedBytes: this.#usedBytes, budgetBytes },
      'the memory budget is nearly used up; ended the process that holds the most',
    );
  }

  #grownBytesOf({ pid, anonymousBytes }: ProcessMemory): number {
    return Math.max(0, anonymousBytes - Math.max(this.#lowestBytes.get(pid) ?? 0, startedBytes));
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
