// The main program of the process that makes one image and hands out its bytes. It ends when the
// node lets go of it, or is gone, and leaves nothing on the disk.

import { type MadeImage, makeImage } from '#db/snapshot/make-snapshot.ts';
import { clearFolder, imagesFolder } from '#db/storage/generations.ts';
import { systemEffects } from '#io/effects.ts';
import { standBack } from '#io/stand-back.ts';
import { serveJob } from '#ipc/job.ts';
import { reasonOf } from './reason-of.ts';
import { makeImageOf, readImage } from './snapshot-rpc.ts';

let folder: string | undefined;
let image: MadeImage | undefined;

const seam = serveJob(() => {
  image?.close();
  if (folder !== undefined) clearFolder(imagesFolder(folder), systemEffects.files);
});

standBack();

seam.serve(makeImageOf, (request, reply) => {
  folder = request.folder;
  const { files, clock } = systemEffects;
  makeImage({
    dataFolder: folder,
    checks: request.checks,
    files,
    nowMs: () => clock.monotonicMs(),
  }).then(
    (made) => {
      image = made;
      reply({ kind: 'made', offer: made.offer, readMs: made.readMs });
    },
    (error: unknown) => reply({ kind: 'failed', reason: reasonOf(error) }),
  );
});

seam.serve(readImage, ({ position, bytes }, reply) => {
  const piece = Buffer.allocUnsafe(bytes);
  reply(piece.subarray(0, image?.read(piece, position) ?? 0));
});
