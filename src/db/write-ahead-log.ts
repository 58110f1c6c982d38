// When the write-ahead log is written back. The size of its file says how much there is to write
// only if the file shrinks again: SQLite begins anew at its start after a checkpoint, but keeps its
// length. Without that every batch behind the first one would end in a checkpoint of its own,
// with three syncs.
import type { FileSystem } from '#io/file-system.ts';
import { fileBytes, syncFile } from './database-files.ts';
import { type Engine, noBindings } from './engine.ts';

const mib = 1024 * 1024;

/**
 * A log larger than this is written back between batches, and writes wait for that: the pause grows
 * with it (docs/PERFORMANCE.md).
 */
const checkpointBytes = 4 * mib;

/**
 * To this the file is cut when it begins anew (setting journal_size_limit): nearly all of it stays,
 * because a sync of what was written over is cheaper than one of what was added.
 */
export const keptBytes = checkpointBytes - mib / 16;

/** The log begins anew only when nobody reads from it: for quick reads the writer waits so long. */
const readersWaitMs = 5;

/** It waits again when the log has grown by this; what can be done without is tried that often. */
const retryBytes = 4 * mib;
export const writeBackRetryMs = 50;

/** How long to wait for a lock: nobody but a reader that closes ever holds one against a writer. */
export const busyTimeoutMs = 5000;

/**
 * Writes what an earlier writer has left once more, with what it holds, and syncs it; nobody else
 * writes meanwhile. A sync of that writer may have failed: the kernel then takes for written what
 * is in memory only, and a later sync alone would succeed without a write.
 */
export const secureLeftLog = (path: string, files: FileSystem): void => {
  const bytes = files.status(path)?.bytes ?? 0;
  if (bytes === 0) return;
  const file = files.open(path, 'write');
  try {
    const piece = Buffer.allocUnsafe(Math.min(bytes, mib));
    for (let at = 0; at < bytes; at += piece.length) {
      file.write([piece.subarray(0, file.read(piece, at))], at);
    }
    file.syncData();
  } finally {
    file.close();
  }
};

/** Decides by the size of the file, between batches. */
export class WriteAheadLog {
  readonly #engine: Engine;
  readonly #path: string;
  readonly #files: FileSystem;
  /** What an earlier writer has left may be in memory only. */
  #isLeft = true;
  /** The size below which nothing is done. */
  #nextBytes = checkpointBytes;
  /** When a checkpoint that readers held up is tried again. */
  #againMs = 0;
  readonly #nowMs: () => number;

  /** @param nowMs a monotonic clock */
  constructor(engine: Engine, path: string, files: FileSystem, nowMs: () => number) {
    this.#nowMs = nowMs;
    this.#engine = engine;
    this.#path = path;
    this.#files = files;
  }

  /** Makes all that was committed durable. */
  sync(): void {
    if (this.#isLeft) this.secureLeft();
    else syncFile(this.#path, this.#files);
  }

  /**
   * Goes before whatever relies on the log: a report, a write-back, and the engine's own when it is
   * closed. Not before the database is open: a start would wait for it.
   */
  secureLeft(): void {
    if (!this.#isLeft) return;
    secureLeftLog(this.#path, this.#files);
    this.#isLeft = false;
  }

  /** Writes the log back as far as readers let it; whether there was anything to write. */
  writeBack(): boolean {
    this.secureLeft();
    const before = this.#checkpoint('NOOP');
    return this.#checkpoint('PASSIVE').written > before.written;
  }

  /**
   * Writes the log back if there is much of it, behind `before`; whether it tried. When all of it
   * is, `beginAnew` has to commit something: only that begins the next log and cuts the file.
   */
  maintain(before: () => void, beginAnew: () => void): boolean {
    const bytes = fileBytes(this.#path, this.#files);
    if (bytes < checkpointBytes) {
      this.#nextBytes = checkpointBytes;
      return false;
    }
    const hasGrown = bytes >= this.#nextBytes;
    if (!hasGrown && this.#nowMs() < this.#againMs) return false;
    before();
    this.secureLeft();
    if (hasGrown) this.#nextBytes = bytes + retryBytes;
    if (this.#restart(hasGrown ? readersWaitMs : 0)) {
      beginAnew();
      this.#nextBytes = checkpointBytes;
    }
    this.#againMs = this.#nowMs() + writeBackRetryMs;
    return true;
  }

  /** Writes back as far as readers let it; whether the next write begins the log anew. */
  #restart(waitMs: number): boolean {
    this.#engine.execute(`PRAGMA busy_timeout = ${waitMs}`);
    try {
      return !this.#checkpoint('RESTART').isHeldUp;
    } finally {
      this.#engine.execute(`PRAGMA busy_timeout = ${busyTimeoutMs}`);
    }
  }

  /** `written`: pages of the log that are in the database file afterwards. */
  #checkpoint(mode: 'NOOP' | 'PASSIVE' | 'RESTART'): { isHeldUp: boolean; written: number } {
    const statement = this.#engine.prepare(`PRAGMA wal_checkpoint(${mode})`);
    const [[busy, , written] = []] = statement.all(noBindings, false);
    return { isHeldUp: busy !== 0, written: Number(written ?? 0) };
  }
}
