// The main program of the process that takes one image in: bytes from a peer are written, unpacked
// and opened here and nowhere else. It ends when the node lets go of it, or is gone; what is not a
// generation by then is removed.

import { ImageIntake } from '#db/snapshot/take-snapshot.ts';
import { systemEffects } from '#io/effects.ts';
import { standBack } from '#io/stand-back.ts';
import { serveJob } from '#ipc/job.ts';
import { reasonOf } from './reason-of.ts';
import { discardIntake, finishIntake, startIntake, takeBytes } from './snapshot-rpc.ts';

let intake: ImageIntake | undefined;

const seam = serveJob(() => intake?.clear());

standBack();

/** Runs a step; why it did not work, or nothing. */
const tried = (step: () => void): { readonly reason: string } => {
  try {
    step();
    return { reason: '' };
  } catch (error) {
    return { reason: reasonOf(error) };
  }
};

seam.serve(startIntake, ({ folder, cluster, offer }, reply) => {
  const { files } = systemEffects;
  reply(
    tried(() => {
      intake = ImageIntake.open({ dataFolder: folder, offer, cluster, files });
    }),
  );
});

seam.serve(takeBytes, (bytes, reply) => {
  reply(tried(() => intake?.write(bytes)));
});

seam.serve(finishIntake, (_request, reply) => {
  if (intake === undefined) return;
  intake.finish().then(
    (taken) => reply({ kind: 'taken', ...taken }),
    (error: unknown) => reply({ kind: 'failed', reason: reasonOf(error) }),
  );
});

seam.serve(discardIntake, (_request, reply) => {
  intake?.discard();
  reply(undefined);
});
