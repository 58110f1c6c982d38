// Prevents checkpoint starvation. SQLite resets the WAL only when no reader uses it, so overlapping
// reads would let it grow without bound. From 128 MiB on, slow reads are therefore held for at
// most a second after each 32 MiB, to leave a gap. From 256 MiB on, the reads that would outlast
// the gap are ended. Writes never wait.

import type { FileSystem } from '#base/io/file-system.ts';
import { AdaptiveTimer } from '#base/io/timers.ts';
import { currentDatabaseFiles, fileBytes } from '#db/storage/database-files.ts';

const mib = 1024 * 1024;

/** All API servers see the same size, so their gaps coincide. */
const gapEveryBytes = 32 * mib;
/** Gaps should be rare, because they also delay the fast reads of a user with slow ones. */
const firstGapBytes = 128 * mib;
const gapMsMax = 1000;
const walBytesMax = 256 * mib;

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

/** The readers of an API server; see `ReaderPool`. */
export interface WatchedReaders {
  oldestSlowMs(): number | undefined;
  hold(isHolding: boolean): void;
  endOlderThan(ageMs: number): void;
}

export class WalWatch {
  readonly #bytes: () => number;
  readonly #readers: WatchedReaders;
  readonly #nowMs: () => number;
  /** Defined during a gap. */
  #gapSinceMs: number | undefined;
  /** WAL size at the start of the last gap, in units of `gapEveryBytes`. */
  #step = 0;

  /** @param nowMs a monotonic clock */
  constructor(bytes: () => number, readers: WatchedReaders, nowMs: () => number) {
    this.#bytes = bytes;
    this.#readers = readers;
    this.#nowMs = nowMs;
  }

  /** Polls until the process exits. */
  start(): void {
    new AdaptiveTimer(() => this.poll(), intervals);
  }

  /** Returns whether slow reads are running or held. Only then does it read the size. */
  poll(): boolean {
    const oldestMs = this.#readers.oldestSlowMs();
    if (oldestMs === undefined && this.#gapSinceMs === undefined) return false;
    const [bytes, now] = [this.#size(), this.#nowMs()];
    const step = bytes < firstGapBytes ? 0 : Math.floor(bytes / gapEveryBytes);
    const isTooLarge = bytes >= walBytesMax;
    this.#step = Math.min(this.#step, step);
    if (this.#gapSinceMs === undefined) {
      // A gap is of no use beside a long read that may continue.
      if (step === this.#step || (!isTooLarge && (oldestMs ?? 0) >= gapMsMax)) return true;
      [this.#step, this.#gapSinceMs] = [step, now];
      this.#readers.hold(true);
    } else if (step === 0 || now - this.#gapSinceMs >= gapMsMax) {
      this.#gapSinceMs = undefined;
      this.#readers.hold(false);
    }
    // The other half of the gap is for the checkpoint.
    if (isTooLarge) this.#readers.endOlderThan(gapMsMax / 2);
    return true;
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
