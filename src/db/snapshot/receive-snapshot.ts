// Receives, decompresses and validates a snapshot. Runs in a separate process because the peer's
// data is untrusted. Files stay in the incoming directory until all checks have passed.

import { createHash } from 'node:crypto';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { constants, createZstdDecompress } from 'node:zlib';
import { CodedError } from '#base/errors.ts';
import { clearDirectory, type FileSystem, type OpenFile } from '#base/io/file-system.ts';
import { dropFile, readChunks, withPeriodicSync } from '#base/io/large-file.ts';
import {
  claimPath,
  databaseName,
  ensureEmptyDirectory,
  incomingDirectory,
  snapshotGeneration,
} from '#db/storage/generations.ts';
import { type CheckedSnapshot, checkSnapshot, invalidSnapshotError } from './check-snapshot.ts';
import { chunkBytes, requireDiskSpace, type SnapshotOffer, windowLogMax } from './snapshot-file.ts';

export interface ReceiveSnapshotOptions {
  readonly dataDirectory: string;
  readonly offer: SnapshotOffer;
  /** The id of the cluster that the snapshot must belong to. */
  readonly cluster: string;
  /** See `ExpectedSnapshot`. */
  readonly hasConfiguration?: boolean;
  readonly files: FileSystem;
}

/** A validated snapshot, and the name of the generation that it becomes. */
export interface ReceivedSnapshot extends CheckedSnapshot {
  readonly generation: string;
}

/** One snapshot that is being received. */
export class IncomingSnapshot {
  readonly #options: ReceiveSnapshotOptions;
  readonly #file: OpenFile;
  readonly #hash = createHash('sha256');
  #bytes = 0;

  private constructor(options: ReceiveSnapshotOptions, file: OpenFile) {
    this.#options = options;
    this.#file = file;
  }

  /** Removes the leftovers of earlier snapshots. @throws CodedError `disk_full` */
  static open(options: ReceiveSnapshotOptions): IncomingSnapshot {
    const { dataDirectory, offer, files } = options;
    const directory = incomingDirectory(dataDirectory);
    ensureEmptyDirectory(directory, files);
    requireDiskSpace(directory, offer.bytes + offer.rawBytes, files);
    const path = join(directory, 'snapshot.zst');
    const file = withPeriodicSync(files.create(path));
    // An unlinked file cannot be left behind.
    files.remove(path);
    return new IncomingSnapshot(options, file);
  }

  /**
   * Appends a chunk.
   *
   * @throws CodedError `bad_request` beyond the announced size
   */
  write(bytes: Uint8Array): void {
    if (this.#bytes + bytes.length > this.#options.offer.bytes) {
      throw invalidSnapshotError('it is longer than announced');
    }
    this.#file.write([bytes], this.#bytes);
    this.#hash.update(bytes);
    this.#bytes += bytes.length;
  }

  /**
   * Validates the complete snapshot and stores it durably, for `addReceivedGeneration`.
   *
   * @throws CodedError `bad_request` with the reason, after removing the files
   */
  async finish(): Promise<ReceivedSnapshot> {
    const { dataDirectory, offer, cluster, hasConfiguration, files } = this.#options;
    const { index, term, digest } = offer;
    const generation = snapshotGeneration(index, term);
    const database = join(incomingDirectory(dataDirectory), generation, databaseName);
    try {
      if (this.#bytes !== offer.bytes) throw invalidSnapshotError('it is shorter than announced');
      if (this.#hash.digest('hex') !== digest)
        throw invalidSnapshotError('its digest does not match');
      files.create(claimPath(dataDirectory, generation)).close();
      files.createDirectory(dirname(database));
      await this.#decompress(database);
      const checked = checkSnapshot(database, { index, term, cluster, hasConfiguration }, files);
      files.syncDirectory(dirname(database));
      return { ...checked, generation };
    } catch (error) {
      this.clear();
      throw error;
    }
  }

  /** Removes the temporary files and the claim. A generation that was added stays. */
  clear(): void {
    clearDirectory(incomingDirectory(this.#options.dataDirectory), this.#options.files);
  }

  async #decompress(path: string): Promise<void> {
    const { offer, files } = this.#options;
    const database = withPeriodicSync(files.create(path));
    let bytes = 0;
    try {
      await pipeline(
        Readable.from(readChunks(this.#file, offer.bytes, chunkBytes), { objectMode: false }),
        createZstdDecompress({
          chunkSize: chunkBytes,
          params: { [constants.ZSTD_d_windowLogMax]: windowLogMax },
        }),
        async (chunks: AsyncIterable<Buffer>) => {
          for await (const chunk of chunks) {
            if (bytes + chunk.length > offer.rawBytes) {
              throw invalidSnapshotError('it unpacks to more than announced');
            }
            database.write([chunk], bytes);
            bytes += chunk.length;
          }
        },
      ).catch((cause: unknown) => {
        throw cause instanceof CodedError
          ? cause
          : invalidSnapshotError('it cannot be unpacked', cause);
      });
      if (bytes !== offer.rawBytes) throw invalidSnapshotError('it unpacks to less than announced');
      database.syncData();
    } finally {
      database.close();
      dropFile(this.#file);
    }
  }
}
