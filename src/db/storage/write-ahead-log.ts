// When the write-ahead log is written back. The size of its file says how much there is to write
// only if the file shrinks again: SQLite begins again at its start after a checkpoint, but keeps
// its length. Without that every batch behind the first one would end in a checkpoint of its own,
// with three syncs.

import { type Engine, noBindings, type SqlError } from '#db/sqlite/connection.ts';
import { machineFault } from '#db/sqlite/machine-errors.ts';
import type { FileSystem, OpenFile } from '#io/file-system.ts';
import { fileBytes, syncFile } from './database-files.ts';

const mib = 1024 * 1024;

/**
 * A log larger than this is written back between batches, and writes wait for that: the pause grows
 * with it (docs/PERFORMANCE.md).
 */
const checkpointBytes = mib;

/**
 * To this the file is cut when it begins again (setting journal_size_limit): nearly all of it
 * stays, because a sync of what was written over is cheaper than one of what was added.
 */
export const keptBytes = checkpointBytes - mib / 16;

/**
 * The log begins again only when nobody reads from it: for quick reads the writer waits so long.
 */
const readersWaitMs = 5;

/** It waits again when the log has grown by this; what can be done without is tried that often. */
const retryBytes = 4 * mib;
export const checkpointRetryMs = 50;

/** More than this to write back is done aside first, where that can be: 8 ms a MiB. */
const ownBytesMax = 2 * mib;

/** Rounds aside that have gained ground, behind which writes wait: they may be quicker than it. */
const roundsAsideMax = 3;

/** Writes the log back beside the writer, a round at a time (write-back-round.ts). */
export interface BackgroundCheckpointer {
  /** None is running. */
  begin(): void;
  isRunning(): boolean;
  /** Of a round that is over, once. */
  failure(): SqlError | undefined;
  /** Waits for the round that is running: before the writer's connection is closed. */
  settle(): void;
  /** Behind that. */
  close(): void;
}

/** How long to wait for a lock: only a connection that closes, or recovers the log, holds one. */
export const busyTimeoutMs = 5000;

/**
 * Writes what an earlier writer has left once more, with what it holds, and syncs it; nobody else
 * writes meanwhile. A sync of that writer may have failed: the kernel then takes for written what
 * is in memory only, and a later sync alone would succeed without a write.
 */
export const secureLeftLog = (path: string, files: FileSystem): void => {
  const size = files.status(path)?.bytes ?? 0;
  if (size === 0) return;
  const file = files.open(path, 'write');
  try {
    const bytes = withoutUncommittedTail(file, size);
    if (bytes < size) file.truncate(bytes);
    const chunk = Buffer.allocUnsafe(Math.min(bytes, mib));
    for (let at = 0; at < bytes; at += chunk.length) {
      file.write([chunk.subarray(0, file.read(chunk, at))], at);
    }
    file.syncData();
  } finally {
    file.close();
  }
};

/**
 * The size of a WAL without the frames after its last commit frame, if those are many: a writer
 * that was killed in an endless write leaves gigabytes. See section 4.1 of SQLite's file format.
 */
const withoutUncommittedTail = (file: OpenFile, size: number): number => {
  const [headerBytes, frameHeaderBytes] = [32, 24];
  const field = Buffer.alloc(4);
  const numberAt = (at: number): number => (file.read(field, at) === 4 ? field.readUInt32BE() : 0);
  const pageBytes = numberAt(8);
  if (pageBytes < 512 || pageBytes > 65_536 || (pageBytes & (pageBytes - 1)) !== 0) return size;
  const frameBytes = frameHeaderBytes + pageBytes;
  let end = size - ((size - headerBytes) % frameBytes);
  while (end > headerBytes && numberAt(end - frameBytes + 4) === 0) end -= frameBytes;
  return size - end > retryBytes ? end : size;
};

interface Checkpoint {
  readonly isHeldUp: boolean;
  /** Of the log, and those of them that are in the database file afterwards. */
  readonly pages: number;
  readonly written: number;
}

/** Decides by the size of the file, between batches. */
export class WriteAheadLog {
  readonly #engine: Engine;
  readonly #path: string;
  readonly #files: FileSystem;
  /** The size below which nothing is done. */
  #nextBytes = checkpointBytes;
  /** When a checkpoint that readers held up is tried again. */
  #againMs = 0;
  readonly #nowMs: () => number;
  readonly #aside: BackgroundCheckpointer | undefined;
  /** Pages that were written back when the last round aside began; undefined: it was looked at. */
  #writtenBefore: number | undefined;
  #roundsAside = 0;
  /** Open since before the first round: one opened later is not told of a failed sync there. */
  #file: OpenFile | undefined;

  /** @param nowMs a monotonic clock */
  constructor(
    engine: Engine,
    path: string,
    files: FileSystem,
    nowMs: () => number,
    aside?: BackgroundCheckpointer,
  ) {
    this.#aside = aside;
    this.#nowMs = nowMs;
    this.#engine = engine;
    this.#path = path;
    this.#files = files;
  }

  /** Makes all that was committed durable. */
  sync(): void {
    this.#requireNoFailure();
    if (this.#file === undefined) syncFile(this.#path, this.#files);
    else this.#file.syncData();
  }

  /** Writes the log back as far as readers let it; whether there was anything to write. */
  checkpointNow(): boolean {
    this.settle();
    this.#requireNoFailure();
    const before = this.#checkpoint('NOOP');
    return this.#checkpoint('PASSIVE').written > before.written;
  }

  /**
   * Writes the log back if there is much of it, behind `before`; whether it tried. When all of it
   * is, `beginAgain` has to commit something: only that begins the next log and cuts the file.
   */
  maintain(before: () => void, beginAgain: () => void): boolean {
    if (this.#aside?.isRunning() === true) return false;
    this.#requireNoFailure();
    const bytes = fileBytes(this.#path, this.#files);
    if (bytes < checkpointBytes) {
      [this.#nextBytes, this.#writtenBefore, this.#roundsAside] = [checkpointBytes, undefined, 0];
      return false;
    }
    const hasGrown = bytes >= this.#nextBytes;
    if (!hasGrown && this.#nowMs() < this.#againMs) return false;
    before();
    // What a round aside has left is worth the wait as well.
    const waits = hasGrown || this.#writtenBefore !== undefined;
    if (bytes > ownBytesMax && this.#goesAside(bytes)) return false;
    this.#roundsAside = 0;
    if (hasGrown) this.#nextBytes = bytes + retryBytes;
    if (this.#restart(waits ? readersWaitMs : 0)) {
      beginAgain();
      this.#nextBytes = checkpointBytes;
    }
    this.#againMs = this.#nowMs() + checkpointRetryMs;
    return true;
  }

  /** Before the engine is closed, which writes back what is left. */
  settle(): void {
    this.#aside?.settle();
  }

  /** Behind the engine. */
  close(): void {
    this.#aside?.close();
    this.#file?.close();
  }

  /** Nothing is built on a sync that has failed, whoever asked for it. */
  #requireNoFailure(): void {
    const failure = this.#writtenBefore === undefined ? undefined : this.#aside?.failure();
    if (failure === undefined) return;
    throw machineFault('the write-ahead log cannot be written back', failure);
  }

  /** Begins a round aside if there is much to do; whether it did. */
  #goesAside(bytes: number): boolean {
    if (this.#aside === undefined) return false;
    const { pages, written } = this.#checkpoint('NOOP');
    const hasGained = written > (this.#writtenBefore ?? written);
    this.#writtenBefore = undefined;
    if (hasGained) this.#roundsAside += 1;
    const isLittle = (pages - written) * bytes <= pages * ownBytesMax;
    if (isLittle || this.#roundsAside >= roundsAsideMax) return false;
    this.#writtenBefore = written;
    this.#nextBytes = bytes + retryBytes;
    this.#againMs = this.#nowMs() + checkpointRetryMs;
    this.#file ??= this.#files.open(this.#path, 'write');
    this.#aside.begin();
    return true;
  }

  /** Writes back as far as readers let it; whether the next write begins the log again. */
  #restart(waitMs: number): boolean {
    this.#engine.execute(`PRAGMA busy_timeout = ${waitMs}`);
    try {
      return !this.#checkpoint('RESTART').isHeldUp;
    } finally {
      this.#engine.execute(`PRAGMA busy_timeout = ${busyTimeoutMs}`);
    }
  }

  #checkpoint(mode: 'NOOP' | 'PASSIVE' | 'RESTART'): Checkpoint {
    const statement = this.#engine.prepare(`PRAGMA wal_checkpoint(${mode})`);
    const [[busy, pages, written] = []] = statement.all(noBindings, false);
    return { isHeldUp: busy !== 0, pages: Number(pages ?? 0), written: Number(written ?? 0) };
  }
}
