// What a start would find on the disk of a node that does not run. The whole Raft log is read; of
// the database only its beginning, so the two are not compared. Nothing is changed, and no
// lock is taken.
import { join } from 'node:path';
import { identityFileName } from '#data-directory/identity-file.ts';
import { hasSegments } from '#data-directory/store-memory.ts';
import { damageAdvice } from '#db/sqlite/damage.ts';
import { currentDatabaseFiles, hasDatabase } from '#db/storage/database-files.ts';
import { headerMagic } from '#db/storage/page-size.ts';
import { CodedError } from '#errors.ts';
import { type FileSystem, systemErrorCode } from '#io/file-system.ts';
import { recoverSegments } from '#log/recover-log.ts';

/** The smallest page of SQLite; a file has whole ones, whatever crash it has met. */
const sectorBytes = 512;

/** Whether there is one that has anything in it. */
const isFilled = (dataFolder: string, files: FileSystem): boolean => {
  if (!hasDatabase(dataFolder, files)) return false;
  const { database } = currentDatabaseFiles(dataFolder, files);
  const file = files.open(database, 'write');
  try {
    const head = Buffer.alloc(sectorBytes);
    const bytes = file.read(head, 0);
    if (bytes === 0) return false;
    if (bytes === sectorBytes && head.toString('latin1').startsWith(headerMagic)) return true;
  } finally {
    file.close();
  }
  throw new CodedError('storage_failed', `${database} is no database`, {
    hint: `It is damaged; ${damageAdvice}.`,
  });
};

const storedText = (dataFolder: string, files: FileSystem): string => {
  const log = hasSegments(dataFolder, files)
    ? recoverSegments(files, join(dataFolder, 'raft'))?.state
    : undefined;
  const logText = log === undefined ? 'no log yet' : `a whole log to entry ${log.terms.lastIndex}`;
  if (isFilled(dataFolder, files)) return `${logText}; a database, which was not read`;
  if (log === undefined || log.terms.trimmedIndex === 0) return `${logText}; no database yet`;
  throw new CodedError('storage_failed', `the database of ${dataFolder} is missing or empty`, {
    hint: `The log has no more all that it held; ${damageAdvice}.`,
  });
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
    return storedText(dataFolder, files);
  } catch (cause) {
    if (cause instanceof CodedError || systemErrorCode(cause) === undefined) throw cause;
    const why = cause instanceof Error ? cause.message : '';
    throw new CodedError('storage_failed', `${dataFolder} cannot be used: ${why}`, {
      hint: 'The node must be able to read and write there: look at the mount, the owner, the disk.',
      cause,
    });
  }
};
