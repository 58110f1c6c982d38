// Starts the load process and drives it from the API server.
import { fileURLToPath } from 'node:url';
import { clearFolder, uploadsFolder } from '#db/generations.ts';
import { CodedError } from '#errors.ts';
import type { LoadJob } from '#http/backend.ts';
import { systemErrorCode, systemFiles } from '#io/file-system.ts';
import { loadBytesPerMsMin, resultFrameBytesMax } from '#limits.ts';
import { errorOf } from '#node/backups/failure.ts';
import { uncompressed } from '#node/backups/fetch-backup.ts';
import { letGo } from '#node/let-go.ts';
import {
  buildLoad,
  type LoadReply,
  planLoad,
  readLoad,
  startLoad,
  writeLoad,
} from '#node/seams/load-seam.ts';
import { spawnChild } from '#process/child.ts';
import { Seam } from '#process/seam.ts';

const program = fileURLToPath(new URL('./load-main.ts', import.meta.url));

/** No core files, and address space in KiB: a file of a user must not take all memory. */
const limits = 'ulimit -c 0; ulimit -v 16000000';

/** For every call; those that go through all the data get more in proportion. */
const stepDeadlineMs = 120_000;

/** A process that was let go of removes its files; by then it is killed. */
const cleanUpMs = 60_000;

const gone = (cause: unknown): CodedError =>
  new CodedError('storage_failed', 'the load process ended', {
    cause,
    applied: 'no',
    hint: 'The input may need too much memory or time; see the log.',
  });

/** Of a process that was killed. What the disk refuses to remove is tried again by the next. */
const clearUploads = (folder: string): void => {
  try {
    clearFolder(uploadsFolder(folder), systemFiles);
  } catch (error) {
    if (systemErrorCode(error) === undefined) throw error;
  }
};

/** @throws CodedError `storage_failed` */
export const openLoad = async (
  folder: string,
): Promise<LoadJob & { readonly ended: Promise<unknown> }> => {
  const child = spawnChild({
    file: program,
    execArguments: ['--max-semi-space-size=8'],
    title: 'stockade-load',
    takesHandle: false,
    shellLimits: limits,
  });
  const seam = new Seam(child.stream, {
    frameBytesMax: resultFrameBytesMax,
    onClose: () => undefined,
  });
  const release = letGo(child, seam, cleanUpMs);
  const asked = async <Reply>(reply: Promise<Reply>, bytes = 0): Promise<Reply> => {
    const timer = setTimeout(
      () => child.kill(),
      Math.min(stepDeadlineMs + bytes / loadBytesPerMsMin, 2 ** 31 - 1),
    );
    try {
      return await reply;
    } catch (error) {
      throw gone(error);
    } finally {
      clearTimeout(timer);
    }
  };
  const ended = child.ended.then(() => clearUploads(folder));
  const call = async <Value>(pending: Promise<LoadReply<Value>>, bytes = 0): Promise<Value> => {
    const reply = await asked(pending, bytes);
    if (reply.kind === 'failed') throw errorOf(reply, { applied: 'no' });
    return reply.value;
  };
  let workBytes = 0;
  const load: LoadJob = {
    receive: async (chunks, replace) => {
      for await (const chunk of inBlocks(decompressed(inBlocks(chunks)))) {
        await call(seam.ask(writeLoad, chunk));
        workBytes += chunk.length;
      }
      const plan = await call(seam.ask(planLoad, { replace }), workBytes);
      if (plan.kind !== 'request') workBytes = plan.bytes;
      return plan;
    },
    build: async () => {
      const built = await call(seam.ask(buildLoad, undefined), workBytes);
      return {
        ...built,
        digest: Buffer.from(built.digest, 'hex'),
        read: (position, bytes) => asked(seam.ask(readLoad, { position, bytes })),
      };
    },
    release: async () => {
      release();
      await ended;
    },
  };
  try {
    await call(seam.ask(startLoad, folder));
    return { ...load, ended };
  } catch (error) {
    // The next one may begin when this is thrown, in the same folder.
    await load.release();
    throw error;
  }
};

const blockBytes = 256 * 1024;

/** Joins small chunks: each block costs a round trip, and the first must show the file type. */
async function* inBlocks(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const held: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of chunks) {
    held.push(chunk);
    bytes += chunk.length;
    if (bytes < blockBytes) continue;
    yield Buffer.concat(held.splice(0));
    bytes = 0;
  }
  if (bytes > 0) yield Buffer.concat(held);
}

async function* decompressed(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  try {
    yield* uncompressed(chunks);
  } catch (cause) {
    if (systemErrorCode(cause)?.startsWith('Z_') !== true) throw cause;
    throw new CodedError('bad_request', 'the gzip data is truncated or corrupt', {
      hint: 'Nothing was changed.',
      applied: 'no',
      cause,
    });
  }
}
