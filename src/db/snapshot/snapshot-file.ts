// Bounds of making and taking snapshots.
import { headerMagic, pageBytesFrom } from '#db/storage/database-files.ts';
import { CodedError } from '#errors.ts';
import { invariant } from '#invariant.ts';
import type { FileSystem, OpenFile } from '#io/file-system.ts';
import type { Refuse } from './check-schema.ts';

const kib = 1024;
const mib = 1024 * kib;

/** Read, compressed and written at a time: large enough for the disk, small beside the process. */
export const chunkBytes = 1 * mib;

/**
 * Level 1: a third of the time of level 3 for snapshots that are a few percent larger. The leader
 * has better things to do.
 */
export const compressionLevel = 1;

/** Memory that decompression may take for its window (2^24 bytes); level 1 needs a 32nd of it. */
export const windowLogMax = 24;

/**
 * Room that must stay on the disk beside a snapshot: a tenth of it, but no more than 1 GiB. The log
 * and the write-ahead log need it more than a snapshot does.
 */
export const freeBytesKept = 1024 * mib;
export const freeShareKept = 0.1;

// What is said of a snapshot before its bytes: which state it is, how large it is, and its digest.
// The page docs/formats/image.md describes the file.

/** Version of a snapshot's bytes: a database file, compressed with zstd. */
export const snapshotFormatVersion = 1;

/** A snapshot's particulars. */
export interface SnapshotOffer {
  /** The last entry that the database holds. */
  readonly index: number;
  readonly term: number;
  /** Bytes of the snapshot as it travels. */
  readonly bytes: number;
  /** Bytes of the database file in it. */
  readonly rawBytes: number;
  /** SHA-256 of the snapshot as it travels, hexadecimal. */
  readonly digest: string;
}

// A file in chunks, so that a large one never is in memory as a whole.

/** The first `bytes` of a file; each chunk is a buffer of its own. */
export function* chunksOf(file: OpenFile, bytes: number, chunkBytes: number): Generator<Buffer> {
  for (let at = 0; at < bytes; at += chunkBytes) {
    const chunk = Buffer.allocUnsafe(Math.min(chunkBytes, bytes - at));
    invariant(file.read(chunk, at) === chunk.length, 'a file of our own does not shrink');
    yield chunk;
  }
}

// Copies of the database (snapshots, backups) give way to everything else on the disk: none is
// begun that could fill it.

/**
 * @param share of the room that is kept free otherwise
 * @throws CodedError `disk_full` when `bytes` more would leave too little room
 */
export const requireDiskSpace = (
  directory: string,
  bytes: number,
  files: FileSystem,
  share = 1,
): void => {
  const { freeBytes, totalBytes } = files.space(directory);
  const kept = Math.floor(share * Math.min(freeBytesKept, totalBytes * freeShareKept));
  if (freeBytes - bytes >= kept) return;
  throw new CodedError(
    'disk_full',
    `a copy of the database needs ${bytes} bytes in ${directory}; ${freeBytes} are free, ${kept} must stay free`,
    { hint: 'Free some space on this disk. Snapshots for other nodes are retried automatically.' },
  );
};

// The first hundred bytes of a database file, before SQLite sees it (sqlite.org/fileformat2.html).

const headerBytes = 100;

/** @throws what `refuse` makes when this is no whole database file that needs no other */
export const checkHeader = (path: string, files: FileSystem, refuse: Refuse): void => {
  const header = Buffer.alloc(headerBytes);
  const file = files.open(path, 'read');
  let fileBytes: number;
  try {
    fileBytes = file.status().bytes;
    if (file.read(header, 0) < headerBytes) throw refuse('it is no database');
  } finally {
    file.close();
  }
  if (header.toString('latin1', 0, headerMagic.length) !== headerMagic)
    throw refuse('it is no database');
  const pageBytes = pageBytesFrom(header);
  const isPower = pageBytes >= 512 && (pageBytes & (pageBytes - 1)) === 0;
  if (!isPower) throw refuse(`its pages have ${pageBytes} bytes`);
  // 2 would mean that a write-ahead log belongs to it, and none came with it.
  if (header[18] !== 1 || header[19] !== 1) throw refuse('it is not complete by itself');
  const pages = header.readUInt32BE(28);
  if (pages * pageBytes !== fileBytes) {
    throw refuse(`its header says ${pages} pages, the file has ${fileBytes} bytes`);
  }
};
