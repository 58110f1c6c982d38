// Starts the process through which a node reaches the archive.
import { credentialEnvironment } from '#backup/store/open-store.ts';
import { type Job, startJob } from '#base/ipc/job.ts';
import { processEnvironment } from '#config/process-environment.ts';
import type { ArchiveProcessService } from './archive-main.ts';

/** The caller must release the job. */
export const startArchiveJob = (signal?: AbortSignal): Job<ArchiveProcessService> =>
  startJob<ArchiveProcessService>(
    new URL('./archive-main.ts', import.meta.url),
    'stockade-archive',
    {
      environment: credentialEnvironment(processEnvironment()),
      ...(signal && { signal }),
    },
  );
