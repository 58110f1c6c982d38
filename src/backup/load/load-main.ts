// The load process. It parses, runs and validates untrusted input, and can be killed at any time.

import { Upload } from '#db/load/upload.ts';
import { setTempDirectory } from '#db/sqlite/connection.ts';
import { uploadsDirectory } from '#db/storage/generations.ts';
import { systemEffects } from '#io/effects.ts';
import { lowerPriority } from '#io/proc.ts';
import type { Method } from '#ipc/channel.ts';
import { serveJob, toJobFailure } from '#ipc/job.ts';
import { buildLoad, type LoadReply, planLoad, readLoad, startLoad, writeLoad } from './load-rpc.ts';

let cleanUp = (): void => undefined;

const channel = serveJob(() => cleanUp());

const serve = <Request, Value>(
  method: Method<Request, LoadReply<Value>>,
  work: (request: Request) => Value | Promise<Value>,
): void =>
  channel.serve(method, (request, reply) => {
    new Promise<Value>((resolve) => resolve(work(request))).then(
      (value) => reply({ kind: 'done', value }),
      (error: unknown) => reply(toJobFailure(error)),
    );
  });

serve(startLoad, (dataDirectory) => {
  setTempDirectory(uploadsDirectory(dataDirectory));
  const upload = new Upload({ dataDirectory, ...systemEffects });
  cleanUp = () => upload.close();
  serve(writeLoad, (bytes) => upload.write(bytes));
  serve(planLoad, ({ replace }) => {
    const plan = upload.plan(replace);
    // A load that holds the write lock keeps its priority: other writes wait for it.
    if (plan.kind === 'replace') lowerPriority();
    return plan;
  });
  serve(buildLoad, () => upload.build(Date.now()));
  channel.serve(readLoad, ({ position, bytes }, reply) => {
    const chunk = Buffer.allocUnsafe(bytes);
    reply(chunk.subarray(0, upload.read(chunk, position)));
  });
});
