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
const isFilled = (dataDirectory: string, files: FileSystem): boolean => {
  if (!hasDatabase(dataDirectory, files)) return false;
  const { database } = currentDatabaseFiles(dataDirectory, files);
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

const storedText = (dataDirectory: string, files: FileSystem): string => {
  const log = hasSegments(dataDirectory, files)
    ? recoverSegments(files, join(dataDirectory, 'raft'))?.state
    : undefined;
  const logText = log === undefined ? 'no log yet' : `a whole log to entry ${log.terms.lastIndex}`;
  if (isFilled(dataDirectory, files)) return `${logText}; a database, which was not read`;
  if (log === undefined || log.terms.compactedIndex === 0) return `${logText}; no database yet`;
  throw new CodedError('storage_failed', `the database of ${dataDirectory} is missing or empty`, {
    hint: `The log has no more all that it held; ${damageAdvice}.`,
  });
};

/**
 * What is stored, in words.
 *
 * @throws CodedError `log_damaged`, `data_directory_foreign`, `storage_failed`
 */
export const describeStored = (dataDirectory: string, files: FileSystem): string => {
  try {
    // Fails on a file system that is read-only.
    files.open(join(dataDirectory, identityFileName), 'write').close();
    return storedText(dataDirectory, files);
  } catch (cause) {
    if (cause instanceof CodedError || systemErrorCode(cause) === undefined) throw cause;
    const why = cause instanceof Error ? cause.message : '';
    throw new CodedError('storage_failed', `${dataDirectory} cannot be used: ${why}`, {
      hint: 'The node must be able to read and write there: look at the mount, the owner, the disk.',
      cause,
    });
  }
};
