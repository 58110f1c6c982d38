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

/** Gives back one step of the space of a file without a name; false: closing gives the rest. */
const cutShorter = (file: OpenFile): boolean => {
  try {
    const { bytes } = file.status();
    if (bytes <= dropEveryBytes) return false;
    file.truncate(bytes - dropEveryBytes);
    return true;
  } catch {
    return false;
  }
};

/** Gives back the space of a file that has no name and that nobody else reads, and closes it. */
export const dropFile = (file: OpenFile): void => {
  while (cutShorter(file));
  file.close();
};

/** Each is held open; of more the oldest goes at once. */
const droppedMax = 64;

/** As `dropFile`, for whoever has other work to do between the steps. */
export class DroppedFiles {
  readonly #files: OpenFile[] = [];

  get isEmpty(): boolean {
    return this.#files.length === 0;
  }

  /** Takes over a file, open for writing, that nobody else reads and whose name goes next. */
  add(file: OpenFile): void {
    if (file.status().bytes > dropEveryBytes) this.#files.push(file);
    else file.close();
    if (this.#files.length > droppedMax) this.#files.shift()?.close();
  }

  /** One step; whether there is more to do. */
  step(): boolean {
    const [file] = this.#files;
    // Somebody may have given it another name, to keep it.
    const isGone = file?.status().links === 0;
    if (file !== undefined && !(isGone && cutShorter(file))) this.#files.shift()?.close();
    return !this.isEmpty;
  }

  /** All that is left goes at once. */
  close(): void {
    for (const file of this.#files.splice(0)) file.close();
  }
}
