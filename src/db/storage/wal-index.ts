// SQLite's index of the write-ahead log (the -shm file; sqlite.org/walformat.html) says which of
// its pages count, and how many are in the database file. It says both before any sync, and readers
// keep it alive from one writer to the next. Had a sync failed, the next writer would build on
// pages that the disk never got: with the index it checks none.
import type { FileSystem } from '#io/file-system.ts';

/** Both copies of its header. */
const headerBytes = 96;

/**
 * Has the next connection build the index again, of the pages whose checksums hold and with nothing
 * written back. That is what SQLite does behind a writer that died within the header.
 *
 * Only while no writer runs, and before this process opens the database: to close the file drops
 * its locks.
 */
export const forgetWalIndex = (database: string, files: FileSystem): void => {
  const path = `${database}-shm`;
  if ((files.status(path)?.bytes ?? 0) < headerBytes) return;
  const file = files.open(path, 'write');
  try {
    file.write([new Uint8Array(headerBytes)], 0);
  } finally {
    file.close();
  }
};
