// The process that creates one snapshot and serves its chunks. It removes its files and exits when
// the node releases it or dies.

import { type CreatedSnapshot, createSnapshot } from '#db/snapshot/create-snapshot.ts';
import { clearDirectory, snapshotsDirectory } from '#db/storage/generations.ts';
import { systemEffects } from '#io/effects.ts';
import { lowerPriority } from '#io/proc.ts';
import { serveJob } from '#ipc/job.ts';
import { createSnapshotFile, errorMessage, readSnapshot } from './snapshot-rpc.ts';

let directory: string | undefined;
let snapshot: CreatedSnapshot | undefined;

const channel = serveJob(() => {
  snapshot?.close();
  if (directory !== undefined) clearDirectory(snapshotsDirectory(directory), systemEffects.files);
});

lowerPriority();

channel.serve(createSnapshotFile, (request, reply) => {
  directory = request.directory;
  const { files, clock } = systemEffects;
  createSnapshot({
    dataDirectory: directory,
    checks: request.checks,
    files,
    nowMs: () => clock.monotonicMs(),
  }).then(
    (created) => {
      snapshot = created;
      reply({ kind: 'created', offer: created.offer, readMs: created.readMs });
    },
    (error: unknown) => reply({ kind: 'failed', reason: errorMessage(error) }),
  );
});

channel.serve(readSnapshot, ({ position, bytes }, reply) => {
  const chunk = Buffer.allocUnsafe(bytes);
  reply(chunk.subarray(0, snapshot?.read(chunk, position) ?? 0));
});
