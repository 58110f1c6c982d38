// The main program of the process that takes one scheduled backup. It ends when the node lets go of
// it, or is gone: an upload is aborted then, and nothing is left on the disk.

import { openStore } from '#backup/store/open-store.ts';
import { systemEffects } from '#io/effects.ts';
import { standBack } from '#io/stand-back.ts';
import { failureOf, serveJob } from '#ipc/job.ts';
import { scheduledProgress, takeScheduled } from './scheduled-rpc.ts';
import { takeBackup } from './take-backup.ts';

const givenUp = new AbortController();
let work: Promise<void> = Promise.resolve();

const channel = serveJob(() => {
  givenUp.abort();
  return work;
});

standBack();

channel.serve(takeScheduled, ({ task, store: settings }, reply) => {
  work = openStore(settings, systemEffects.files, givenUp.signal)
    .then((store) =>
      takeBackup(task, store, systemEffects, (progress) => {
        if (!givenUp.signal.aborted) channel.notify(scheduledProgress, progress);
      }).finally(() => store.close()),
    )
    .then(reply, (error: unknown) => reply(failureOf(error)));
});
