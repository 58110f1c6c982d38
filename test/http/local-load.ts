// A load in the test's process. Starting the load process costs more than most loads do.
import { systemEffects } from '#base/io/effects.ts';
import type { RequestLimits } from '#db/load/scan-script.ts';
import { Upload } from '#db/load/upload.ts';
import type { LoadJob } from '#protocol/backend.ts';
import type { LocalBackend } from './local-backend.ts';

/** With these, a test needs little text for a long load. */
export const smallRequestLimits: RequestLimits = { bytesMax: 16_384, statementsMax: 100 };

/** A replacement for the backend's `openLoad`. */
export const localLoadsIn =
  ({ directory }: LocalBackend, requestLimits?: RequestLimits): LocalBackend['openLoad'] =>
  async () =>
    loadJobOf(new Upload({ ...systemEffects, dataDirectory: directory, requestLimits }));

/** Does with an upload what the load process does. */
export const loadJobOf = (upload: Upload): LoadJob => {
  let isOpen = true;
  return {
    receive: async (chunks, options) => {
      for await (const chunk of chunks) upload.write(chunk);
      return upload.plan(options);
    },
    build: async () => {
      const file = await upload.build(Date.now());
      const read = (position: number, bytes: number) => {
        const into = Buffer.alloc(bytes);
        return Promise.resolve(into.subarray(0, upload.read(into, position)));
      };
      return { ...file, warning: '', digest: Buffer.from(file.digest, 'hex'), read };
    },
    release: () => {
      if (isOpen) upload.close();
      isOpen = false;
      return Promise.resolve();
    },
  };
};
