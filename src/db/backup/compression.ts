// Streaming gzip for backups, and the form in which a backup is uploaded to a store.

import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { constants, createGunzip, createGzip } from 'node:zlib';
import type { FileSystem } from '#io/file-system.ts';
import type { UnlinkedFile } from '#io/large-file.ts';

const gzipChunkBytes = 256 * 1024;

/** A gzip stream that is compressed on demand. */
export interface GzipChunks {
  /** Undefined at the end. */
  next(): Promise<Buffer | undefined>;
  close(): void;
}

function* iterateChunks(next: () => Buffer | undefined): Generator<Buffer> {
  for (let chunk = next(); chunk !== undefined; chunk = next()) yield chunk;
}

/** Compresses at the fastest level, because a client is waiting. */
export const gzipChunks = (next: () => Buffer | undefined): GzipChunks => {
  const source = Readable.from(iterateChunks(next), { objectMode: false });
  const gzip = createGzip({ level: constants.Z_BEST_SPEED, chunkSize: gzipChunkBytes });
  source.on('error', (error) => gzip.destroy(error));
  // The iterator listens only from its first `next`, which then reports any earlier error.
  gzip.on('error', () => undefined);
  const chunks: AsyncIterator<Buffer> = source.pipe(gzip)[Symbol.asyncIterator]();
  return {
    next: async () => {
      const chunk = await chunks.next();
      return chunk.done === true ? undefined : chunk.value;
    },
    close: () => {
      source.destroy();
      gzip.destroy();
    },
  };
};

/** The first bytes of every gzip file. */
const gzipMagic = Buffer.from([0x1f, 0x8b]);

/** Whether the bytes start with the gzip signature. */
export const isGzip = (start: Uint8Array): boolean =>
  Buffer.compare(start.subarray(0, gzipMagic.length), gzipMagic) === 0;

/** Decompresses a gzip stream. Throws if it is corrupt or truncated. */
export async function* gunzipChunks(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const source = Readable.from(chunks, { objectMode: false });
  const gunzip = createGunzip({ chunkSize: gzipChunkBytes });
  source.on('error', (error) => gunzip.destroy(error));
  try {
    for await (const chunk of source.pipe(gunzip)) yield chunk as Buffer;
  } finally {
    source.destroy();
    gunzip.destroy();
  }
}

const chunkBytes = 1024 * 1024;

/** A backup ready for upload. It allows random access, so a failed part can be sent again. */
export interface UploadableBackup extends UnlinkedFile {
  /** Hexadecimal. */
  readonly sha256: string;
}

const createChunkReader = (backup: UnlinkedFile): (() => Buffer | undefined) => {
  let at = 0;
  return () => {
    const chunk = Buffer.allocUnsafe(Math.min(chunkBytes, backup.bytes - at));
    const length = backup.read(chunk, at);
    at += length;
    return length === 0 ? undefined : chunk.subarray(0, length);
  };
};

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

async function* gzipBackup(backup: UnlinkedFile): AsyncGenerator<Buffer> {
  const gzip = gzipChunks(createChunkReader(backup));
  try {
    for (let chunk = await gzip.next(); chunk !== undefined; chunk = await gzip.next()) yield chunk;
  } finally {
    gzip.close();
  }
}

/**
 * Hashes a backup, after compressing it if asked to. Takes ownership of `backup`.
 *
 * @param path an unused name for a temporary file
 */
export const prepareForUpload = async (
  backup: UnlinkedFile,
  compress: boolean,
  path: string,
  files: FileSystem,
): Promise<UploadableBackup> => {
  if (!compress) {
    const hash = createHash('sha256');
    const next = createChunkReader(backup);
    for (let chunk = next(); chunk !== undefined; chunk = next()) hash.update(chunk);
    return { ...backup, sha256: hash.digest('hex') };
  }
  try {
    return await spool(gzipBackup(backup), path, files);
  } finally {
    backup.close();
  }
};
