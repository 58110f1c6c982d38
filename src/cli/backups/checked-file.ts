// A backup on this machine, uncompressed and checked, in a directory of its own that is gone
// afterwards.
import { resolve } from 'node:path';
import {
  contentInPlace,
  type FetchedContent,
  fetchBackup,
  fetchChunks,
} from '#backup/fetch-backup.ts';
import type { BackupStore } from '#backup/store/backup-store.ts';
import { withTemporaryFile } from '#cli/temporary-file.ts';
import { openStream } from '#io/file-streams.ts';
import { systemFiles } from '#io/file-system.ts';

const gzipStart = Buffer.from([0x1f, 0x8b]);

/** Whether a file is compressed; false for what cannot be read: whoever reads it says so. */
const isGzipFile = (path: string): boolean => {
  if (path === '-' || systemFiles.status(resolve(path))?.kind !== 'file') return false;
  const file = systemFiles.open(resolve(path), 'read');
  try {
    const start = Buffer.alloc(gzipStart.length);
    return file.read(start, 0) === gzipStart.length && start.equals(gzipStart);
  } finally {
    file.close();
  }
};

/**
 * Works with a copy of a database file, uncompressed and sound. @throws CodedError `backup_invalid`
 */
const withUncompressed = <Value>(
  file: string,
  work: (path: string, content: FetchedContent) => Promise<Value>,
): Promise<Value> =>
  withTemporaryFile(async (path) => {
    const { stream } = await openStream(resolve(file));
    const content = await fetchChunks(stream, undefined, path, systemFiles);
    return work(path, content);
  });

/** What a backup holds, compressed or not, as it lies there. @throws CodedError `backup_invalid` */
export const contentOfBackup = (file: string): Promise<Pick<FetchedContent, 'rows' | 'digest'>> =>
  isGzipFile(file)
    ? withUncompressed(file, (_path, content) => Promise.resolve(content))
    : Promise.resolve().then(() => contentInPlace(resolve(file)));

/** Works with a backup out of a store. @throws CodedError `backup_invalid`, `not_found` */
export const withFetched = <Value>(
  store: BackupStore,
  wanted: string | undefined,
  work: (path: string, name: string) => Promise<Value>,
): Promise<Value> =>
  withTemporaryFile(async (path) => {
    const { name } = await fetchBackup(store, wanted, path, systemFiles);
    return work(path, name);
  });
