// The load process. It parses, runs and validates untrusted input, and can be killed at any time.
import { uploadsFolder } from '#db/generations.ts';
import { Upload } from '#db/load/upload.ts';
import { standBack } from '#io/stand-back.ts';
import { resultFrameBytesMax } from '#limits.ts';
import { failureOf } from '#node/backups/failure.ts';
import { systemEffects } from '#node/node-effects.ts';
import { endWithParent } from '#node/orphan-guard.ts';
import {
  buildLoad,
  type LoadReply,
  planLoad,
  readLoad,
  startLoad,
  writeLoad,
} from '#node/seams/load-seam.ts';
import { spillInto } from '#node/spill-into.ts';
import { pipeToParent } from '#process/child.ts';
import { exitNow } from '#process/exit.ts';
import { type Method, Seam } from '#process/seam.ts';

let cleanUp = (): void => undefined;

const channel = new Seam(pipeToParent(), {
  frameBytesMax: resultFrameBytesMax,
  onClose: () => {
    cleanUp();
    exitNow(0);
  },
});

const serve = <Request, Value>(
  method: Method<Request, LoadReply<Value>>,
  work: (request: Request) => Value | Promise<Value>,
): void =>
  channel.serve(method, (request, reply) => {
    new Promise<Value>((resolve) => resolve(work(request))).then(
      (value) => reply({ kind: 'done', value }),
      (error: unknown) => reply(failureOf(error)),
    );
  });

serve(startLoad, (dataFolder) => {
  spillInto(uploadsFolder(dataFolder));
  const upload = new Upload({ dataFolder, ...systemEffects });
  cleanUp = () => upload.close();
  serve(writeLoad, (bytes) => upload.write(bytes));
  serve(planLoad, ({ replace }) => {
    const plan = upload.plan(replace);
    // A load that holds the write lock keeps its priority: other writes wait for it.
    if (plan.kind === 'replace') standBack();
    return plan;
  });
  serve(buildLoad, () => {
    endWithParent();
    return upload.build(Date.now());
  });
  channel.serve(readLoad, ({ position, bytes }, reply) => {
    const chunk = Buffer.allocUnsafe(bytes);
    reply(chunk.subarray(0, upload.read(chunk, position)));
  });
});
