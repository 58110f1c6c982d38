// What a file or the standard input holds that is to be loaded, told by its beginning. It is read
// once, because it may be a pipe, and no more of it is held than the server takes as text.
import { resolve } from 'node:path';
import type { Readable } from 'node:stream';
import { CodedError } from '#errors.ts';
import { openStream } from '#io/file-streams.ts';
import { systemErrorCode } from '#io/file-system.ts';
import { loadTextBytesMax } from '#limits.ts';
import { uncompressed } from '#node/backups/fetch-backup.ts';
import { requireWholeFile } from '#node/backups/whole-file.ts';
import { isBeyondTextLoad } from '#node/loads/build-from-dump.ts';
import { fileError } from './transfer.ts';

/** What is to be loaded. */
export interface LoadSource {
  /** `text`: SQL that the server takes as it is; `large-dump`: SQL that it does not. */
  readonly kind: 'database' | 'text' | 'large-dump';
  /** All of it, uncompressed. @throws CodedError `backup_invalid`, `storage_failed` */
  readonly chunks: AsyncIterable<Buffer>;
}

/** As the server tells them. */
const databaseStart = 'SQLite format';

async function* chunksOf(stream: Readable, file: string): AsyncGenerator<Buffer> {
  try {
    yield* uncompressed(stream);
  } catch (error) {
    if (systemErrorCode(error)?.startsWith('Z_') !== true) throw fileError(file, error);
    const why = `${file} cannot be uncompressed: ${(error as Error).message}`;
    throw new CodedError('backup_invalid', why, {
      hint: 'Nothing was changed. Take another file.',
      cause: error,
    });
  }
}

const beginningOf = async (chunks: AsyncIterator<Buffer>): Promise<Buffer[]> => {
  const taken: Buffer[] = [];
  for (let bytes = 0; bytes <= loadTextBytesMax; ) {
    const next = await chunks.next();
    if (next.done === true) break;
    taken.push(next.value);
    bytes += next.value.length;
  }
  return taken;
};

const kindOf = (start: Buffer): LoadSource['kind'] => {
  if (start.toString('latin1', 0, databaseStart.length) === databaseStart) return 'database';
  return isBeyondTextLoad(start) ? 'large-dump' : 'text';
};

async function* joined(start: readonly Buffer[], rest: AsyncIterable<Buffer>) {
  yield* start;
  yield* rest;
}

/** Works with what `file` holds; `-` is the standard input. @throws CodedError */
export const withLoadSource = async <Value>(
  file: string,
  work: (source: LoadSource) => Promise<Value>,
): Promise<Value> => {
  if (file !== '-') await requireWholeFile(resolve(file));
  const { stream } =
    file === '-'
      ? { stream: process.stdin }
      : await openStream(resolve(file)).catch((error: unknown) => {
          throw fileError(resolve(file), error);
        });
  try {
    const rest = chunksOf(stream, file);
    const start = await beginningOf(rest);
    if (start.length === 0) {
      throw new CodedError('backup_invalid', `${file} is empty: there is nothing in it`, {
        hint: 'Nothing was changed. Take another file.',
      });
    }
    return await work({ kind: kindOf(Buffer.concat(start)), chunks: joined(start, rest) });
  } finally {
    stream.destroy();
  }
};
