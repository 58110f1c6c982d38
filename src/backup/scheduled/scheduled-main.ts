// The process that takes one scheduled backup. When its IPC channel closes, it aborts the upload,
// removes its files and exits.

import { requireMounted } from '#backup/lineage/predecessor.ts';
import { confinedSqlite } from '#backup/sqlite/sqlite-job.ts';
import type { StoreSettings } from '#backup/store/backup-store.ts';
import { openStore } from '#backup/store/open-store.ts';
import { systemEffects } from '#io/effects.ts';
import { lowerPriority } from '#io/proc.ts';
import { serveJob } from '#ipc/job.ts';
import { type BackupProgress, type BackupRun, type BackupTask, takeBackup } from './take-backup.ts';

/** Store settings can contain credentials, so they are never command-line arguments. */
interface BackupRequest {
  readonly task: BackupTask;
  readonly store: StoreSettings;
}

/** What the node serves. */
export interface ScheduledEvents {
  progress(progress: BackupProgress): void;
  isCommitted(position: { readonly index: number; readonly term: number }): boolean;
}

const cancellation = new AbortController();
let work: Promise<BackupRun> | undefined;

/**
 * A check that finds nothing to do is short, and would take long on a busy node at low priority.
 */
const onProgress = (progress: BackupProgress): void => {
  if (progress.phase === 'copying') lowerPriority();
  channel.notifier<ScheduledEvents>().progress(progress);
};

const run = async ({ task, store: settings }: BackupRequest): Promise<BackupRun> => {
  const { recipients } = settings;
  const store = await openStore(settings, systemEffects.files, cancellation.signal);
  try {
    if (task.record !== undefined && settings.kind === 'directory') await requireMounted(store);
    const { isCommitted } = channel.remote<ScheduledEvents>();
    const effects = {
      ...systemEffects,
      startSqlite: confinedSqlite(cancellation.signal),
      isCommitted,
    };
    return await takeBackup({ ...task, recipients }, store, effects, onProgress);
  } finally {
    store.close();
  }
};

const service = {
  /** Takes a backup if one is due. Called once per process. */
  take: (request: BackupRequest) => {
    work = run(request);
    return work;
  },
};

export type ScheduledService = typeof service;

const channel = serveJob(service, () => {
  cancellation.abort();
  return work?.catch(() => undefined);
});
