// A backup store in a local or mounted directory. Objects are written to a temporary file, synced
// and renamed.
import { join } from 'node:path';
import { CodedError, messageOf } from '#base/errors.ts';
import { type FileSystem, followLink, isDiskFull, systemErrorCode } from '#base/io/file-system.ts';
import { readChunks } from '#base/io/large-file.ts';
import { writeAccessHint } from '#base/io/write-access.ts';
import type { BackupStore, UploadSource } from './backup-store.ts';
import { StoreError } from './store-error.ts';

const chunkBytes = 1024 * 1024;
const partSuffix = '.part';

const directoryHint = 'Create the directory, owned by the user that the server runs as.';
const accessHint = `Check that the directory's mode and mount allow writing. ${writeAccessHint}`;
const diskHint = 'Check the disk or mount that holds the directory.';
const objectHint = 'Check that the file was not deleted, and that this user may read it.';

/** The file is another user's, or its blocks are unreadable. */
const refusals = /^(?:EACCES|EPERM|EIO)$/;

const storeError = (path: string, cause: unknown, hint: string): CodedError => {
  const message = `${path} cannot be used: ${messageOf(cause)}`;
  if (isDiskFull(cause)) {
    return new CodedError('disk_full', message, { hint: 'Free some disk space.', cause });
  }
  const failure = refusals.test(systemErrorCode(cause) ?? '') ? 'refused' : 'other';
  return new StoreError(failure, message, { hint, cause });
};

const copyInto = (
  path: string,
  file: UploadSource,
  files: FileSystem,
  onProgress: (bytes: number) => void,
): void => {
  using target = files.create(path);
  const chunk = Buffer.allocUnsafe(chunkBytes);
  for (let offset = 0; offset < file.bytes;) {
    const length = file.read(chunk, offset);
    target.write([chunk.subarray(0, length)], offset);
    offset += length;
    onProgress(offset);
  }
  target.syncData();
};

/** The directory must exist: after a failed mount, creating it would use the wrong disk. */
export const openDirectoryStore = (directory: string, files: FileSystem): BackupStore => {
  const inDirectory = <Value>(work: () => Value): Value => {
    try {
      if (files.status(followLink(directory))?.kind === 'directory') return work();
    } catch (error) {
      const isDenied = ['EROFS', 'EACCES', 'EPERM'].includes(systemErrorCode(error) ?? '');
      throw storeError(directory, error, isDenied ? accessHint : diskHint);
    }
    throw storeError(directory, new Error('no such directory'), directoryHint);
  };
  const removeIfExists = (path: string): void => {
    if (files.status(path) !== undefined) files.remove(path);
  };
  return {
    description: directory,
    list: async () =>
      inDirectory(() =>
        files.list(directory).flatMap((name) => {
          const status = files.status(join(directory, name));
          return status?.kind === 'file' ? [{ name, bytes: status.bytes }] : [];
        }),
      ),
    put: async (name, file, onProgress = () => undefined) =>
      inDirectory(() => {
        const path = join(directory, name);
        removeIfExists(path + partSuffix);
        try {
          copyInto(path + partSuffix, file, files, onProgress);
          files.rename(path + partSuffix, path);
        } catch (error) {
          removeIfExists(path + partSuffix);
          throw error;
        }
        files.syncDirectory(directory);
      }),
    get: async function* (name, { start = 0, end = Number.POSITIVE_INFINITY } = {}) {
      try {
        using file = files.open(join(directory, name), 'read');
        const read = (into: Uint8Array, position: number) => file.read(into, start + position);
        yield* readChunks({ read }, Math.min(end, file.status().bytes) - start);
      } catch (error) {
        throw storeError(join(directory, name), error, objectHint);
      }
    },
    remove: async (name) =>
      inDirectory(() => {
        removeIfExists(join(directory, name));
        files.syncDirectory(directory);
      }),
    close: () => undefined,
  };
};
