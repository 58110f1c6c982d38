// Copies the database in one read transaction, without blocking the writer.
import { dirname } from 'node:path';
import type { FileSystem } from '#base/io/file-system.ts';
import { type Engine, openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles, syncFile } from '#db/storage/database-files.ts';
import { busyTimeoutMs } from '#db/storage/write-ahead-log.ts';
import { requireDiskSpace } from './snapshot-file.ts';

/** Both run in the read transaction of the copy, and may throw to cancel it. */
export interface CopyHooks {
  readonly beforeCopy?: (snapshot: Engine) => void;
  readonly afterCopy?: (snapshot: Engine) => void;
}

/**
 * Copies the committed state to a new file at `path`.
 *
 * @param spaceFactor the free space required, in multiples of the database's size
 * @throws CodedError `disk_full`, `data_directory_foreign`; SQLite and file system errors
 */
export const copyDatabase = async (
  dataDirectory: string,
  path: string,
  spaceFactor: number,
  files: FileSystem,
  { beforeCopy, afterCopy }: CopyHooks = {},
): Promise<void> => {
  const { database } = currentDatabaseFiles(dataDirectory, files);
  using engine = openEngine(database, { readonly: true, busyTimeoutMs });
  // Each page is read once.
  engine.execute('PRAGMA cache_size = -2048');
  // The first read opens the snapshot that all of the copy sees.
  engine.execute('BEGIN');
  const pages = Number(engine.value('SELECT page_count FROM temp.pragma_page_count'));
  const pageBytes = Number(engine.value('SELECT page_size FROM temp.pragma_page_size'));
  requireDiskSpace(dirname(path), spaceFactor * pages * pageBytes, files);
  beforeCopy?.(engine);
  // Syncs as the copy proceeds. One large flush at the end would stall the Raft log's syncs.
  await engine.copyTo(path, () => syncFile(path, files));
  afterCopy?.(engine);
  engine.execute('ROLLBACK');
};
