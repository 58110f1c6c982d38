// Makes a snapshot: copies the database in one read transaction, lets it go, compresses the copy.
// Runs in a process of its own with a connection of its own; writers never wait for it. Everything
// is temporary: what is left on the disk when this process dies is removed by whoever looks next.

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
import { dropFile, syncedAsWritten } from '#io/large-file.ts';
import { copyDatabase } from './copy-database.ts';
import { damagedPagesQuickly, isOfTrees } from './find-damage.ts';
import { chunkBytes, chunksOf, compressionLevel, type SnapshotOffer } from './snapshot-file.ts';

/** A snapshot on this disk, without a name: it is gone when it is closed or the process ends. */
export interface MadeSnapshot {
  readonly offer: SnapshotOffer;
  /** How long the database was held in one read, milliseconds. */
  readonly readMs: number;
  /** Fills `into` from `position` on; gives how many bytes there were. */
  read(into: Uint8Array, position: number): number;
  close(): void;
}

/** What making needs. */
export interface MakeSnapshotOptions {
  readonly dataDirectory: string;
  /** Whether pages are checked here, not only by who receives them; left out: no. */
  readonly checks?: boolean;
  readonly files: FileSystem;
  /** Monotonic milliseconds. */
  readonly nowMs: () => number;
}

/**
 * Makes a snapshot of the current state.
 *
 * @throws CodedError `disk_full`, `data_directory_foreign`, `storage_failed`; else errors of SQLite
 *   and of the disk
 */
export const makeSnapshot = async (options: MakeSnapshotOptions): Promise<MadeSnapshot> => {
  const { dataDirectory, files, nowMs } = options;
  const directory = snapshotsDirectory(dataDirectory);
  emptyDirectory(directory, files);
  const copy = join(directory, 'copy.sqlite');
  const since = nowMs();
  await copyDatabase(dataDirectory, copy, 2, files);
  const readMs = nowMs() - since;
  const { index, term } = settleCopy(copy, options.checks === true);
  const path = join(directory, 'snapshot.zst');
  const snapshot = syncedAsWritten(files.create(path));
  // Without a name it cannot be left behind.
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

/** Makes the copy one file that needs no other beside it, and asks it what it holds. */
const settleCopy = (
  copy: string,
  checks: boolean,
): { readonly index: number; readonly term: number } => {
  const engine = openEngine(copy, { readonly: false, busyTimeoutMs: 0 });
  try {
    engine.execute('PRAGMA journal_mode = DELETE');
    const message = checks ? damagedPagesQuickly(engine) : undefined;
    // An index that does not fit its table may be the same on all nodes: no damage of this one.
    const code = isOfTrees(message) ? 'SQLITE_CORRUPT' : 'SQLITE_CORRUPT_INDEX';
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
