// A generation is a directory with one database file; CURRENT names the one in use. A received
// snapshot is named after its index and term before it becomes current, so that startup can tell
// from the Raft log whether to install it.

import { basename, dirname, join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import {
  clearDirectory,
  type FileSystem,
  isDiskFull,
  isOrdinaryFile,
  readStart,
  removeAll,
  removeDurably,
  removeLeftover,
  systemErrorCode,
} from '#base/io/file-system.ts';
import { type FileEffects, writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { rejoinAdvice } from '#db/sqlite/damage.ts';
import {
  ensureDirectory,
  fileBytes,
  generationsDirectory,
  readCurrent,
  refuseLink,
  syncFile,
  writeCurrent,
} from './database-files.ts';

/** The name of the database file in a generation's directory. */
export const databaseName = 'state.sqlite';

/** The generation that a snapshot becomes: it holds everything up to entry `index` of `term`. */
export const snapshotGeneration = (index: number, term: number): string => `i${index}t${term}`;

/** The last entry of the snapshot that the current generation was received as, if it was. */
export const receivedAt = (dataDirectory: string, files: FileSystem): number | undefined => {
  const index = /^i(\d+)t\d+$/.exec(readCurrent(generationsDirectory(dataDirectory), files))?.[1];
  return index === undefined ? undefined : Number(index);
};

/** The index of the VACUUM entry that created this database file, if one did. */
export const vacuumedAt = (databasePath: string): number | undefined => {
  const index = /^v(\d+)t\d+$/.exec(basename(dirname(databasePath)))?.[1];
  return index === undefined ? undefined : Number(index);
};

/** Where snapshots are received and checked. */
export const incomingDirectory = (dataDirectory: string): string => join(dataDirectory, 'incoming');

/** An empty file that protects a received snapshot from `removeLeftovers`. */
export const claimPath = (dataDirectory: string, generation: string): string =>
  join(incomingDirectory(dataDirectory), `${generation}.claim`);

/** Where snapshots are made. */
export const snapshotsDirectory = (dataDirectory: string): string =>
  join(dataDirectory, 'snapshots');

/** Where loads and vacuums build new generations. */
const loadingDirectory = (dataDirectory: string): string => join(dataDirectory, 'loading');

/** Where uploaded files are validated. */
export const uploadsDirectory = (dataDirectory: string): string => join(dataDirectory, 'uploads');

/** Where backups are made. */
export const backupsDirectory = (dataDirectory: string): string => join(dataDirectory, 'backups');

/** All directories in which jobs keep their copies of the database. */
export const workingDirectories = (dataDirectory: string): readonly string[] =>
  [snapshotsDirectory, incomingDirectory, loadingDirectory, uploadsDirectory, backupsDirectory].map(
    (directoryIn) => directoryIn(dataDirectory),
  );

/** Creates a directory, or clears an existing one. */
export const ensureEmptyDirectory = (path: string, files: FileSystem): void => {
  ensureDirectory(path, files);
  clearDirectory(path, files);
};

/** Whether a generation exists. It is renamed into place only when complete. */
export const hasGeneration = (
  dataDirectory: string,
  generation: string,
  files: FileSystem,
): boolean =>
  files.status(join(generationsDirectory(dataDirectory), generation, databaseName)) !== undefined;

/** Whether anything lies beside CURRENT and the generation that it names. */
export const hasOtherGenerations = (dataDirectory: string, files: FileSystem): boolean =>
  files.list(generationsDirectory(dataDirectory)).length > 2;

/** Renames a validated, synced directory to a generation, without making it current. */
const addGeneration = (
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

/**
 * Makes a validated snapshot a generation. The process that received it may have been hijacked, so
 * its files are checked here, once they are out of its reach.
 *
 * @throws CodedError `bad_request` unless they are one ordinary database file
 */
export const addReceivedGeneration = (
  dataDirectory: string,
  generation: string,
  files: FileSystem,
): void => {
  const from = join(incomingDirectory(dataDirectory), generation);
  addGeneration(dataDirectory, from, generation, files);
  const directory = join(generationsDirectory(dataDirectory), generation);
  const isOrdinary =
    files.status(directory)?.kind === 'directory' &&
    files.list(directory).length === 1 &&
    isOrdinaryFile(join(directory, databaseName), files);
  if (isOrdinary) return;
  removeGeneration(dataDirectory, generation, files);
  throw new CodedError('bad_request', 'the snapshot is refused: it is not one ordinary file');
};

/**
 * Has `build` write a database file at the given path, and stores it durably as a generation,
 * without making it current. If `build` throws, nothing is left.
 */
export const buildGeneration = (
  dataDirectory: string,
  generation: string,
  files: FileSystem,
  build: (path: string) => void,
): void => {
  const directory = join(loadingDirectory(dataDirectory), generation);
  try {
    ensureEmptyDirectory(dirname(directory), files);
    ensureDirectory(directory, files);
    build(join(directory, databaseName));
    syncFile(join(directory, databaseName), files);
    files.syncDirectory(directory);
    addGeneration(dataDirectory, directory, generation, files);
  } finally {
    // The build may have filled the disk, and the Raft log needs the space.
    clearDirectory(dirname(directory), files);
  }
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
 * Makes a generation current. The old one must not be written to afterwards.
 *
 * @throws CodedError `data_directory_foreign` if it does not exist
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
 * Removes everything but the current and claimed generations, and returns the count. Large
 * databases are retired instead of deleted.
 *
 * @param includeTemporary also remove claims, and unfinished snapshots, loads and backups
 */
export const removeLeftovers = (
  dataDirectory: string,
  includeTemporary: boolean,
  files: FileSystem,
): number => {
  if (includeTemporary) {
    for (const path of workingDirectories(dataDirectory)) clearDirectory(path, files);
    // The backup directory must exist afterwards.
    ensureDirectory(backupsDirectory(dataDirectory), files);
  }
  const directory = generationsDirectory(dataDirectory);
  refuseLink(directory, files);
  const current = readCurrent(directory, files);
  const unused = files
    .list(directory)
    .filter((name) => name !== 'CURRENT' && name !== current && !isRetired(name))
    .filter((name) => files.status(claimPath(dataDirectory, name)) === undefined);
  for (const name of unused) {
    retire(directory, name, databaseName, files);
    removeLeftover(join(directory, name), files);
  }
  if (unused.length > 0) files.syncDirectory(directory);
  return unused.length;
};

/** Smaller files are deleted at once. */
export const retiredBytesMin = 16 * 1024 * 1024;

const retiredPrefix = 'retired-';

/** Whether a name among the generations is that of a retired file. */
export const isRetired = (name: string): boolean => name.startsWith(retiredPrefix);

/**
 * Sets a large database file aside for retired-databases.ts to free gradually. The caller then
 * removes the generation's directory, so no new connection can open it.
 */
const retire = (directory: string, generation: string, name: string, files: FileSystem) => {
  const database = join(directory, generation, name);
  if (files.status(join(directory, generation))?.kind !== 'directory') return;
  try {
    if (fileBytes(database, files) < retiredBytesMin) return;
    files.rename(database, join(directory, retiredPrefix + generation));
  } catch (thrown) {
    if (!isDiskFull(thrown) && systemErrorCode(thrown) !== 'EACCES') throw thrown;
  }
};

/** Free share of the disk needed to keep both databases: twice that at which writes stop. */
const freeShareMin = 0.2;

/** Names the generation to keep. Unlike a quarantine's mark, it is out of the writer's reach. */
const keepPath = (dataDirectory: string): string => join(dataDirectory, 'diverged.next');

/** Has `keepDiverged` keep the current generation, once a snapshot has replaced it. */
export const planToKeepDiverged = (dataDirectory: string, effects: FileEffects): void => {
  const content = readCurrent(generationsDirectory(dataDirectory), effects.files);
  writeFileAtomically({ path: keepPath(dataDirectory), content }, effects);
};

/**
 * Keeps a quarantined database that a snapshot has replaced: if the majority was wrong, it is the
 * only correct copy. Only the latest is kept, and only if disk space allows. The node calls this
 * before `removeLeftovers`, because the writer cannot change the data directory itself.
 */
export const keepDiverged = (dataDirectory: string, files: FileSystem): void => {
  const directory = generationsDirectory(dataDirectory);
  const divergedPath = join(dataDirectory, 'diverged');
  try {
    if (files.status(keepPath(dataDirectory)) === undefined) return;
    const old = readStart(keepPath(dataDirectory), 256, files).toString();
    if (old === readCurrent(directory, files)) return;
    const { freeBytes, totalBytes } = files.space(dataDirectory);
    if (hasGeneration(dataDirectory, old, files) && freeBytes >= freeShareMin * totalBytes) {
      removeAll(divergedPath, files);
      files.rename(join(directory, old), divergedPath);
      files.syncDirectory(dataDirectory);
      files.syncDirectory(directory);
    }
    removeDurably(keepPath(dataDirectory), files);
  } catch (thrown) {
    // The writer then removes it like any other generation, or reports the damage.
    if (!(thrown instanceof CodedError) && systemErrorCode(thrown) === undefined) throw thrown;
  }
};
