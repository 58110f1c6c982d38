// Frees large, unused database files gradually. Deleting one at once stalled every sync on the disk
// for 0.4 ms per MB. Truncating is safe only without readers, which SQLite's lock reveals: a
// connection holds it until it closes.

import { join } from 'node:path';
import { type FileSystem, removeLeftover, systemErrorCode } from '#base/io/file-system.ts';
import { DroppedFiles } from '#base/io/large-file.ts';
import { openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { fileBytes, generationsDirectory } from './database-files.ts';
import { isRetired, retiredBytesMin } from './generations.ts';

/** The pause between steps, each of which delays writes by a few milliseconds. */
const stepIntervalMs = 20;

/** After this the file is unlinked, and its space is freed when the last reader closes it. */
const readersWaitMs = 60_000;

/** Below this free share of the disk, space matters more than latency. */
const freeShareMin = 0.15;

/** `unknown`: SQLite failed on the file, perhaps before it tried the lock. */
const readersOf = (path: string): 'none' | 'some' | 'unknown' => {
  try {
    using engine = openEngine(path, { readonly: false });
    engine.execute('PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; ROLLBACK');
    return 'none';
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined) throw thrown;
    return error.code.startsWith('SQLITE_BUSY') ? 'some' : 'unknown';
  }
};

/** The retired files of a data directory. Only its writer may use this. */
export class RetiredDatabases {
  readonly #directory: string;
  readonly #files: FileSystem;
  readonly #nowMs: () => number;
  readonly #dropped = new DroppedFiles();
  /** When retired files were last noticed; undefined if there are none. */
  #sinceMs: number | undefined;
  #nextMs = 0;

  /** @param nowMs a monotonic clock */
  constructor(dataDirectory: string, files: FileSystem, nowMs: () => number) {
    this.#directory = generationsDirectory(dataDirectory);
    this.#files = files;
    this.#nowMs = nowMs;
    // A previous writer may have left retired files.
    this.scan();
  }

  /** Looks for newly retired files. */
  scan(): void {
    if (this.#paths().length > 0) this.#sinceMs = this.#nowMs();
  }

  get isEmpty(): boolean {
    return this.#sinceMs === undefined && this.#dropped.isEmpty;
  }

  /** Frees some space if a step is due. */
  step(): void {
    if (this.isEmpty || this.#nowMs() < this.#nextMs) return;
    try {
      const { freeBytes, totalBytes } = this.#files.space(this.#directory);
      if (freeBytes < freeShareMin * totalBytes) this.removeNow();
      else if (this.#dropped.isEmpty) this.#unlinkNextUnused();
      else this.#dropped.step();
    } catch (thrown) {
      // An undeletable file must not crash every writer. `/reap` tries again.
      if (systemErrorCode(thrown) === undefined) throw thrown;
      this.#sinceMs = undefined;
      this.close();
    }
    this.#nextMs = this.#nowMs() + stepIntervalMs;
  }

  removeNow(): void {
    for (const path of this.#paths()) removeLeftover(path, this.#files);
    this.#sinceMs = undefined;
    this.close();
  }

  /** Files that are not unlinked yet are left to the next writer. */
  close(): void {
    this.#dropped.close();
  }

  #paths(): readonly string[] {
    const names = this.#files.list(this.#directory).filter(isRetired);
    return names.map((name) => join(this.#directory, name));
  }

  #unlinkNextUnused(): void {
    const waitExpired = this.#nowMs() - (this.#sinceMs ?? 0) > readersWaitMs;
    const [path] = this.#paths();
    if (path === undefined) {
      this.#sinceMs = undefined;
      return;
    }
    const isLarge = fileBytes(path, this.#files) >= retiredBytesMin;
    const readers = isLarge ? readersOf(path) : 'unknown';
    if (readers === 'some' && !waitExpired) return;
    if (readers === 'none') this.#dropped.add(this.#files.open(path, 'write'));
    this.#files.remove(path);
  }
}
