// The confined process that reads captured changes for the webhook's sender, which has secrets and
// a socket.

import { systemFiles } from '#base/io/file-system.ts';
import { serveJob } from '#base/ipc/job.ts';
import { ChangeReader } from '#db/changes/read-changes.ts';
import type { ChangesRange } from '#protocol/changes.ts';

let reader: ChangeReader | undefined;

const open = (directory: string): ChangeReader | undefined =>
  (reader ??= ChangeReader.open(directory, systemFiles));

const service = {
  highWater: (directory: string): number => open(directory)?.highWater() ?? 0,
  /** Undefined if nothing has been captured yet. */
  read: ({ directory, ...range }: ChangesRange & { readonly directory: string }) =>
    open(directory)?.read(range),
};

export type ChangesService = typeof service;

serveJob(service);
