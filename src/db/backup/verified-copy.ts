// Makes the database file of a scheduled backup, and verifies it: the file has the content of the
// node's database, and passes the checks of a restore. The SHA-256 that was taken before those
// checks then stands for them, so nothing needs to open the backup again.
//
// The file keeps the internal tables that a replay needs, but not the members and users.

import { CodedError } from '#base/errors.ts';
import { type FileSystem, systemErrorCode } from '#base/io/file-system.ts';
import { hashContent } from '#db/reader/content-hash.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { configurationKey } from '#db/storage/position.ts';
import type { BackupSource } from './backup-path.ts';
import { type FileContent, verifyBackupFile } from './backup-state.ts';
import { hasAllPages } from './compare-pages.ts';
import { sha256Of } from './compression.ts';
import { damagedDatabaseError, writeBackup } from './create-backup.ts';

export interface VerifiedCopy extends FileContent {
  /** Of the whole file, hexadecimal. */
  readonly sha256: string;
}

/**
 * Writes the committed state to the new file `path`. The caller removes it on failure.
 *
 * @param beforeCopy runs in the read transaction of the copy
 * @throws CodedError `backup_invalid` if the copy differs; as {@link writeBackup}
 */
export const writeVerifiedCopy = async (
  source: BackupSource,
  path: string,
  vacuum: boolean,
  beforeCopy: (snapshot: Engine) => void,
): Promise<VerifiedCopy> => {
  // Closing a file drops the process's locks on it, so these files must outlive the connection.
  using openFiles = new DisposableStack();
  let expectedDigest: string | undefined;
  const afterCopy = (snapshot: Engine): void => {
    // A vacuum rewrites the pages, so only the content hash can show that it has lost nothing.
    if (!vacuum && isExactCopy(source, snapshot, path, openFiles)) return;
    expectedDigest = hashContent(snapshot, false).digest;
  };
  await writeBackup(source, path, { vacuum, beforeCopy, afterCopy, edit: eraseConfiguration });
  const copy = verifyCopy(path, source.files);
  if (expectedDigest === undefined || copy.digest === expectedDigest) return copy;
  throw new CodedError(
    'backup_invalid',
    'the backup does not match its source database: its content hash differs',
    { hint: "Check this node's disk and memory." },
  );
};

/** False also if a load or a snapshot has replaced the database's files meanwhile. */
const isExactCopy = (
  { dataDirectory, files }: BackupSource,
  snapshot: Engine,
  path: string,
  openFiles: DisposableStack,
): boolean => {
  const open = (name: string) => openFiles.use(files.open(name, 'read'));
  try {
    const { database } = currentDatabaseFiles(dataDirectory, files);
    const live = { database: open(database), wal: open(`${database}-wal`) };
    return hasAllPages(live, open(path), Number(snapshot.value('PRAGMA page_size')));
  } catch (error) {
    if (systemErrorCode(error) === 'ENOENT') return false;
    throw error;
  }
};

/** Clears the whole table, because its pages may hold stale copies of the row. */
const eraseConfiguration = (engine: Engine): void =>
  engine.execute(`PRAGMA secure_delete = ON;
    CREATE TEMP TABLE kept AS SELECT * FROM main._stockade_values WHERE name <> '${configurationKey}';
    DELETE FROM main._stockade_values;
    INSERT INTO main._stockade_values SELECT * FROM temp.kept;
    DROP TABLE temp.kept`);

const verifyCopy = (path: string, files: FileSystem): VerifiedCopy => {
  using file = files.open(path, 'read');
  const sha256 = sha256Of(file, file.status().bytes);
  try {
    return { ...verifyBackupFile(path, true, 'own'), sha256 };
  } catch (error) {
    // Pages are copied verbatim, so the damage is most likely in the source.
    throw error instanceof CodedError ? damagedDatabaseError(error.message) : error;
  }
};
