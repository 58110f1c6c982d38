// A process with the store's credentials or with keys never opens a database. It has a SQLite job
// do that, which is confined to a directory of its own and gets neither.

import { join } from 'node:path';
import { rightsOf } from '#base/confinement/rights.ts';
import { CodedError } from '#base/errors.ts';
import { type FileSystem, isOrdinaryFile, removeAll, systemFiles } from '#base/io/file-system.ts';
import type { Remote } from '#base/ipc/channel.ts';
import { startJob } from '#base/ipc/job.ts';
import { sqliteChecks } from './sqlite-checks.ts';
import type { SqliteService } from './sqlite-service.ts';

/** What a job may touch. */
export interface SqliteAccess {
  /** An unused path, which becomes the job's directory. */
  readonly directory: string;
  /** A file or directory that it may read. */
  readonly reads?: string;
}

/** What runs the calls of a job. */
export interface SqliteProcess {
  readonly calls: Remote<SqliteService>;
  /** Resolves when the process has exited. May be called more than once. */
  stop(): Promise<unknown>;
}

/** Disposal stops the job and removes its directory. */
export class SqliteJob implements AsyncDisposable {
  /** The database that the job works on. Write it only before the first call, and never read it. */
  readonly path: string;
  readonly calls: Remote<SqliteService>;
  readonly #directory: string;
  readonly #files: FileSystem;
  readonly #process: SqliteProcess;

  constructor(directory: string, files: FileSystem, start: () => SqliteProcess) {
    files.createDirectory(directory);
    this.path = join(directory, 'database.sqlite');
    this.#directory = directory;
    this.#files = files;
    this.#process = start();
    this.calls = this.#process.calls;
  }

  /**
   * Stops the job, so that it can no longer change its database, and renames that to `path`.
   *
   * @throws CodedError `storage_failed` if the job left anything but a file, such as a link to a
   *   key
   */
  async moveResult(path: string): Promise<void> {
    await this.#process.stop();
    if (!isOrdinaryFile(this.path, this.#files)) {
      throw new CodedError('storage_failed', `${this.path} is not an ordinary file`, {
        hint: 'The database may have been crafted to attack SQLite. Do not use it.',
      });
    }
    this.#files.rename(this.path, path);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#process.stop();
    removeAll(this.#directory, this.#files);
  }
}

export type StartSqliteJob = (access: SqliteAccess) => SqliteJob;

/** Starts jobs in confined processes. `signal` kills them. */
export const confinedSqlite =
  (signal?: AbortSignal): StartSqliteJob =>
  (access) => {
    signal?.throwIfAborted();
    return new SqliteJob(access.directory, systemFiles, () => startProcess(access, signal));
  };

const startProcess = ({ directory, reads }: SqliteAccess, signal?: AbortSignal): SqliteProcess => {
  const job = startJob<SqliteService>(
    new URL('./sqlite-main.ts', import.meta.url),
    'stockade-sqlite',
    { checks: sqliteChecks, rights: rightsOf.sqliteJob(directory, reads), inGroup: true },
  );
  signal?.addEventListener('abort', job.kill);
  const stop = (): Promise<unknown> => {
    signal?.removeEventListener('abort', job.kill);
    job.release();
    job.kill();
    return job.exited;
  };
  return { calls: job.calls, stop };
};
