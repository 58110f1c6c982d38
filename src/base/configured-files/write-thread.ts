// The thread in which a running node replaces configured files.
import { systemEffects } from '#base/io/effects.ts';
import {
  type AtomicWrite,
  replaceFiles,
  writeFileAtomically,
} from '#base/io/write-file-atomically.ts';
import { toJobError } from '#base/ipc/job.ts';
import { serveThread } from '#base/ipc/thread.ts';

const service = {
  write: (write: AtomicWrite): void => writeFileAtomically(write, systemEffects),
  replace: (writes: readonly AtomicWrite[]): void => replaceFiles(writes, systemEffects.files),
};

export type WriteService = typeof service;

serveThread(service, { errorOf: toJobError });
