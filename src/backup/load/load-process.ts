// Starts the load process and drives it from the API server.

import { decompressIfGzip } from '#backup/fetch-backup.ts';
import { rightsOf } from '#base/confinement/rights.ts';
import { CodedError, toCodedError } from '#base/errors.ts';
import { clearDirectory, systemErrorCode, systemFiles } from '#base/io/file-system.ts';
import { watchProgress } from '#base/io/hang-detection.ts';
import { crashOf } from '#base/ipc/crash.ts';
import { startJob } from '#base/ipc/job.ts';
import { killIfOrphaned } from '#base/ipc/lifecycle.ts';
import { loadBytesPerMsMin } from '#base/limits.ts';
import { describeRebuiltIndexes } from '#db/sqlite/damage.ts';
import { describeOtherForeignKeys } from '#db/storage/cluster-settings.ts';
import { uploadsDirectory } from '#db/storage/generations.ts';
import type { LoadJob } from '#protocol/backend.ts';
import { loadChecks } from './load-checks.ts';
import type { LoadService } from './load-main.ts';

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
 * @throws CodedError `storage_failed`, or `statement_too_expensive` if the process was ended
 */
export const openLoad = async (
  directory: string,
): Promise<LoadJob & { readonly exited: Promise<unknown> }> => {
  const job = startJob<LoadService>(new URL('./load-main.ts', import.meta.url), 'stockade-load', {
    checks: loadChecks,
    rights: rightsOf.load(directory),
    // It cannot lower the priority of a session of its own.
    inGroup: true,
    lostCode: 'statement_too_expensive',
  });
  const exited = job.exited.then(() => clearUploads(directory));
  /** Kills the process if the call takes too long for this amount of data. */
  const inTime = async <Reply>(call: Promise<Reply>, bytes = 0): Promise<Reply> => {
    const ms = stepDeadlineMs + bytes / loadBytesPerMsMin;
    const stopWatching = watchProgress(job.pid, { cpuMs: ms, stalledMs: ms }, job.kill);
    try {
      return await call;
    } catch (error) {
      const crash = job.channel.closed ? await crashOf(job) : undefined;
      const { code, message, details } = crash ?? toCodedError(error);
      throw new CodedError(code, message, { ...details, applied: 'no' });
    } finally {
      stopWatching();
    }
  };
  let workBytes = 0;
  const load: LoadJob = {
    receive: async (chunks, options) => {
      for await (const chunk of joinIntoBlocks(decompressUpload(joinIntoBlocks(chunks)))) {
        await inTime(job.calls.write(chunk));
        workBytes += chunk.length;
      }
      const plan = await inTime(job.calls.plan(options), workBytes);
      if (plan.kind !== 'request') workBytes = plan.bytes;
      return plan;
    },
    build: async () => {
      killIfOrphaned(job);
      const built = await inTime(job.calls.build(), workBytes);
      const { rebuiltTables, otherForeignKeys, objections, ...file } = built;
      const warnings: string[] = [];
      if (rebuiltTables.length > 0)
        warnings.push(`index_rebuilt: ${describeRebuiltIndexes(rebuiltTables)}`);
      if (otherForeignKeys !== undefined)
        warnings.push(`foreign_keys_differ: ${describeOtherForeignKeys(otherForeignKeys)}`);
      // A header has only ASCII.
      for (const text of objections)
        warnings.push(`unsafe_schema: ${text.replace(/[^ -~]/g, '?')}`);
      return {
        ...file,
        warning: warnings.join('; '),
        digest: Buffer.from(file.digest, 'hex'),
        read: (position, bytes) => inTime(job.calls.read({ position, bytes })),
      };
    },
    release: async () => {
      job.release();
      // A statement may still be running. `exited` removes the files.
      job.kill();
      await exited;
    },
  };
  try {
    await inTime(job.calls.start(directory));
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
    yield pending.length === 1 ? chunk : Buffer.concat(pending);
    pending.length = 0;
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
