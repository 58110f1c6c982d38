// Prevents checkpoint starvation. SQLite resets the WAL only when no reader uses it, so overlapping
// reads would let it grow without bound. Slow reads are therefore delayed now and then to leave a
// gap, and above a size limit the oldest is killed. Writes never wait. Fast reads wait only if the
// WAL is very large and their user's other reads are slow.
import { currentDatabaseFiles, fileBytes } from '#db/storage/database-files.ts';
import type { FileSystem } from '#io/file-system.ts';
import { AdaptiveTimer } from '#io/timers.ts';

const mib = 1024 * 1024;

/**
 * WAL growth between gaps; the writer has failed three resets by then. All API servers see the same
 * size, so their gaps coincide.
 */
const gapEveryBytes = 16 * mib;

/** From this multiple of `gapEveryBytes` (128 MiB), all reads of a slow user wait. */
const slowUsersStep = 8;

/** Maximum length of a gap. */
const gapMsMax = 1000;

/** Checkpoint time allowed per `gapEveryBytes` after the last slow read: three writer retries. */
const gapOpenMs = 150;

/** After a gap that did not help, wait this multiple of its length. */
const gapBackoffFactor = 4;

/** Above this size, long reads are killed. */
const walBytesMax = 256 * mib;

/** A read this long outlasts a gap. Shorter ones are never killed. */
export const longReadMs = gapMsMax;

/** Minimum time between kills, so that the writer can checkpoint. */
const killIntervalMs = 500;

/** At full speed the WAL grows by a few MiB between polls. */
const intervals = { busyMs: 50, idleMs: 500 };

/** Growth between two polls that only a single large transaction explains. */
const largeCommitBytes = 64 * mib;

/**
 * Bytes of committed pages in the current WAL, from the header of its index (section 2.1 of
 * sqlite.org/walformat.html). Not for a process that has the database open: closing the file would
 * drop its locks. Throws file system errors.
 */
export const readWalBytes = (dataDirectory: string, files: FileSystem): number => {
  const path = `${currentDatabaseFiles(dataDirectory, files).database}-shm`;
  if (fileBytes(path, files) === 0) return 0;
  const header = new ArrayBuffer(20);
  using file = files.open(path, 'read');
  file.read(Buffer.from(header), 0);
  const [pageBytes = 0] = new Uint16Array(header, 14, 1);
  const [frames = 0] = new Uint32Array(header, 16, 1);
  return frames * (pageBytes === 1 ? 65_536 : pageBytes);
};

/**
 * Subtracts the largest transaction from a polled WAL size. It needs its space whatever readers do,
 * so it is no reason to delay or kill them.
 */
export const withoutLargestCommit = (walBytes: () => number): (() => number) => {
  let [previous, largest] = [0, 0];
  return () => {
    const bytes = walBytes();
    if (bytes < previous) [previous, largest] = [0, 0];
    if (bytes - previous > Math.max(largest, largeCommitBytes)) largest = bytes - previous;
    previous = bytes;
    return bytes - largest;
  };
};

/** Which reads wait: those whose texts were recently long or slow, or all of slow users. */
export type HoldPolicy = 'none' | 'long-texts' | 'slow-texts' | 'slow-users';

/** The readers of an API server. */
export interface WatchedReaders {
  /** Whether any read is slow or expected to be. One that holds a snapshot between jobs is. */
  hasSlowReads(): boolean;
  /** Age of the oldest running read, or 0. */
  oldestMs(): number;
  /** Repeating the same policy releases long reads that have waited enough. */
  hold(policy: HoldPolicy): void;
  killOldest(ranMs: number): unknown;
}

export class WalWatch {
  readonly #bytes: () => number;
  readonly #readers: WatchedReaders;
  readonly #nowMs: () => number;
  #gap: { readonly sinceMs: number; busyMs: number } | undefined;
  /** A long read has to end before a gap can help. */
  #isPinned = false;
  /** WAL size at the start of the last gap, in units of `gapEveryBytes`. */
  #step = 0;
  #nextGapMs = 0;
  #nextKillMs = 0;

  /** @param nowMs a monotonic clock */
  constructor(bytes: () => number, readers: WatchedReaders, nowMs: () => number) {
    this.#bytes = bytes;
    this.#readers = readers;
    this.#nowMs = nowMs;
  }

  /** Polls until the process exits, but rarely while `hasReads` is false. */
  start(hasReads: () => boolean): void {
    new AdaptiveTimer(() => {
      this.poll();
      return hasReads() || this.#gap !== undefined || this.#isPinned;
    }, intervals);
  }

  /** Reads the file size only while slow reads are running or waiting. */
  poll(): void {
    const hasSlowReads = this.#readers.hasSlowReads();
    if (!hasSlowReads && this.#gap === undefined && !this.#isPinned) return;
    const [bytes, now] = [this.#size(), this.#nowMs()];
    const step = Math.floor(bytes / gapEveryBytes);
    if (bytes > walBytesMax && now >= this.#nextKillMs) {
      this.#nextKillMs = now + killIntervalMs;
      this.#readers.killOldest(longReadMs);
    }
    const wasPinned = this.#isPinned;
    this.#isPinned = step > 0 && this.#readers.oldestMs() >= longReadMs;
    if (this.#isPinned) {
      // A gap follows when the long read ends. Until then, delay only reads that would replace it.
      [this.#gap, this.#step, this.#nextGapMs] = [undefined, 0, 0];
      this.#readers.hold(bytes > walBytesMax ? 'slow-users' : 'long-texts');
    } else if (wasPinned && step === 0) this.#readers.hold('none');
    else this.#leaveGaps(step, hasSlowReads, now);
  }

  #leaveGaps(step: number, hasSlowReads: boolean, now: number): void {
    this.#step = Math.min(this.#step, step);
    if (step === 0) this.#nextGapMs = 0;
    if (this.#gap !== undefined) {
      if (hasSlowReads) this.#gap.busyMs = now;
      const { sinceMs, busyMs } = this.#gap;
      const hasExpired = now - sinceMs >= gapMsMax || now - busyMs >= step * gapOpenMs;
      if (step > 0 && !hasExpired) return;
      if (step > 0) this.#nextGapMs = now + (now - sinceMs) * gapBackoffFactor;
      this.#gap = undefined;
      this.#readers.hold('none');
    } else if (step > this.#step && now >= this.#nextGapMs) {
      this.#step = step;
      this.#gap = { sinceMs: now, busyMs: now };
      // Fall back to delaying by user, because texts that never repeat are never known as slow.
      this.#readers.hold(step < slowUsersStep ? 'slow-texts' : 'slow-users');
    }
  }

  /** 0 if the file cannot be read, as during snapshot installation. */
  #size(): number {
    try {
      return this.#bytes();
    } catch {
      return 0;
    }
  }
}
