// The large file of a generation that is not in use any more gives its room back a step at a time:
// all at once it held up every sync on its disk, and the writer, for 0.4 ms a MB. To cut it is safe
// only when nobody reads it, and SQLite's lock says so: a connection holds one until it is closed.
import { join } from 'node:path';
import { openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { type FileSystem, systemErrorCode } from '#io/file-system.ts';
import { DroppedFiles } from '#io/large-file.ts';
import { removeAll } from '#io/remove-all.ts';
import { fileBytes, generationsDirectory } from './database-files.ts';
import { isRetired, retiredFromBytes } from './generations.ts';

/** Between two steps: writes wait for each, some milliseconds. */
const stepEveryMs = 20;

/** Whoever reads longer gives the room back when closing, at once. */
const readersWaitMs = 60_000;

/** On a disk with less than this share free the room is needed more than the calm. */
const freeShareMin = 0.15;

/** `unknown`: SQLite cannot make sense of it, and may not have come to its lock. */
const readersOf = (path: string): 'none' | 'some' | 'unknown' => {
  try {
    const engine = openEngine(path, { readonly: false, busyTimeoutMs: 0 });
    try {
      engine.execute('PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; ROLLBACK');
    } finally {
      engine.close();
    }
    return 'none';
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined) throw thrown;
    return error.code.startsWith('SQLITE_BUSY') ? 'some' : 'unknown';
  }
};

/** The retired files of one data directory; only its writer has them. */
export class RetiredDatabases {
  readonly #directory: string;
  readonly #files: FileSystem;
  readonly #nowMs: () => number;
  readonly #dropped = new DroppedFiles();
  /** Since when there may be some that have a name; undefined: there are none. */
  #sinceMs: number | undefined;
  #nextMs = 0;

  /** @param nowMs a monotonic clock */
  constructor(dataDirectory: string, files: FileSystem, nowMs: () => number) {
    this.#directory = generationsDirectory(dataDirectory);
    this.#files = files;
    this.#nowMs = nowMs;
    // A writer before this one may have left some.
    this.notice();
  }

  /** Some may have been retired. */
  notice(): void {
    if (this.#paths().length > 0) this.#sinceMs = this.#nowMs();
  }

  /** Does a little, if it is time. */
  step(): void {
    if (this.#sinceMs === undefined && this.#dropped.isEmpty) return;
    if (this.#nowMs() < this.#nextMs) return;
    try {
      const { freeBytes, totalBytes } = this.#files.space(this.#directory);
      if (freeBytes < freeShareMin * totalBytes) this.removeAtOnce();
      else if (this.#dropped.isEmpty) this.#takeUnread();
      else this.#dropped.step();
    } catch (thrown) {
      // What cannot be removed must not end one writer after the other; `/reap` tries again.
      if (systemErrorCode(thrown) === undefined) throw thrown;
      this.#sinceMs = undefined;
      this.close();
    }
    this.#nextMs = this.#nowMs() + stepEveryMs;
  }

  /** Where the room is wanted now. */
  removeAtOnce(): void {
    for (const path of this.#paths()) removeAll(path, this.#files);
    this.#sinceMs = undefined;
    this.close();
  }

  /** What has a name stays for the next writer. */
  close(): void {
    this.#dropped.close();
  }

  #paths(): readonly string[] {
    const names = this.#files.list(this.#directory).filter(isRetired);
    return names.map((name) => join(this.#directory, name));
  }

  #takeUnread(): void {
    const isLate = this.#nowMs() - (this.#sinceMs ?? 0) > readersWaitMs;
    const [path] = this.#paths();
    if (path === undefined) {
      this.#sinceMs = undefined;
      return;
    }
    const isLarge = fileBytes(path, this.#files) >= retiredFromBytes;
    const readers = isLarge ? readersOf(path) : 'unknown';
    if (readers === 'some' && !isLate) return;
    if (readers === 'none') this.#dropped.add(this.#files.open(path, 'write'));
    this.#files.remove(path);
  }
}
