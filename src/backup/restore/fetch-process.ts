// Starts the process that fetches and verifies a backup, and exposes the result for replication.

import { credentialEnvironment } from '#backup/store/open-store.ts';
import { type Job, startJob } from '#base/ipc/job.ts';
import { processEnvironment } from '#config/process-environment.ts';
import type { LoadableFile } from '#protocol/backend.ts';
import type { BackupOrigin, FetchEvents, FetchService, RestoreFileInfo } from './fetch-main.ts';

/** The caller must release the job. A command sets `inGroup`, so that Ctrl-C stops it. */
export const startFetchJob = (events: Partial<FetchEvents>, inGroup = false): Job<FetchService> => {
  const job = startJob<FetchService>(
    new URL('./fetch-main.ts', import.meta.url),
    'stockade-restore',
    { environment: credentialEnvironment(processEnvironment()), inGroup },
  );
  job.channel.serve<Partial<FetchEvents>>(events);
  return job;
};

/** A verified backup, readable until it is released. */
export interface RestoreSource {
  readonly info: RestoreFileInfo;
  readonly file: LoadableFile;
  readonly release: () => void;
}

/**
 * Fetches a backup into the data directory and verifies it, in a child process.
 *
 * @throws CodedError `store_failed`, `backup_invalid`, `not_found`, `disk_full`, `bad_request`
 */
export const openRestoreSource = async (
  directory: string,
  origin: BackupOrigin,
  events: Pick<FetchEvents, 'progress' | 'outdated' | 'waiting'>,
): Promise<RestoreSource> => {
  const job = startFetchJob(events);
  const { release } = job;
  try {
    const info = await job.calls.fetch({ directory, origin });
    const file: LoadableFile = {
      baseIndex: 0,
      bytes: info.bytes,
      digest: Buffer.from(info.digest, 'hex'),
      read: (position, bytes) => job.calls.read({ position, bytes }),
    };
    return { info, file, release };
  } catch (error) {
    release();
    throw error;
  }
};
