// The process that receives one snapshot. Only here is a peer's file written, decompressed and
// validated. It removes its temporary files and exits when the node releases it or dies.

import { SnapshotIntake } from '#db/snapshot/receive-snapshot.ts';
import { systemEffects } from '#io/effects.ts';
import { lowerPriority } from '#io/proc.ts';
import { serveJob } from '#ipc/job.ts';
import {
  discardIntake,
  finishIntake,
  reasonOf,
  startIntake,
  writeSnapshotChunk,
} from './snapshot-rpc.ts';

let intake: SnapshotIntake | undefined;

const channel = serveJob(() => intake?.clear());

lowerPriority();

/** Runs a step. `reason` is empty on success. */
const runStep = (step: () => void): { readonly reason: string } => {
  try {
    step();
    return { reason: '' };
  } catch (error) {
    return { reason: reasonOf(error) };
  }
};

channel.serve(startIntake, ({ directory, cluster, offer }, reply) => {
  const { files } = systemEffects;
  reply(
    runStep(() => {
      intake = SnapshotIntake.open({ dataDirectory: directory, offer, cluster, files });
    }),
  );
});

channel.serve(writeSnapshotChunk, (bytes, reply) => {
  reply(runStep(() => intake?.write(bytes)));
});

channel.serve(finishIntake, (_request, reply) => {
  if (intake === undefined) return;
  intake.finish().then(
    (complete) => reply({ kind: 'complete', ...complete }),
    (error: unknown) => reply({ kind: 'failed', reason: reasonOf(error) }),
  );
});

channel.serve(discardIntake, (_request, reply) => {
  intake?.discard();
  reply(undefined);
});
