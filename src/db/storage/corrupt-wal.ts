// SQLite takes the first frame of its write-ahead log whose checksum fails for the end. That is
// right behind a cut of power. But where a frame has rotted that was synced and written back, the
// frames before it are laid over a database file that is further: the applied index is an old one,
// other pages are not, and entries would be applied twice without any error. The index of the log
// says how many frames were written back (sqlite.org/walformat.html; fileformat.html, 4.1).

import { machineFault } from '#db/sqlite/machine-errors.ts';
import type { FileSystem, OpenFile } from '#io/file-system.ts';
import { type DatabasePaths, fileBytes } from './database-files.ts';
import { WalTail } from './wal-tail.ts';

const saltBytes = 8;
const [saltInIndex, saltInLog, saltInFirstFrame, writtenInIndex] = [32, 16, 40, 96];

const readAt = (file: OpenFile, bytes: number, position: number): Buffer => {
  const read = Buffer.alloc(bytes);
  file.read(read, position);
  return read;
};

/** True also for an index of another log: one of the two may be older behind a cut of power. */
const hasWrittenFrames = (log: OpenFile, index: Buffer): boolean => {
  const tail = new WalTail(log);
  // A header that is damaged does not tell whose it is; the frame in the same sector does.
  const salt = readAt(log, saltBytes, tail.position.salts === '' ? saltInFirstFrame : saltInLog);
  // The index has the byte order of this machine.
  const [written = 0] = new Uint32Array(Uint8Array.from(index.subarray(writtenInIndex)).buffer);
  const isOfThisLog =
    index.readUInt32BE(0) !== 0 &&
    salt.equals(index.subarray(saltInIndex, saltInIndex + saltBytes));
  if (written === 0 || !isOfThisLog) return true;
  // Only whole transactions are written back.
  while (tail.position.frames < written) if (tail.next() === undefined) return false;
  return true;
};

/**
 * Only where `forgetWalIndex` may be called, and before it.
 *
 * @throws CodedError `storage_failed` as for a damaged database
 */
export const refuseRottedLog = (paths: DatabasePaths, files: FileSystem): void => {
  const indexPath = `${paths.database}-shm`;
  if (fileBytes(indexPath, files) === 0 || fileBytes(paths.writeAheadLog, files) === 0) return;
  const [index, log] = [files.open(indexPath, 'read'), files.open(paths.writeAheadLog, 'read')];
  try {
    if (hasWrittenFrames(log, readAt(index, writtenInIndex + 4, 0))) return;
  } finally {
    index.close();
    log.close();
  }
  throw machineFault(paths.writeAheadLog, {
    code: 'SQLITE_CORRUPT',
    message: 'what was written back from it cannot be read any more',
  });
};
