// Starts the load process and drives it from the API server.

import { decompressIfGzip } from '#backup/fetch-backup.ts';
import { clearDirectory, uploadsDirectory } from '#db/storage/generations.ts';
import { CodedError } from '#errors.ts';
import { systemErrorCode, systemFiles } from '#io/file-system.ts';
import type { Method } from '#ipc/channel.ts';
import { startJob } from '#ipc/job.ts';
import { killIfOrphaned } from '#ipc/lifecycle.ts';
import { loadBytesPerMsMin } from '#limits.ts';
import type { LoadJob } from '#protocol/backend.ts';
import { buildLoad, planLoad, readLoad, startLoad, writeLoad } from './load-rpc.ts';

/** The base deadline of a call. Calls that process all the data get more, by size. */
const stepDeadlineMs = 120_000;

/** Removes the files of a killed process. If that fails, the next load tries again. */
const clearUploads = (directory: string): void => {
  try {
    clearDirectory(uploadsDirectory(directory), systemFiles);
  } catch (error) {
    if (systemErrorCode(error) === undefined) throw error;
  }
};

/**
 * Starts a load process for a data directory. `exited` resolves when the process has exited and its
 * files are removed.
 *
 * @throws CodedError `storage_failed`
 */
export const openLoad = async (
  directory: string,
): Promise<LoadJob & { readonly exited: Promise<unknown> }> => {
  const job = startJob(new URL('./load-main.ts', import.meta.url), 'stockade-load');
  const exited = job.exited.then(() => clearUploads(directory));
  const call = <Request, Reply extends object>(
    method: Method<Request, Reply>,
    request: Request,
    bytes = 0,
  ) =>
    job
      .call(method, request, stepDeadlineMs + bytes / loadBytesPerMsMin)
      .catch((error: unknown) => {
        if (!(error instanceof CodedError)) throw error;
        throw new CodedError(error.code, error.message, { ...error.details, applied: 'no' });
      });
  let workBytes = 0;
  const load: LoadJob = {
    receive: async (chunks, replace) => {
      for await (const chunk of joinIntoBlocks(decompressUpload(joinIntoBlocks(chunks)))) {
        await call(writeLoad, chunk);
        workBytes += chunk.length;
      }
      const { value: plan } = await call(planLoad, { replace }, workBytes);
      if (plan.kind !== 'request') workBytes = plan.bytes;
      return plan;
    },
    build: async () => {
      killIfOrphaned(job);
      const { value: file } = await call(buildLoad, undefined, workBytes);
      return {
        ...file,
        digest: Buffer.from(file.digest, 'hex'),
        read: (position, bytes) => call(readLoad, { position, bytes }),
      };
    },
    release: async () => {
      job.release();
      await exited;
    },
  };
  try {
    await call(startLoad, directory);
    return { ...load, exited };
  } catch (error) {
    // Wait for cleanup, because the next load uses the same directory.
    await load.release();
    throw error;
  }
};

const blockBytes = 256 * 1024;

/** Joins small chunks: each block costs a round trip, and the first must show the file type. */
async function* joinIntoBlocks(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const pending: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of chunks) {
    pending.push(chunk);
    bytes += chunk.length;
    if (bytes < blockBytes) continue;
    yield Buffer.concat(pending.splice(0));
    bytes = 0;
  }
  if (bytes > 0) yield Buffer.concat(pending);
}

async function* decompressUpload(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  try {
    yield* decompressIfGzip(chunks);
  } catch (cause) {
    if (systemErrorCode(cause)?.startsWith('Z_') !== true) throw cause;
    throw new CodedError('bad_request', 'the gzip data is truncated or corrupt', {
      hint: 'Nothing was changed.',
      applied: 'no',
      cause,
    });
  }
}
