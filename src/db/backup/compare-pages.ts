// Compares a copy with the live database that it was made from, page by page. That costs about a
// tenth of comparing their content hashes.
//
// While a read transaction is open, each page that it sees is either in the database file or in a
// frame of the WAL, and SQLite overwrites neither (https://sqlite.org/fileformat2.html#walformat).
// Choosing the right version of a page is left to SQLite. This finds bytes that were changed on
// their way into the copy.
import { crc32 } from 'node:zlib';
import type { OpenFile } from '#base/io/file-system.ts';

/** SQLite gives a copy its own counters there. */
const databaseHeaderBytes = 100;
const walHeaderBytes = 32;
/** Begins with the number of the page. */
const frameHeaderBytes = 24;
/** A multiple of every page size. */
const chunkBytes = 1024 * 1024;

/** The files of a database in WAL mode. */
export interface LiveFiles {
  readonly database: OpenFile;
  readonly wal: OpenFile;
}

/** Whether the source has every page of `copy`. Call it in the transaction that made the copy. */
export const hasAllPages = (source: LiveFiles, copy: OpenFile, pageBytes: number): boolean => {
  const missing = findDifferentPages(source.database, copy, pageBytes);
  const frame = Buffer.allocUnsafe(frameHeaderBytes + pageBytes);
  const walBytes = source.wal.status().bytes;
  for (let at = walHeaderBytes; missing.size > 0 && at < walBytes; at += frame.length) {
    if (source.wal.read(frame, at) < frame.length) break;
    const page = frame.readUInt32BE(0);
    if (missing.get(page) === checksumOf(page, frame.subarray(frameHeaderBytes)))
      missing.delete(page);
  }
  return missing.size === 0;
};

/** The checksums of the copy's pages that the database file lacks, by their numbers. */
const findDifferentPages = (database: OpenFile, copy: OpenFile, pageBytes: number) => {
  const different = new Map<number, number>();
  const [original, copied] = [Buffer.alloc(chunkBytes), Buffer.alloc(chunkBytes)];
  const copyBytes = copy.status().bytes;
  for (let at = 0; at < copyBytes; at += chunkBytes) {
    const length = copy.read(copied, at);
    // As SQLite does, read zeros beyond the end of the file.
    original.fill(0, database.read(original, at));
    if (copied.equals(original)) continue;
    for (let start = 0; start < length; start += pageBytes) {
      const [page, end] = [(at + start) / pageBytes + 1, start + pageBytes];
      const checksum = checksumOf(page, copied.subarray(start, end));
      if (checksum !== checksumOf(page, original.subarray(start, end)))
        different.set(page, checksum);
    }
  }
  return different;
};

const checksumOf = (page: number, content: Buffer): number =>
  crc32(page === 1 ? content.subarray(databaseHeaderBytes) : content);
