// Writes and deletes large files incrementally, so that they do not delay Raft log syncs. Syncing
// 300 MB at once delayed one by 300 to 570 ms, and deleting as much by 150 to 200 ms (ext4 with
// discard).

import { invariant } from '#base/invariant.ts';
import type { FileSystem, OpenFile } from './file-system.ts';
import { countBulk } from './garbage-collector.ts';

const mib = 1024 * 1024;
const syncEveryBytes = mib;
const truncateStepBytes = 4 * mib;

/** Wraps a file to sync after every MiB. The caller must do the final sync. */
export const withPeriodicSync = (file: OpenFile): OpenFile => {
  let unsyncedBytes = 0;
  return {
    ...file,
    write: (parts, position) => {
      file.write(parts, position);
      unsyncedBytes += parts.reduce((bytes, part) => bytes + part.length, 0);
      if (unsyncedBytes < syncEveryBytes) return;
      file.syncData();
      unsyncedBytes = 0;
    },
  };
};

/** Shrinks an unlinked file by one step. Returns false when it should just be closed. */
const truncateStep = (file: OpenFile): boolean => {
  try {
    const { bytes } = file.status();
    if (bytes <= truncateStepBytes) return false;
    file.truncate(bytes - truncateStepBytes);
    return true;
  } catch {
    return false;
  }
};

/** Incrementally frees and closes an unlinked file that has no other readers. */
export const dropFile = (file: OpenFile): void => {
  while (truncateStep(file));
  file.close();
};

/** A file without a name, which disappears when it is closed or the process exits. */
export interface UnlinkedFile {
  readonly bytes: number;
  /** Reads from `position` and returns the number of bytes read. */
  read(into: Uint8Array, position: number): number;
  close(): void;
}

/** Opens a file and removes its name. */
export const openUnlinked = (path: string, files: FileSystem): UnlinkedFile => {
  const file = files.open(path, 'write');
  files.remove(path);
  return {
    bytes: file.status().bytes,
    read: (into, position) => file.read(into, position),
    close: () => dropFile(file),
  };
};

/** Limits open descriptors. Beyond it the oldest file is closed immediately. */
const droppedMax = 64;

/** Like `dropFile`, but the caller drives the steps. */
export class DroppedFiles {
  readonly #files: OpenFile[] = [];

  get isEmpty(): boolean {
    return this.#files.length === 0;
  }

  /** Takes ownership of a writable file that has no other readers and is about to be unlinked. */
  add(file: OpenFile): void {
    if (file.status().bytes > truncateStepBytes) this.#files.push(file);
    else file.close();
    if (this.#files.length > droppedMax) this.#files.shift()?.close();
  }

  /** Frees one slice. Returns whether more remains. */
  step(): boolean {
    const [file] = this.#files;
    // Do not truncate a file that still has a hard link.
    const isUnlinked = file?.status().links === 0;
    if (file !== undefined && !(isUnlinked && truncateStep(file))) this.#files.shift()?.close();
    return !this.isEmpty;
  }

  /** Frees all remaining files immediately. */
  close(): void {
    for (const file of this.#files.splice(0)) file.close();
  }
}

/** Reads the first `bytes` of a file, each chunk into a new buffer. */
export function* readChunks(
  file: Pick<OpenFile, 'read'>,
  bytes: number,
  chunkBytes = mib,
): Generator<Buffer> {
  for (let at = 0; at < bytes; at += chunkBytes) {
    countBulk(chunkBytes);
    const chunk = Buffer.allocUnsafe(Math.min(chunkBytes, bytes - at));
    invariant(file.read(chunk, at) === chunk.length, 'a file does not shrink while it is read');
    yield chunk;
  }
}
