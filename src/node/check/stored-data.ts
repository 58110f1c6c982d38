// What a start would find on the disk of a node that does not run. The whole Raft log is read; of
// the database only its beginning. Nothing is changed, and no lock is taken.
import { join } from 'node:path';
import { damageAdvice } from '#db/damage.ts';
import { currentDatabaseFiles, hasDatabase } from '#db/database-files.ts';
import { CodedError } from '#errors.ts';
import { type FileSystem, systemErrorCode } from '#io/file-system.ts';
import { recoverSegments } from '#log/recover-log.ts';
import { identityFileName } from '#node/identity-file.ts';
import { hasSegments } from '#node/store-memory.ts';

const magic = 'SQLite format 3\0';

const databaseText = (dataFolder: string, files: FileSystem): string => {
  if (!hasDatabase(dataFolder, files)) return 'no database yet';
  const { database } = currentDatabaseFiles(dataFolder, files);
  const file = files.open(database, 'write');
  try {
    const head = Buffer.alloc(magic.length);
    if (file.read(head, 0) === 0) return 'an empty database';
    if (head.toString('latin1') === magic) return 'a database, whose pages were not read';
  } finally {
    file.close();
  }
  throw new CodedError('storage_failed', `${database} is no database`, {
    hint: `It is damaged; ${damageAdvice}.`,
  });
};

const logText = (dataFolder: string, files: FileSystem): string => {
  const found = hasSegments(dataFolder, files)
    ? recoverSegments(files, join(dataFolder, 'raft'))
    : undefined;
  return found === undefined ? 'no log yet' : `a whole log to entry ${found.state.terms.lastIndex}`;
};

/**
 * What is stored, in words.
 *
 * @throws CodedError `log_damaged`, `data_folder_foreign`, `storage_failed`
 */
export const describeStored = (dataFolder: string, files: FileSystem): string => {
  try {
    // Fails on a file system that is read-only.
    files.open(join(dataFolder, identityFileName), 'write').close();
    return `${logText(dataFolder, files)}; ${databaseText(dataFolder, files)}`;
  } catch (cause) {
    if (cause instanceof CodedError || systemErrorCode(cause) === undefined) throw cause;
    const why = cause instanceof Error ? cause.message : '';
    throw new CodedError('storage_failed', `${dataFolder} cannot be used: ${why}`, {
      hint: 'The node must be able to read and write there: look at the mount, the owner, the disk.',
      cause,
    });
  }
};
