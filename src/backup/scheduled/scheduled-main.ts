// The process that takes one scheduled backup. When its IPC channel closes, it aborts the upload,
// removes its files and exits.

import { requireMounted } from '#backup/lineage/predecessor.ts';
import { confinedSqlite } from '#backup/sqlite/sqlite-job.ts';
import type { BackupStore, StoreSettings } from '#backup/store/backup-store.ts';
import { withPatientStore } from '#backup/store/open-store.ts';
import { jobPatienceMs } from '#backup/store/patient-store.ts';
import { systemEffects } from '#base/io/effects.ts';
import { lowerPriority } from '#base/io/proc.ts';
import { cancellable, serveJob } from '#base/ipc/job.ts';
import { type BackupProgress, type BackupRun, type BackupTask, takeBackup } from './take-backup.ts';

/** Store settings can contain credentials, so they are never command-line arguments. */
interface BackupRequest {
  readonly task: BackupTask;
  readonly store: StoreSettings;
}

/** What the node serves. */
export interface ScheduledEvents {
  progress(progress: BackupProgress): void;
  isCommitted(position: { readonly index: number; readonly term: number }): Promise<boolean>;
  clusterTimeMs(): number;
  replayMsAfter(index: number): Promise<number | undefined>;
}

/**
 * A check that finds nothing to do is short, and would take long on a busy node at low priority.
 */
const onProgress = (progress: BackupProgress): void => {
  if (progress.phase === 'copying') lowerPriority();
  channel.notifier<ScheduledEvents>().progress(progress);
};

const run = ({ task, store: settings }: BackupRequest, signal: AbortSignal): Promise<BackupRun> => {
  const { recipients, kind } = settings;
  const { isCommitted, clusterTimeMs, replayMsAfter } = channel.remote<ScheduledEvents>();
  const effects = {
    ...systemEffects,
    startSqlite: confinedSqlite(signal),
    isCommitted,
    clusterTimeMs,
    replayMsAfter,
  };
  const take = async (store: BackupStore): Promise<BackupRun> => {
    if (task.record !== undefined && kind === 'directory') await requireMounted(store);
    return takeBackup({ ...task, recipients }, store, effects, onProgress);
  };
  return withPatientStore(settings, { limitMs: jobPatienceMs, signal }, take);
};

const service = {
  /** Takes a backup if one is due. Called once per process. */
  take: cancellable(run),
};

export type ScheduledService = typeof service;

const channel = serveJob(service);
