// What lies on the disk of a node, looked at when somebody asks.
import { join } from 'node:path';
import { databaseSizes, fileBytes } from '#db/storage/database-files.ts';
import type { FileSystem, FileSystemSpace } from '#io/file-system.ts';
import type { Sample } from '#telemetry/exposition.ts';

/** Bytes of all files right in a directory; 0 for one that is gone meanwhile. */
const bytesIn = (directory: string, files: FileSystem): number =>
  files.list(directory).reduce((sum, name) => sum + fileBytes(join(directory, name), files), 0);

/** A directory that cannot be looked at (a snapshot takes the database's place) is left out. */
export const looked = (
  look: () => Readonly<Record<string, number>>,
): Readonly<Record<string, number>> => {
  try {
    return look();
  } catch {
    return {};
  }
};

/** @param dataDirectory the node's data directory */
export const diskSamples = (
  dataDirectory: string,
  { freeBytes, totalBytes }: FileSystemSpace,
  files: FileSystem,
): readonly Sample[] => {
  const numbers = {
    stockade_disk_free_bytes: freeBytes,
    stockade_disk_total_bytes: totalBytes,
    ...looked(() => ({ stockade_log_bytes: bytesIn(join(dataDirectory, 'raft'), files) })),
    ...looked(() => {
      const { databaseBytes, logBytes } = databaseSizes(dataDirectory, files);
      return { stockade_database_bytes: databaseBytes, stockade_wal_bytes: logBytes };
    }),
  };
  return Object.entries(numbers).map(([name, value]) => ({ name, labels: {}, value }));
};
