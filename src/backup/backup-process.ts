// Starts the backup process and streams its output. Any failure makes the iteration throw, so a
// truncated backup never looks complete.

import { rightsOf } from '#base/confinement/rights.ts';
import { systemEffects } from '#base/io/effects.ts';
import { removeAll } from '#base/io/file-system.ts';
import { type Job, startJob, toJobError } from '#base/ipc/job.ts';
import { newBackupPath } from '#db/backup/backup-path.ts';
import { backupChecks } from './backup-checks.ts';
import type { BackupRequest, BackupService } from './backup-main.ts';

/** A backup that can be read once. */
export interface Backup {
  readonly pid: number;
  /** The total size; undefined for SQL and for compressed output. */
  readonly bytes: number | undefined;
  /** Ending the iteration in any way releases the process. */
  readonly chunks: AsyncIterableIterator<Buffer>;
  /** Cancels the backup. May be called more than once. */
  release(): void;
  /** Resolves when the process has exited and its files are removed. */
  readonly exited: Promise<unknown>;
}

/** `bytes` becomes Content-Length: a client would take any excess for the next response. */
async function* readChunks(
  job: Job<BackupService>,
  bytes: number | undefined,
): AsyncIterableIterator<Buffer> {
  try {
    for (let sentBytes = 0; ;) {
      const chunk = await job.calls.nextChunk();
      sentBytes += chunk?.length ?? 0;
      const isWrongSize =
        chunk === undefined ? sentBytes < (bytes ?? 0) : sentBytes > (bytes ?? sentBytes);
      // The next call then rejects.
      if (isWrongSize) job.channel.reject('a backup of another size than it announced');
      else if (chunk === undefined) return;
      else yield chunk;
    }
  } finally {
    job.release();
  }
}

const createTemporary = (dataDirectory: string): string => {
  try {
    const directory = newBackupPath({ dataDirectory, ...systemEffects });
    systemEffects.files.createDirectory(directory);
    return directory;
  } catch (error) {
    throw toJobError(error);
  }
};

/** Removes a job's directory, with the database copy that a killed process leaves. */
const removeTemporary = (directory: string): void => {
  try {
    removeAll(directory, systemEffects.files);
  } catch {
    // The disk is failing. The next start removes it.
  }
};

/**
 * Makes a backup in a child process.
 *
 * @throws CodedError `disk_full`, `storage_failed`, `bad_request`, or `statement_too_expensive` if
 *   the process was ended; also during iteration
 */
export const openBackup = async (request: Omit<BackupRequest, 'temporary'>): Promise<Backup> => {
  const temporary = createTemporary(request.directory);
  const job = startJob<BackupService>(
    new URL('./backup-main.ts', import.meta.url),
    'stockade-backup',
    {
      checks: backupChecks,
      rights: rightsOf.backup(request.directory, temporary),
      // It cannot lower the priority of a session of its own.
      inGroup: true,
      lostCode: 'statement_too_expensive',
    },
  );
  const exited = job.exited.then(() => removeTemporary(temporary));
  try {
    const bytes = await job.calls.begin({ ...request, temporary });
    return { pid: job.pid, bytes, chunks: readChunks(job, bytes), release: job.release, exited };
  } catch (error) {
    job.release();
    await exited;
    throw error;
  }
};
