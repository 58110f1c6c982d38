// The process that creates one snapshot and serves its chunks. It removes its files and exits when
// the node releases it or dies. Unlike a backup it keeps its priority: it restores redundancy.

import { systemEffects } from '#base/io/effects.ts';
import { clearDirectory } from '#base/io/file-system.ts';
import { type ChunkRange, readRange, serveJob } from '#base/ipc/job.ts';
import { type CreatedSnapshot, createSnapshot } from '#db/snapshot/create-snapshot.ts';
import { snapshotsDirectory } from '#db/storage/generations.ts';

/** The data directory to copy. With `checks`, the copy's pages are verified. */
export interface SnapshotJob {
  readonly directory: string;
  readonly checks: boolean;
}

let directory: string | undefined;
let snapshot: CreatedSnapshot | undefined;

const service = {
  /** Creates a snapshot of the committed state. Called once per process. */
  create: async (request: SnapshotJob) => {
    directory = request.directory;
    const { files, clock } = systemEffects;
    snapshot = await createSnapshot({
      dataDirectory: directory,
      checks: request.checks,
      files,
      nowMs: () => clock.monotonicMs(),
    });
    return { offer: snapshot.offer, readMs: snapshot.readMs };
  },
  read: (range: ChunkRange) => readRange(snapshot, range),
};

export type CreateService = typeof service;

serveJob(service, () => {
  snapshot?.close();
  if (directory !== undefined) clearDirectory(snapshotsDirectory(directory), systemEffects.files);
});
