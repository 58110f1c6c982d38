// Keeps SQLite's write-ahead log bounded while reads go on. It begins again only when no reader
// looks into it; reads that overlap without end would let it grow as large as all that is written.
// So slow reads leave a gap now and then, and beyond a bound the oldest of them is ended. Writes
// never wait for this; quick reads only when the log is very large and their user's others slow.
import { currentDatabaseFiles, fileBytes } from '#db/storage/database-files.ts';
import type { FileSystem } from '#io/file-system.ts';

const mib = 1024 * 1024;

/**
 * A gap is left each time that the log has grown by so much: the writer has tried in vain three
 * times by then. All API servers of a node see the same size, and so leave theirs together.
 */
const gapEveryBytes = 16 * mib;

/** From so many times that, 128 MiB, all reads of a slow user wait. */
const usersFromStep = 8;

/** A read waits no longer than this for those before it. */
const gapMsMax = 1000;

/**
 * When the last slow read is over the writer has so long for each `gapEveryBytes` that it has to
 * write back; it tries every 50 ms.
 */
const gapOpenMs = 150;

/** Behind a gap that did not help none is left for so many times as long as it was. */
const restPerGap = 4;

/** So much means that single reads hold it up for long. */
const walBytesMax = 256 * mib;

/** A read that takes so long outlasts a gap; only such a one is ended. */
export const longReadMs = gapMsMax;

/** Behind a read that was ended the writer has so long before the next one is. */
const endEveryMs = 500;

/** At full speed the log grows by a few MiB between two looks. */
const lookEveryMs = 50;

/** Bytes of the current database's write-ahead log. Throws what the file system does. */
export const walBytesIn = (dataDirectory: string, files: FileSystem): number =>
  fileBytes(currentDatabaseFiles(dataDirectory, files).writeAheadLog, files);

/** Which reads wait: those whose texts were long or slow of late, or all of slow users. */
export type Holding = 'none' | 'long-texts' | 'slow-texts' | 'slow-users';

/** The readers of an API server. */
export interface WatchedReaders {
  /** Whether a read runs that is slow, or will be. */
  hasSlow(): boolean;
  /** For how long the read runs that began first; 0 without one. */
  oldestMs(): number;
  /** Said again, it lets go of long reads that have waited enough. */
  hold(holding: Holding): void;
  endOldest(ranMs: number): unknown;
}

/** See the head of this file. */
export class WalWatch {
  readonly #bytes: () => number;
  readonly #readers: WatchedReaders;
  readonly #nowMs: () => number;
  #gap: { readonly sinceMs: number; busyMs: number } | undefined;
  /** A long read has to end before a gap can help. */
  #isPinned = false;
  /** Of `gapEveryBytes`, when the last gap began. */
  #step = 0;
  #restsUntilMs = 0;
  #endsFromMs = 0;

  /** @param nowMs a monotonic clock */
  constructor(bytes: () => number, readers: WatchedReaders, nowMs: () => number) {
    this.#bytes = bytes;
    this.#readers = readers;
    this.#nowMs = nowMs;
  }

  /** Looks from now on, as long as the process lives. */
  start(): void {
    setInterval(() => this.look(), lookEveryMs).unref();
  }

  /** Looks now; at the file only while slow reads run or wait. */
  look(): void {
    const hasSlow = this.#readers.hasSlow();
    if (!hasSlow && this.#gap === undefined && !this.#isPinned) return;
    const [bytes, now] = [this.#size(), this.#nowMs()];
    const step = Math.floor(bytes / gapEveryBytes);
    if (bytes > walBytesMax && now >= this.#endsFromMs) {
      this.#endsFromMs = now + endEveryMs;
      this.#readers.endOldest(longReadMs);
    }
    const wasPinned = this.#isPinned;
    this.#isPinned = step > 0 && this.#readers.oldestMs() >= longReadMs;
    if (this.#isPinned) {
      // A gap follows as soon as it is over; until then only what would take its place waits.
      [this.#gap, this.#step, this.#restsUntilMs] = [undefined, 0, 0];
      this.#readers.hold(bytes > walBytesMax ? 'slow-users' : 'long-texts');
    } else if (wasPinned && step === 0) this.#readers.hold('none');
    else this.#leaveGaps(step, hasSlow, now);
  }

  #leaveGaps(step: number, hasSlow: boolean, now: number): void {
    this.#step = Math.min(this.#step, step);
    if (step === 0) this.#restsUntilMs = 0;
    if (this.#gap !== undefined) {
      if (hasSlow) this.#gap.busyMs = now;
      const { sinceMs, busyMs } = this.#gap;
      const isOver = now - sinceMs >= gapMsMax || now - busyMs >= step * gapOpenMs;
      if (step > 0 && !isOver) return;
      if (step > 0) this.#restsUntilMs = now + (now - sinceMs) * restPerGap;
      this.#gap = undefined;
      this.#readers.hold('none');
    } else if (step > this.#step && now >= this.#restsUntilMs) {
      this.#step = step;
      this.#gap = { sinceMs: now, busyMs: now };
      // Texts that are never the same twice must not let it grow for ever.
      this.#readers.hold(step < usersFromStep ? 'slow-texts' : 'slow-users');
    }
  }

  /** A file that cannot be looked at (a snapshot takes its place) holds up nobody. */
  #size(): number {
    try {
      return this.#bytes();
    } catch {
      return 0;
    }
  }
}
