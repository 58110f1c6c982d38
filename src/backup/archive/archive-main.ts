// The process that stores a leader's log entries, and inspects the store. It exits when its IPC
// channel closes.
import { openStore } from '#backup/store/open-store.ts';
import { systemEffects } from '#base/io/effects.ts';
import { fitCollectionsToBudget } from '#base/io/garbage-collector.ts';
import { serveJob } from '#base/ipc/job.ts';
import { createArchiveService } from './archive-service.ts';

const { signal } = new AbortController();

const service = {
  ...createArchiveService(
    (settings) => openStore(settings, systemEffects.files, signal),
    systemEffects,
  ),
  fitCollectionsToBudget,
};

export type ArchiveProcessService = typeof service;

serveJob(service);
