// Generations of the database: each is a directory with one database file; CURRENT names the one in
// use. A snapshot becomes a generation under a name that says what it holds, long before it is made
// the current one; so a start can tell by the log whether it was to be adopted.

import { dirname, join } from 'node:path';
import { rejoinAdvice } from '#db/sqlite/damage.ts';
import { CodedError } from '#errors.ts';
import { type FileSystem, meansNoRoom, systemErrorCode } from '#io/file-system.ts';
import { removeAll } from '#io/remove-all.ts';
import {
  type FileEffects,
  fileBytes,
  generationsDirectory,
  makeDirectory,
  readCurrent,
  writeCurrent,
} from './database-files.ts';
import { quarantineFileName } from './quarantine-mark.ts';

/** The name of the database file in a generation's directory. */
export const databaseName = 'state.sqlite';

/** The generation that a snapshot becomes: it holds everything up to entry `index` of `term`. */
export const snapshotGeneration = (index: number, term: number): string => `i${index}t${term}`;

/** Where snapshots are received and checked. */
export const incomingDirectory = (dataDirectory: string): string => join(dataDirectory, 'incoming');

/**
 * While this empty file is there the generation of a snapshot is no leftover: it may be adopted.
 */
export const claimPath = (dataDirectory: string, generation: string): string =>
  join(incomingDirectory(dataDirectory), `${generation}.claim`);

/** Where snapshots are made. */
export const snapshotsDirectory = (dataDirectory: string): string =>
  join(dataDirectory, 'snapshots');

/** Where database files that are loaded become generations. */
export const loadingDirectory = (dataDirectory: string): string => join(dataDirectory, 'loading');

/** Where database files of users lie while they are checked. */
export const uploadsDirectory = (dataDirectory: string): string => join(dataDirectory, 'uploads');

/** Where backups are made. */
export const backupsDirectory = (dataDirectory: string): string => join(dataDirectory, 'backups');

/** Removes all there is in a directory for temporary files, if it is there. */
export const clearDirectory = (path: string, files: FileSystem): void => {
  if (files.status(path) === undefined) return;
  const names = files.list(path);
  for (const name of names) removeAll(join(path, name), files);
  if (names.length > 0) files.syncDirectory(path);
};

/** An empty directory for temporary files: made, or emptied of what an earlier run left. */
export const emptyDirectory = (path: string, files: FileSystem): void => {
  makeDirectory(path, files);
  clearDirectory(path, files);
};

/** Whether this generation is there, complete: it gets its name when it is. */
export const hasGeneration = (
  dataDirectory: string,
  generation: string,
  files: FileSystem,
): boolean =>
  files.status(join(generationsDirectory(dataDirectory), generation, databaseName)) !== undefined;

/** Gives a checked, durable directory its place among the generations; it is not in use yet. */
export const addGeneration = (
  dataDirectory: string,
  from: string,
  generation: string,
  files: FileSystem,
): void => {
  const directory = generationsDirectory(dataDirectory);
  removeGeneration(dataDirectory, generation, files);
  files.rename(from, join(directory, generation));
  files.syncDirectory(directory);
  files.syncDirectory(dirname(from));
};

/** Removes a generation that is not in use. */
export const removeGeneration = (
  dataDirectory: string,
  generation: string,
  files: FileSystem,
): void => {
  const directory = generationsDirectory(dataDirectory);
  if (readCurrent(directory, files) === generation) return;
  removeAll(join(directory, generation), files);
  files.syncDirectory(directory);
};

/**
 * Lets CURRENT name this generation; nobody may write to the old one any more.
 *
 * @throws CodedError `data_directory_foreign` when it is not there
 */
export const makeCurrent = (
  dataDirectory: string,
  generation: string,
  effects: FileEffects,
): void => {
  const directory = generationsDirectory(dataDirectory);
  if (readCurrent(directory, effects.files) === generation) return;
  if (!hasGeneration(dataDirectory, generation, effects.files)) {
    throw new CodedError(
      'data_directory_foreign',
      `there is no generation ${generation} in ${directory}`,
      { hint: rejoinAdvice },
    );
  }
  writeCurrent(directory, generation, effects);
};

/**
 * Removes what is beside the current generation and a claimed one; `temporary`: also claims and
 * what snapshots left that were being made or received, and backups that were being made. Gives the
 * number of generations and other things removed beside them. Large databases are only retired.
 */
export const removeLeftovers = (
  dataDirectory: string,
  temporary: boolean,
  files: FileSystem,
): number => {
  if (temporary) {
    clearDirectory(snapshotsDirectory(dataDirectory), files);
    clearDirectory(incomingDirectory(dataDirectory), files);
    clearDirectory(loadingDirectory(dataDirectory), files);
    clearDirectory(uploadsDirectory(dataDirectory), files);
    // Backups are made in a directory that is there.
    emptyDirectory(backupsDirectory(dataDirectory), files);
  }
  const directory = generationsDirectory(dataDirectory);
  const current = readCurrent(directory, files);
  const others = files
    .list(directory)
    .filter((name) => name !== 'CURRENT' && name !== current && !isRetired(name))
    .filter((name) => files.status(claimPath(dataDirectory, name)) === undefined);
  for (const name of others) {
    keepDiffered(
      dataDirectory,
      { old: join(directory, name), current: join(directory, current) },
      files,
    );
    retire(directory, name, databaseName, files);
    removeAll(join(directory, name), files);
  }
  if (others.length > 0) files.syncDirectory(directory);
  return others.length;
};

// Puts the large file of a generation aside, for retired-databases.ts to give its room back. For
// the node's process too, which loads no engine.

/** A smaller file is not worth it. */
export const retiredFromBytes = 16 * 1024 * 1024;

const prefix = 'retired-';

/** Whether a name among the generations is that of a retired file. */
export const isRetired = (name: string): boolean => name.startsWith(prefix);

/**
 * Moves a large database file out of the directory of its generation, which is removed next:
 * without that directory no connection can begin to read it.
 */
export const retire = (directory: string, generation: string, name: string, files: FileSystem) => {
  const database = join(directory, generation, name);
  if (files.status(join(directory, generation))?.kind !== 'directory') return;
  if (fileBytes(database, files) < retiredFromBytes) return;
  try {
    files.rename(database, join(directory, prefix + generation));
  } catch (thrown) {
    if (!meansNoRoom(thrown)) throw thrown;
  }
};

// The database that a snapshot has replaced because it differed is put aside, not removed: a
// majority can be wrong, and then this is the only copy of what is right. The last one stays, until
// somebody removes it; none where the disk needs the room.

/** Of the disk, with both databases on it: twice the share at which writes are refused. */
const freeShareMin = 0.2;

const isMarked = (generation: string, files: FileSystem): boolean =>
  files.status(generation)?.kind === 'directory' &&
  files.status(join(generation, quarantineFileName)) !== undefined;

/** Moves the directory of a generation that is not in use, if it is such a one. */
export const keepDiffered = (
  dataDirectory: string,
  generations: { readonly old: string; readonly current: string },
  files: FileSystem,
): void => {
  // A vacuum or a load takes the mark along.
  if (!isMarked(generations.old, files) || isMarked(generations.current, files)) return;
  const kept = join(dataDirectory, 'differed');
  const { freeBytes, totalBytes } = files.space(dataDirectory);
  if (freeBytes < freeShareMin * totalBytes) return;
  try {
    removeAll(kept, files);
    files.rename(generations.old, kept);
    files.syncDirectory(dataDirectory);
  } catch (thrown) {
    // It is removed then, as any other.
    if (systemErrorCode(thrown) === undefined) throw thrown;
  }
};
