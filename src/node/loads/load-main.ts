// The main program of the process that takes a database file in: bytes of a user are written,
// opened and converted here and nowhere else. It ends when the front lets go of it, or is gone, and
// leaves nothing on the disk.

import { Upload } from '#db/load/upload.ts';
import { standBack } from '#io/stand-back.ts';
import { frameBytesMax } from '#limits.ts';
import { failureOf } from '#node/backups/failure.ts';
import { systemEffects } from '#node/node-effects.ts';
import {
  finishLoad,
  type LoadProblem,
  readLoad,
  startLoad,
  takeLoad,
} from '#node/seams/load-seam.ts';
import { pipeToParent } from '#process/child.ts';
import { exitNow } from '#process/exit.ts';
import { Seam } from '#process/seam.ts';

let upload: Upload | undefined;

const seam = new Seam(pipeToParent(), {
  frameBytesMax,
  onClose: () => {
    upload?.close();
    exitNow(0);
  },
});

standBack();

const tried = (step: () => void): LoadProblem => {
  try {
    step();
    return {};
  } catch (error) {
    return { failed: failureOf(error) };
  }
};

seam.serve(startLoad, ({ folder }, reply) => {
  reply(
    tried(() => {
      upload = new Upload({ dataFolder: folder, ...systemEffects });
    }),
  );
});

seam.serve(takeLoad, (bytes, reply) => reply(tried(() => upload?.write(bytes))));

seam.serve(finishLoad, (_request, reply) => {
  try {
    const made = upload?.finish();
    if (made !== undefined) {
      reply({ kind: 'made', bytes: made.bytes, digest: made.digest.toString('hex') });
    }
  } catch (error) {
    reply(failureOf(error));
  }
});

seam.serve(readLoad, ({ position, bytes }, reply) => {
  const piece = Buffer.allocUnsafe(bytes);
  reply(piece.subarray(0, upload?.read(piece, position) ?? 0));
});
