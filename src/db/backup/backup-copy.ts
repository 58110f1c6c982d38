// Each backup works on a private copy of the database, so that several can run at once and a slow
// client blocks nothing.
import { join } from 'node:path';
import { copyDatabase } from '#db/snapshot/copy-database.ts';
import { type Engine, openEngine } from '#db/sqlite/connection.ts';
import { ensureDirectory } from '#db/storage/database-files.ts';
import { backupsDirectory } from '#db/storage/generations.ts';
import type { FileSystem } from '#io/file-system.ts';
import type { Random } from '#io/random.ts';

/** The data directory to back up. */
export interface BackupSource {
  readonly dataDirectory: string;
  readonly files: FileSystem;
  readonly random: Random;
  /** Prefix of the temporary files, by which they are removed if the process is killed. */
  readonly prefix?: string;
}

const nameBytes = 12;

/** A new, unique path for a temporary file. */
export const newBackupPath = ({
  dataDirectory,
  files,
  random,
  prefix = '',
}: BackupSource): string => {
  const directory = backupsDirectory(dataDirectory);
  ensureDirectory(directory, files);
  return join(directory, `${prefix}${Buffer.from(random.bytes(nameBytes)).toString('hex')}.sqlite`);
};

/** Removes a database file with its WAL, WAL index and journal. */
export const removeBackupFile = (path: string, files: FileSystem): void => {
  for (const suffix of ['', '-wal', '-shm', '-journal']) {
    if (files.status(path + suffix) !== undefined) files.remove(path + suffix);
  }
};

/**
 * Copies the database and opens the copy with syncs off. Parameters and errors are those of {@link
 * copyDatabase}.
 */
export const openBackupCopy = async (
  source: BackupSource,
  path: string,
  spaceFactor: number,
  inspect?: (snapshot: Engine) => void,
): Promise<Engine> => {
  await copyDatabase(source.dataDirectory, path, spaceFactor, source.files, inspect);
  const engine = openEngine(path, { readonly: false });
  try {
    engine.execute(
      'PRAGMA journal_mode = DELETE; PRAGMA synchronous = OFF; PRAGMA foreign_keys = OFF',
    );
    return engine;
  } catch (thrown) {
    engine.close();
    throw thrown;
  }
};
