// Creates a snapshot by copying the database and compressing the copy. Runs in a separate process
// and never blocks the writer. Files left by a crash are removed by the next run.

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { constants, createZstdCompress } from 'node:zlib';
import type { FileSystem, OpenFile } from '#base/io/file-system.ts';
import { dropFile, readChunks, withPeriodicSync } from '#base/io/large-file.ts';
import { openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { MachineError, machineFault } from '#db/sqlite/machine-errors.ts';
import { ensureEmptyDirectory, snapshotsDirectory } from '#db/storage/generations.ts';
import { PositionStore } from '#db/storage/position.ts';
import { copyDatabase } from './copy-database.ts';
import { findPageDamageQuickly, isTreeCorruption } from './find-damage.ts';
import { chunkBytes, compressionLevel, type SnapshotOffer } from './snapshot-file.ts';

/** An unlinked snapshot file, which disappears when it is closed or the process exits. */
export interface CreatedSnapshot {
  readonly offer: SnapshotOffer;
  /** The duration of the read transaction. */
  readonly readMs: number;
  /** Reads from `position` and returns the number of bytes read. */
  read(into: Uint8Array, position: number): number;
  close(): void;
}

export interface CreateSnapshotOptions {
  readonly dataDirectory: string;
  /** Check the pages here as well as on the receiver. Off by default. */
  readonly checks?: boolean;
  readonly files: FileSystem;
  /** Monotonic milliseconds. */
  readonly nowMs: () => number;
}

/**
 * Creates a snapshot of the committed state.
 *
 * @throws CodedError `disk_full`, `data_directory_foreign`, `storage_failed`; SQLite and file
 *   system errors
 */
export const createSnapshot = async (options: CreateSnapshotOptions): Promise<CreatedSnapshot> => {
  const { dataDirectory, files, nowMs } = options;
  const directory = snapshotsDirectory(dataDirectory);
  ensureEmptyDirectory(directory, files);
  const copyPath = join(directory, 'copy.sqlite');
  const startedMs = nowMs();
  await copyDatabase(dataDirectory, copyPath, 2, files);
  const readMs = nowMs() - startedMs;
  const { index, term } = finalizeCopy(copyPath, options.checks === true);
  const path = join(directory, 'snapshot.zst');
  const snapshot = withPeriodicSync(files.create(path));
  // An unlinked file cannot be left behind.
  files.remove(path);
  const source = files.open(copyPath, 'write');
  try {
    const rawBytes = source.status().bytes;
    const { bytes, digest } = await compress(source, rawBytes, snapshot);
    const offer = { index, term, bytes, rawBytes, digest };
    return {
      offer,
      readMs,
      read: (into, position) => snapshot.read(into, position),
      close: () => dropFile(snapshot),
    };
  } finally {
    files.remove(copyPath);
    dropFile(source);
  }
};

/** Takes the copy out of WAL mode and returns its position. */
const finalizeCopy = (
  copyPath: string,
  checkPages: boolean,
): { readonly index: number; readonly term: number } => {
  using engine = openEngine(copyPath, { readonly: false });
  try {
    engine.execute('PRAGMA journal_mode = DELETE');
    const message = checkPages ? findPageDamageQuickly(engine) : undefined;
    // An index mismatch may exist on all nodes, so it does not count as local corruption.
    const code = isTreeCorruption(message) ? 'SQLITE_CORRUPT' : 'SQLITE_CORRUPT_INDEX';
    if (message !== undefined) throw new MachineError({ code, message });
    return new PositionStore(engine).read();
  } catch (thrown) {
    const error = thrown instanceof MachineError ? thrown : sqlErrorFrom(thrown);
    throw error === undefined ? thrown : machineFault('the copy cannot be read', error);
  }
};

const compress = async (
  source: OpenFile,
  rawBytes: number,
  into: OpenFile,
): Promise<{ readonly bytes: number; readonly digest: string }> => {
  const hash = createHash('sha256');
  let bytes = 0;
  await pipeline(
    Readable.from(readChunks(source, rawBytes, chunkBytes), { objectMode: false }),
    createZstdCompress({ params: { [constants.ZSTD_c_compressionLevel]: compressionLevel } }),
    async (compressed: AsyncIterable<Buffer>) => {
      for await (const chunk of compressed) {
        into.write([chunk], bytes);
        hash.update(chunk);
        bytes += chunk.length;
      }
    },
  );
  return { bytes, digest: hash.digest('hex') };
};
