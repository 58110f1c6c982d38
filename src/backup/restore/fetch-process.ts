// Starts the process that fetches and verifies a backup.

import { credentialEnvironment } from '#backup/store/open-store.ts';
import { type Job, startJob } from '#base/ipc/job.ts';
import { processEnvironment } from '#config/process-environment.ts';
import type { FetchEvents, FetchService } from './fetch-main.ts';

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
