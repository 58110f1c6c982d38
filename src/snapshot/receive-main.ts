// The process that receives one snapshot. Only here is a peer's file written, decompressed and
// validated. It removes its temporary files and exits when the node releases it or dies.

import { IncomingSnapshot } from '#db/snapshot/receive-snapshot.ts';
import { systemEffects } from '#io/effects.ts';
import { lowerPriority } from '#io/proc.ts';
import { serveJob } from '#ipc/job.ts';
import {
  discardReceived,
  errorMessage,
  finishReceive,
  startReceive,
  writeSnapshotChunk,
} from './snapshot-rpc.ts';

let snapshot: IncomingSnapshot | undefined;

const channel = serveJob(() => snapshot?.clear());

lowerPriority();

/** Runs a step. `reason` is empty on success. */
const runStep = (step: () => void): { readonly reason: string } => {
  try {
    step();
    return { reason: '' };
  } catch (error) {
    return { reason: errorMessage(error) };
  }
};

channel.serve(startReceive, ({ directory, cluster, offer }, reply) => {
  const { files } = systemEffects;
  reply(
    runStep(() => {
      snapshot = IncomingSnapshot.open({ dataDirectory: directory, offer, cluster, files });
    }),
  );
});

channel.serve(writeSnapshotChunk, (bytes, reply) => {
  reply(runStep(() => snapshot?.write(bytes)));
});

channel.serve(finishReceive, (_request, reply) => {
  if (snapshot === undefined) return;
  snapshot.finish().then(
    (received) => reply({ kind: 'complete', ...received }),
    (error: unknown) => reply({ kind: 'failed', reason: errorMessage(error) }),
  );
});

channel.serve(discardReceived, (_request, reply) => {
  snapshot?.discard();
  reply(undefined);
});
