// Streaming gzip for backups, and the form in which a backup is uploaded to a store.

import { createHash } from 'node:crypto';
import { Readable, type Transform } from 'node:stream';
import { constants, createGunzip, createGzip, gunzipSync } from 'node:zlib';
import type { FileSystem } from '#base/io/file-system.ts';
import type { UnlinkedFile } from '#base/io/large-file.ts';
import { readChunks } from '#base/io/large-file.ts';

const gzipChunkBytes = 256 * 1024;

async function* pipeThrough(
  chunks: Iterable<Buffer> | AsyncIterable<Buffer>,
  transform: Transform,
): AsyncGenerator<Buffer> {
  const source = Readable.from(chunks, { objectMode: false });
  source.on('error', (error) => transform.destroy(error));
  try {
    yield* source.pipe(transform);
  } finally {
    source.destroy();
  }
}

/** Compresses at the fastest level, because a client is waiting. */
export const gzipChunks = (chunks: Iterable<Buffer>): AsyncGenerator<Buffer> =>
  pipeThrough(chunks, createGzip({ level: constants.Z_BEST_SPEED, chunkSize: gzipChunkBytes }));

/** The first bytes of every gzip file. */
const gzipMagic = Buffer.from([0x1f, 0x8b]);

/** Whether the bytes start with the gzip signature. */
export const isGzip = (start: Uint8Array): boolean =>
  Buffer.compare(start.subarray(0, gzipMagic.length), gzipMagic) === 0;

/** Decompresses a gzip stream. Throws if it is corrupt or truncated. */
export const gunzipChunks = (chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> =>
  pipeThrough(chunks, createGunzip({ chunkSize: gzipChunkBytes }));

/** @throws if the data is invalid, or would become longer than `bytesMax` */
export const gunzipBytes = (bytes: Uint8Array, bytesMax: number): Buffer =>
  gunzipSync(bytes, { maxOutputLength: bytesMax });

/** A backup ready for upload. It allows random access, so a failed part can be sent again. */
export interface UploadableBackup extends UnlinkedFile {
  /** Hexadecimal. */
  readonly sha256: string;
}

/**
 * Writes a stream to an unlinked file, and hashes it.
 *
 * @param path an unused name for the file
 */
export const spool = async (
  chunks: AsyncIterable<Uint8Array>,
  path: string,
  files: FileSystem,
): Promise<UploadableBackup> => {
  const file = files.create(path);
  files.remove(path);
  const hash = createHash('sha256');
  let bytes = 0;
  try {
    for await (const chunk of chunks) {
      file.write([chunk], bytes);
      hash.update(chunk);
      bytes += chunk.length;
    }
  } catch (error) {
    file.close();
    throw error;
  }
  return {
    bytes,
    sha256: hash.digest('hex'),
    read: (into, position) => file.read(into, position),
    close: () => file.close(),
  };
};

/** The hexadecimal SHA-256 of the first `bytes` of a file. */
export const sha256Of = (file: Pick<UnlinkedFile, 'read'>, bytes: number): string => {
  const hash = createHash('sha256');
  for (const chunk of readChunks(file, bytes)) hash.update(chunk);
  return hash.digest('hex');
};

/**
 * Compresses a backup if asked to. Takes ownership of `backup`.
 *
 * @param path an unused name for a temporary file
 */
export const prepareForUpload = async (
  backup: UploadableBackup,
  compress: boolean,
  path: string,
  files: FileSystem,
): Promise<UploadableBackup> => {
  if (!compress) return backup;
  try {
    return await spool(gzipChunks(readChunks(backup, backup.bytes)), path, files);
  } finally {
    backup.close();
  }
};
