// Notices that the database or the log of a running node has been deleted, replaced or emptied.
// Open files outlive their names, so writes would go on succeeding, and be lost at the next stop.

import { join } from 'node:path';
import type { FileStatus, FileSystem } from '#base/io/file-system.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import { generationsDirectory, pathsOf, readCurrent } from '#db/storage/database-files.ts';
import { hasOtherGenerations } from '#db/storage/generations.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import type { DurableLog } from '#replication/raft-log/durable-log.ts';

export interface MissingFilesOptions {
  readonly files: FileSystem;
  /** The data directory. */
  readonly directory: string;
  readonly raftLog: Pick<DurableLog, 'findMissingFile'>;
  readonly supervisor: Pick<WriterSupervisor, 'pid'>;
  readonly alarms: Pick<Alarms, 'raise'>;
}

const advice =
  'First save the data with "stockade backup FILE", on a node that still has its database, and restart no node before that: open files may be the only copy. Then see "Files were deleted" in docs/guides/recovery.md';

export class MissingFiles {
  readonly #options: MissingFilesOptions;
  /** What the previous poll missed. */
  #suspected: readonly string[] = [];
  /** The database file that a writer was first seen with. */
  #opened: { readonly path: string; readonly pid: number; readonly status: FileStatus } | undefined;

  constructor(options: MissingFilesOptions) {
    this.#options = options;
  }

  /**
   * Raises the alarm and returns true if this poll and the previous one miss the same file. One
   * poll could fall between the steps that replace a database. The alarm lasts until a restart,
   * because a file that is put back need not be the open one.
   */
  poll(): boolean {
    const { raftLog, alarms } = this.#options;
    const missing = [raftLog.findMissingFile(), this.#findInDatabase()].flatMap((one) => one ?? []);
    const confirmed = missing.find((path) => this.#suspected.includes(path));
    this.#suspected = missing;
    if (confirmed === undefined) return false;
    alarms.raise('files_missing', `${confirmed} is gone, so this node stores no writes. ${advice}`);
    return true;
  }

  #findInDatabase(): string | undefined {
    const { files, supervisor } = this.#options;
    const directory = generationsDirectory(this.#options.directory);
    const isMissing = (path: string): boolean => files.status(path) === undefined;
    try {
      if (isMissing(join(directory, 'CURRENT'))) return join(directory, 'CURRENT');
      const { database, writeAheadLog } = pathsOf(directory, readCurrent(directory, files));
      if (!this.#isInPlace(database)) return database;
      // The writer creates the WAL when it opens a generation, and only then removes the old one.
      const isOpen = supervisor.pid !== 0 && !hasOtherGenerations(this.#options.directory, files);
      if (isOpen && isMissing(writeAheadLog)) return writeAheadLog;
    } catch {
      // Only a missing file counts. The writer reports a disk that fails in other ways.
    }
    return undefined;
  }

  /** A new database file always gets a new path, and SQLite never empties one. */
  #isInPlace(path: string): boolean {
    const { pid } = this.#options.supervisor;
    const status = this.#options.files.status(path);
    if (status === undefined) return false;
    const opened = this.#opened;
    if (opened?.path === path && opened.pid === pid)
      return status.inode === opened.status.inode && status.bytes > 0;
    this.#opened = pid !== 0 && status.bytes > 0 ? { path, pid, status } : undefined;
    return true;
  }
}
