// Starts the backup process and streams its output. Any failure makes the iteration throw, so a
// truncated backup never looks complete.

import { join } from 'node:path';
import { backupsDirectory } from '#db/storage/generations.ts';
import { systemEffects } from '#io/effects.ts';
import { type Job, startJob } from '#ipc/job.ts';
import type { BackupRequest, BackupService } from './backup-main.ts';

/** A backup that can be read once. */
export interface Backup {
  /** The total size; undefined for SQL and for compressed output. */
  readonly bytes: number | undefined;
  /** Ending the iteration in any way releases the process. */
  readonly chunks: AsyncIterableIterator<Buffer>;
  /** Cancels the backup. May be called more than once. */
  release(): void;
  /** Resolves when the process has exited and its files are removed. */
  readonly exited: Promise<unknown>;
}

async function* readChunks(job: Job<BackupService>): AsyncIterableIterator<Buffer> {
  try {
    for (;;) {
      const chunk = await job.calls.nextChunk();
      if (chunk === undefined) return;
      yield chunk;
    }
  } finally {
    job.release();
  }
}

/** Removes the database copy that a killed process leaves. */
const removeLeftovers = (dataDirectory: string, prefix: string): void => {
  const { files } = systemEffects;
  const directory = backupsDirectory(dataDirectory);
  try {
    for (const name of files.list(directory)) {
      if (name.startsWith(prefix)) files.remove(join(directory, name));
    }
  } catch {
    // The directory is missing or the disk is failing. The next start empties it.
  }
};

/**
 * Makes a backup in a child process.
 *
 * @throws CodedError `disk_full`, `storage_failed`, `bad_request`, also during iteration
 */
export const openBackup = async (request: Omit<BackupRequest, 'prefix'>): Promise<Backup> => {
  const job = startJob<BackupService>(
    new URL('./backup-main.ts', import.meta.url),
    'stockade-backup',
  );
  const prefix = `${job.pid}-`;
  const exited = job.exited.then(() => removeLeftovers(request.directory, prefix));
  try {
    const bytes = await job.calls.begin({ ...request, prefix });
    return { bytes, chunks: readChunks(job), release: job.release, exited };
  } catch (error) {
    job.release();
    throw error;
  }
};
