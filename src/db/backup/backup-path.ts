// The temporary files of backups. This module does not load SQLite, so the node process can use it.
import { join } from 'node:path';
import type { FileSystem } from '#base/io/file-system.ts';
import type { FileEffects } from '#base/io/write-file-atomically.ts';
import { ensureDirectory } from '#db/storage/database-files.ts';
import { backupsDirectory } from '#db/storage/generations.ts';

/** The data directory to back up. */
export interface BackupSource extends FileEffects {
  readonly dataDirectory: string;
  /** For temporary files. By default the directory of all backups. */
  readonly directory?: string;
}

const nameBytes = 12;

/** A new, unique path for a temporary file or directory. */
export const newBackupPath = ({
  dataDirectory,
  files,
  random,
  directory = backupsDirectory(dataDirectory),
}: BackupSource): string => {
  ensureDirectory(directory, files);
  return join(directory, `${Buffer.from(random.bytes(nameBytes)).toString('hex')}.sqlite`);
};

/** Removes a database file with its WAL, WAL index and journal. */
export const removeBackupFile = (path: string, files: FileSystem): void => {
  for (const suffix of ['', '-wal', '-shm', '-journal']) {
    if (files.status(path + suffix) !== undefined) files.remove(path + suffix);
  }
};
