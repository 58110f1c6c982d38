// SQLite's index of the write-ahead log (the -shm file; sqlite.org/walformat.html) says how much of
// the log is in the database file. Behind a checkpoint that did not reach the end it says so before
// any sync, and readers keep it alive from one writer to the next. Had that sync failed, the next
// writer would pass over pages that the disk never got, and then begin the log anew.
import type { FileSystem } from '#io/file-system.ts';

/** In this machine's numbers of four bytes: the last frame, and the last that is written back. */
const [lastFrameAt, writtenBackAt] = [4, 24];

/** Both copies of its header. */
const headerBytes = 96;

/**
 * Has the next connection build the index anew, with nothing written back, if a checkpoint is half
 * done. That is what SQLite does behind a writer that died within the header.
 *
 * Only while no writer runs, and before this process opens the database: to close the file drops
 * its locks.
 */
export const forgetHalfCheckpoint = (database: string, files: FileSystem): void => {
  const path = `${database}-shm`;
  const numbers = new Uint32Array(writtenBackAt + 1);
  if ((files.status(path)?.bytes ?? 0) < numbers.byteLength) return;
  const file = files.open(path, 'write');
  try {
    file.read(new Uint8Array(numbers.buffer), 0);
    const writtenBack = numbers[writtenBackAt];
    if (writtenBack === 0 || writtenBack === numbers[lastFrameAt]) return;
    file.write([new Uint8Array(headerBytes)], 0);
  } finally {
    file.close();
  }
};
