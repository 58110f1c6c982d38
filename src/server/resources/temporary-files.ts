// Measures the temporary files of reads, so that the reader pools can charge them to their users
// and end reads before they take the space that writes need. The files have no names, and only the
// node process may look at the descriptors of others.

import type { FileSystemSpace } from '#base/io/file-system.ts';
import { AdaptiveTimer } from '#base/io/timers.ts';
import type { TemporaryFiles } from '#db/workers/reader/temporary-charges.ts';
import { levelOf } from '#server/disk/disk-space.ts';

const intervals = { busyMs: 20, idleMs: 60_000 };
/** Polling continues for this long after `hurry`. */
const busyMs = 1000;

/** Listing descriptors is slow, so it waits until free space has fallen by this much. */
const stepBytesMax = 16 * 1024 * 1024;
const stepShare = 0.005;

export interface TemporaryFileWatchOptions {
  /** Of the data directory. May throw. */
  readonly space: () => FileSystemSpace;
  readonly measure: () => TemporaryFiles['readers'];
  readonly charge: (files: TemporaryFiles) => void;
  readonly nowMs: () => number;
}

export class TemporaryFileWatch {
  readonly #options: TemporaryFileWatchOptions;
  readonly #timer = new AdaptiveTimer(() => {
    const isBusy = this.#options.nowMs() <= this.#busyUntilMs;
    if (isBusy) this.poll();
    return isBusy;
  }, intervals);
  #busyUntilMs = 0;
  /** The most free space since the last measurement. */
  #freeBytes = Number.POSITIVE_INFINITY;

  constructor(options: TemporaryFileWatchOptions) {
    this.#options = options;
  }

  /** Slow reads are running. Call it at least once a second meanwhile. */
  hurry(): void {
    this.#busyUntilMs = this.#options.nowMs() + busyMs;
    this.#timer.hurry();
  }

  poll(): void {
    const space = this.#trySpace();
    if (space === undefined) return;
    const { freeBytes, totalBytes } = space;
    this.#freeBytes = Math.max(this.#freeBytes, freeBytes);
    if (this.#freeBytes - freeBytes < Math.min(stepBytesMax, totalBytes * stepShare)) return;
    this.#freeBytes = freeBytes;
    const readers = this.#options.measure().filter(({ bytes }) => bytes > 0);
    // Twice the space at which writes are refused.
    const isDiskShort = levelOf({ freeBytes: freeBytes / 2, totalBytes }, 'ok') !== 'ok';
    if (readers.length > 0) this.#options.charge({ readers, isDiskShort });
  }

  stop(): void {
    this.#busyUntilMs = 0;
    this.#timer.stop();
  }

  /** The disk monitor reports a failure. */
  #trySpace(): FileSystemSpace | undefined {
    try {
      return this.#options.space();
    } catch {
      return undefined;
    }
  }
}
