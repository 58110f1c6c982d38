// A backup seen from whoever sends it on: chunks that are made as they are taken, by a process of
// their own. Whatever goes wrong on the way is an error of the iteration, never a shorter backup.

import { join } from 'node:path';
import { backupsDirectory } from '#db/storage/generations.ts';
import { systemEffects } from '#io/effects.ts';
import { type Job, startJob } from '#ipc/job.ts';
import { type BackupRequest, beginBackup, nextChunk } from './backup-rpc.ts';

/** A backup that can be fetched, once. */
export interface Backup {
  /** Undefined for SQL: its length is not known before its end. */
  readonly bytes: number | undefined;
  /** All of it, in order; lets go of the process when it ends, however it ends. */
  readonly chunks: AsyncIterableIterator<Buffer>;
  /** Nobody wants it (any longer); harmless when it was done before. */
  release(): void;
  /** Resolves when the process is gone, and its files with it. */
  readonly ended: Promise<unknown>;
}

async function* chunksFrom(job: Job): AsyncIterableIterator<Buffer> {
  try {
    for (;;) {
      const chunk = await job.call(nextChunk, undefined);
      if (chunk.kind === 'end') return;
      yield chunk.bytes;
    }
  } finally {
    job.release();
  }
}

/** A process that was killed has left a copy of the database. */
const removeLeftovers = (dataDirectory: string, prefix: string): void => {
  const { files } = systemEffects;
  const directory = backupsDirectory(dataDirectory);
  try {
    for (const name of files.list(directory)) {
      if (name.startsWith(prefix)) files.remove(join(directory, name));
    }
  } catch {
    // There is no such directory, or the disk fails: the next start empties it.
  }
};

/**
 * Makes a backup in a process of its own.
 *
 * @throws CodedError `disk_full`, `storage_failed`, `bad_request`; the iteration as well
 */
export const openBackup = async (request: BackupRequest): Promise<Backup> => {
  const job = startJob(new URL('./backup-main.ts', import.meta.url), 'stockade-backup');
  const prefix = `${job.pid}-`;
  const ended = job.ended.then(() => removeLeftovers(request.directory, prefix));
  try {
    const { bytes } = await job.call(beginBackup, { ...request, prefix });
    return { bytes, chunks: chunksFrom(job), release: job.release, ended };
  } catch (error) {
    job.release();
    throw error;
  }
};
