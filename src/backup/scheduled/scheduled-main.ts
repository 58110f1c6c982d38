// The process that takes one scheduled backup. When its IPC channel closes, it aborts the upload,
// removes its files and exits.

import { openStore } from '#backup/store/open-store.ts';
import { systemEffects } from '#io/effects.ts';
import { lowerPriority } from '#io/proc.ts';
import { serveJob, toJobFailure } from '#ipc/job.ts';
import { scheduledProgress, takeScheduledBackup } from './scheduled-rpc.ts';
import { takeBackup } from './take-backup.ts';

const cancellation = new AbortController();
let work: Promise<void> = Promise.resolve();

const channel = serveJob(() => {
  cancellation.abort();
  return work;
});

lowerPriority();

channel.serve(takeScheduledBackup, ({ task, store: settings }, reply) => {
  work = openStore(settings, systemEffects.files, cancellation.signal)
    .then((store) =>
      takeBackup({ ...task, recipients: settings.recipients }, store, systemEffects, (progress) => {
        if (!cancellation.signal.aborted) channel.notify(scheduledProgress, progress);
      }).finally(() => store.close()),
    )
    .then(reply, (error: unknown) => reply(toJobFailure(error)));
});
