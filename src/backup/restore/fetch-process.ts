// Starts the process that fetches and verifies a backup, and exposes the result for replication.

import {
  type BackupOrigin,
  type Fetched,
  fetchOne,
  readFetched,
} from '#backup/scheduled/scheduled-rpc.ts';
import { credentialEnvironment } from '#backup/store/open-store.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { startJob } from '#ipc/job.ts';
import type { LoadableFile } from '#protocol/backend.ts';

/** A verified backup, readable until it is released. */
export interface OpenFetched {
  readonly about: Fetched;
  readonly file: LoadableFile;
  readonly release: () => void;
}

/** @throws CodedError `store_failed`, `backup_invalid`, `not_found`, `disk_full`, `bad_request` */
export const openFetched = async (
  directory: string,
  origin: BackupOrigin,
): Promise<OpenFetched> => {
  const job = startJob(new URL('./fetch-main.ts', import.meta.url), 'stockade-restore', {
    environment: credentialEnvironment(processEnvironment()),
  });
  const { release } = job;
  try {
    const about = await job.call(fetchOne, { directory, origin });
    const file: LoadableFile = {
      baseIndex: 0,
      bytes: about.bytes,
      digest: Buffer.from(about.digest, 'hex'),
      read: (position, bytes) => job.call(readFetched, { position, bytes }),
    };
    return { about, file, release };
  } catch (error) {
    release();
    throw error;
  }
};
