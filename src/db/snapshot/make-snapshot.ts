// Creates a snapshot by copying the database and compressing the copy. Runs in a separate process
// and never blocks the writer. Files left by a crash are removed by the next run.

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { constants, createZstdCompress } from 'node:zlib';
import { openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { MachineError, machineFault } from '#db/sqlite/machine-errors.ts';
import { emptyDirectory, snapshotsDirectory } from '#db/storage/generations.ts';
import { PositionStore } from '#db/storage/position.ts';
import type { FileSystem, OpenFile } from '#io/file-system.ts';
import { dropFile, withPeriodicSync } from '#io/large-file.ts';
import { copyDatabase } from './copy-database.ts';
import { damagedPagesQuickly, isTreeCorruption } from './find-damage.ts';
import { chunkBytes, chunksOf, compressionLevel, type SnapshotOffer } from './snapshot-file.ts';

/** An unlinked snapshot file, which disappears when it is closed or the process exits. */
export interface CreatedSnapshot {
  readonly offer: SnapshotOffer;
  /** The duration of the read transaction. */
  readonly readMs: number;
  /** Reads from `position` and returns the number of bytes read. */
  read(into: Uint8Array, position: number): number;
  close(): void;
}

export interface MakeSnapshotOptions {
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
export const makeSnapshot = async (options: MakeSnapshotOptions): Promise<CreatedSnapshot> => {
  const { dataDirectory, files, nowMs } = options;
  const directory = snapshotsDirectory(dataDirectory);
  emptyDirectory(directory, files);
  const copy = join(directory, 'copy.sqlite');
  const since = nowMs();
  await copyDatabase(dataDirectory, copy, 2, files);
  const readMs = nowMs() - since;
  const { index, term } = settleCopy(copy, options.checks === true);
  const path = join(directory, 'snapshot.zst');
  const snapshot = withPeriodicSync(files.create(path));
  // An unlinked file cannot be left behind.
  files.remove(path);
  const source = files.open(copy, 'write');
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
    files.remove(copy);
    dropFile(source);
  }
};

/** Takes the copy out of WAL mode and returns its position. */
const settleCopy = (
  copy: string,
  checks: boolean,
): { readonly index: number; readonly term: number } => {
  const engine = openEngine(copy, { readonly: false, busyTimeoutMs: 0 });
  try {
    engine.execute('PRAGMA journal_mode = DELETE');
    const message = checks ? damagedPagesQuickly(engine) : undefined;
    // An index mismatch may exist on all nodes, so it does not count as local corruption.
    const code = isTreeCorruption(message) ? 'SQLITE_CORRUPT' : 'SQLITE_CORRUPT_INDEX';
    if (message !== undefined) throw new MachineError({ code, message });
    return new PositionStore(engine).read();
  } catch (thrown) {
    const error = thrown instanceof MachineError ? thrown : sqlErrorFrom(thrown);
    throw error === undefined ? thrown : machineFault('the copy cannot be read', error);
  } finally {
    engine.close();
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
    Readable.from(chunksOf(source, rawBytes, chunkBytes), { objectMode: false }),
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
