// Decides when to checkpoint the WAL, by the size of its file. SQLite reuses the file without
// shrinking it, so it is truncated on restart. Otherwise every later batch would trigger a
// checkpoint, with three syncs.

import type { FileSystem, OpenFile } from '#base/io/file-system.ts';
import { type Engine, noBindings, type SqlError } from '#db/sqlite/connection.ts';
import { machineFault } from '#db/sqlite/machine-errors.ts';
import { fileBytes, syncFile } from './database-files.ts';

const mib = 1024 * 1024;

/** A larger WAL is checkpointed between batches. Writes pause in proportion to its size. */
const checkpointBytes = mib;

/**
 * The size to which a restarted WAL is truncated (journal_size_limit). Most of it stays, because
 * overwrites sync faster than appends.
 */
export const journalSizeLimitBytes = checkpointBytes - mib / 16;

/** How long the writer waits for readers, which prevent a restart of the WAL. */
const readersWaitMs = 5;

/** The writer waits again after this much growth. Meanwhile it retries without waiting. */
const retryBytes = 4 * mib;
export const checkpointRetryMs = 50;

/** Emptying the WAL waits longer for readers, and so is tried less often. */
const [truncateWaitMs, truncateRetryMs] = [50, 1000];

/** A larger backlog goes to the background first, because it takes about 8 ms per MiB. */
const foregroundBytesMax = 2 * mib;

/** Writes may outpace the background. After this many rounds with progress, they wait. */
const backgroundRoundsMax = 3;

/** Checkpoints concurrently with the writer, one round at a time (checkpoint.ts). */
export interface BackgroundCheckpointer {
  /** Starts a round. None may be running. */
  begin(): void;
  isRunning(): boolean;
  /** The error of the first round that failed. */
  failure(): SqlError | undefined;
  /** Waits for the running round. Call this before closing the writer's connection. */
  settle(): void;
  /** Call this after closing the writer's connection. */
  close(): void;
}

/** How long to wait for a lock: only a connection that closes, or recovers the log, holds one. */
export const busyTimeoutMs = 5000;

/**
 * Rewrites and syncs the WAL that a previous writer left; no other writer may be running. After a
 * failed sync the kernel marks unwritten pages as clean, so a sync alone would write nothing.
 */
export const resyncWal = (path: string, files: FileSystem): void => {
  const size = files.status(path)?.bytes ?? 0;
  if (size === 0) return;
  using file = files.open(path, 'write');
  const bytes = committedSize(file, size);
  if (bytes < size) file.truncate(bytes);
  const chunk = Buffer.allocUnsafe(Math.min(bytes, mib));
  for (let at = 0; at < bytes; at += chunk.length) {
    file.write([chunk.subarray(0, file.read(chunk, at))], at);
  }
  file.syncData();
};

/**
 * The size of a WAL without the frames after its last commit frame, if those are many: a writer
 * that was killed in an endless write leaves gigabytes. See section 4.1 of SQLite's file format.
 */
const committedSize = (file: OpenFile, size: number): number => {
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
  readonly isBusy: boolean;
  /** Frames in the WAL, and how many of them are checkpointed. */
  readonly frames: number;
  readonly checkpointed: number;
}

/** Syncs and checkpoints the writer's WAL, between batches. */
export class WriteAheadLog {
  /** Whether `maintain` last found the WAL large enough for a checkpoint. */
  isLarge = false;
  readonly #engine: Engine;
  readonly #path: string;
  readonly #files: FileSystem;
  /** The size below which nothing is done. */
  #thresholdBytes = checkpointBytes;
  /** When a checkpoint that readers held up is tried again. */
  #retryAtMs = 0;
  #truncateAtMs = 0;
  readonly #nowMs: () => number;
  readonly #checkpointer: BackgroundCheckpointer | undefined;
  /** Checkpointed frames when the last background round began; undefined once evaluated. */
  #checkpointedBefore: number | undefined;
  #backgroundRounds = 0;
  /** Opened before the first round: a later descriptor would not report its failed sync. */
  #file: OpenFile | undefined;

  /** @param nowMs a monotonic clock */
  constructor(
    engine: Engine,
    path: string,
    files: FileSystem,
    nowMs: () => number,
    checkpointer?: BackgroundCheckpointer,
  ) {
    this.#checkpointer = checkpointer;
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

  /** Checkpoints as far as readers allow. Returns whether any frame was copied. */
  checkpointNow(): boolean {
    this.settle();
    this.#requireNoFailure();
    const before = this.#checkpoint('NOOP');
    return this.#checkpoint('PASSIVE').checkpointed > before.checkpointed;
  }

  /**
   * Checkpoints if the WAL is large, and returns whether it tried.
   *
   * @param beforeCheckpoint runs before any checkpoint
   * @param restartWal must commit a write, which restarts and truncates the checkpointed WAL
   */
  maintain(beforeCheckpoint: () => void, restartWal: () => void): boolean {
    if (this.#checkpointer?.isRunning() === true) return false;
    this.#requireNoFailure();
    const bytes = fileBytes(this.#path, this.#files);
    this.isLarge = bytes >= checkpointBytes;
    if (!this.isLarge) {
      [this.#thresholdBytes, this.#checkpointedBefore, this.#backgroundRounds] = [
        checkpointBytes,
        undefined,
        0,
      ];
      return false;
    }
    const hasGrown = bytes >= this.#thresholdBytes;
    if (!hasGrown && this.#nowMs() < this.#retryAtMs) return false;
    beforeCheckpoint();
    // The remainder of a background round is also worth waiting for.
    const shouldWait = hasGrown || this.#checkpointedBefore !== undefined;
    if (bytes > foregroundBytesMax && this.#startBackgroundRound(bytes)) return false;
    this.#backgroundRounds = 0;
    if (hasGrown) this.#thresholdBytes = bytes + retryBytes;
    if (this.#restart(shouldWait ? readersWaitMs : 0)) {
      restartWal();
      this.#thresholdBytes = checkpointBytes;
    }
    this.#retryAtMs = this.#nowMs() + checkpointRetryMs;
    return true;
  }

  /**
   * Checkpoints everything, and durably cuts the WAL to zero bytes. Returns false if that has to be
   * tried again later. After a success, commit a write, as `maintain` does.
   */
  truncate(beforeCheckpoint: () => void): boolean {
    if (this.#checkpointer?.isRunning() === true || this.#nowMs() < this.#truncateAtMs)
      return false;
    this.#requireNoFailure();
    beforeCheckpoint();
    if (!this.#restart(truncateWaitMs, 'TRUNCATE')) {
      this.#truncateAtMs = this.#nowMs() + truncateRetryMs;
      return false;
    }
    this.sync();
    return true;
  }

  /** Call this before closing the connection, which checkpoints the rest. */
  settle(): void {
    this.#checkpointer?.settle();
  }

  /** Call this after closing the connection. */
  close(): void {
    this.#checkpointer?.close();
    this.#file?.close();
  }

  /** A failed background sync is as fatal as one of the writer's own. */
  #requireNoFailure(): void {
    const failure =
      this.#checkpointedBefore === undefined ? undefined : this.#checkpointer?.failure();
    if (failure === undefined) return;
    throw machineFault('the write-ahead log cannot be checkpointed', failure);
  }

  /** Starts a background round if the backlog is large. Returns whether it did. */
  #startBackgroundRound(bytes: number): boolean {
    if (this.#checkpointer === undefined) return false;
    const { frames, checkpointed } = this.#checkpoint('NOOP');
    const madeProgress = checkpointed > (this.#checkpointedBefore ?? checkpointed);
    this.#checkpointedBefore = undefined;
    if (madeProgress) this.#backgroundRounds += 1;
    const isBacklogSmall = (frames - checkpointed) * bytes <= frames * foregroundBytesMax;
    if (isBacklogSmall || this.#backgroundRounds >= backgroundRoundsMax) return false;
    this.#checkpointedBefore = checkpointed;
    this.#thresholdBytes = bytes + retryBytes;
    this.#retryAtMs = this.#nowMs() + checkpointRetryMs;
    this.#file ??= this.#files.open(this.#path, 'write');
    this.#checkpointer.begin();
    return true;
  }

  /** Checkpoints as far as readers allow. Returns whether the next write restarts the WAL. */
  #restart(waitMs: number, mode: 'RESTART' | 'TRUNCATE' = 'RESTART'): boolean {
    this.#engine.execute(`PRAGMA busy_timeout = ${waitMs}`);
    try {
      return !this.#checkpoint(mode).isBusy;
    } finally {
      this.#engine.execute(`PRAGMA busy_timeout = ${busyTimeoutMs}`);
    }
  }

  #checkpoint(mode: 'NOOP' | 'PASSIVE' | 'RESTART' | 'TRUNCATE'): Checkpoint {
    // A confined reader cannot set a read mark, and uses the latest one, which limits checkpoints.
    // This read sets one at the end of the WAL.
    this.#engine.value('PRAGMA schema_version');
    const statement = this.#engine.prepare(`PRAGMA wal_checkpoint(${mode})`);
    const [[busy, frames, checkpointed] = []] = statement.all(noBindings, false);
    return {
      isBusy: busy !== 0,
      frames: Number(frames ?? 0),
      checkpointed: Number(checkpointed ?? 0),
    };
  }
}
