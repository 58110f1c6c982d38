// Large files beside the Raft log, whose syncs every write waits for. A disk serves in turn: behind
// 300 MB that were synced at once one of these took 300 to 570 ms, and 150 to 200 behind as many
// that were removed at once (ext4 with discard). So both are done a little at a time.
import type { OpenFile } from './file-system.ts';

const mib = 1024 * 1024;
const syncEveryBytes = mib;
const dropEveryBytes = 4 * mib;

/** The same file, of which never much is unsynced. The end of it is still the caller's to sync. */
export const syncedAsWritten = (file: OpenFile): OpenFile => {
  let unsynced = 0;
  return {
    ...file,
    write: (parts, position) => {
      file.write(parts, position);
      unsynced += parts.reduce((bytes, part) => bytes + part.length, 0);
      if (unsynced < syncEveryBytes) return;
      file.syncData();
      unsynced = 0;
    },
  };
};

/** Gives back the room of a file that has no name and that nobody else reads, and closes it. */
export const dropFile = (file: OpenFile): void => {
  try {
    for (let left = file.status().bytes; left > dropEveryBytes; left -= dropEveryBytes) {
      file.truncate(left - dropEveryBytes);
    }
  } catch {
    // What is left goes at once.
  }
  file.close();
};
