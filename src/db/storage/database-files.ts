// The database's paths in the data directory, and the file operations done outside SQLite:
// permissions, the CURRENT pointer, sizes and syncs.

import { dirname, join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { type FileSystem, readStart } from '#base/io/file-system.ts';
import { requirePrivate } from '#base/io/private-path.ts';
import { type FileEffects, writeFileAtomically } from '#base/io/write-file-atomically.ts';
import type { Engine } from '#db/sqlite/connection.ts';

/** Paths of a generation. */
export interface DatabasePaths {
  readonly database: string;
  readonly writeAheadLog: string;
}

/** The only generation that starts as an empty file. */
export const firstGeneration = '00000001';
const generationPattern = /^[0-9a-z]{1,40}$/;
const currentBytesMax = 64;

/** The parent directory of all generations. */
export const generationsDirectory = (dataDirectory: string): string => join(dataDirectory, 'db');

/** For a link that was made while the node runs. @throws CodedError `data_directory_foreign` */
export const refuseLink = (path: string, files: FileSystem): void => {
  if (files.status(path)?.kind !== 'link') return;
  throw new CodedError('data_directory_foreign', `${path} is a symbolic link`, {
    hint: 'Replace it with a directory. To use another disk, mount it on the data directory.',
  });
};

/**
 * Creates a private directory if it is missing.
 *
 * @throws CodedError `file_permissions`, or `data_directory_foreign` for a symbolic link
 */
export const ensureDirectory = (path: string, files: FileSystem): void => {
  const status = files.status(path);
  if (status === undefined) {
    files.createDirectory(path);
    files.syncDirectory(dirname(path));
  } else {
    refuseLink(path, files);
    requirePrivate(path, status);
  }
};

/** An empty file that only its owner may read; SQLite gives its other files the same mode. */
export const ensureFile = (path: string, files: FileSystem): void => {
  if (files.status(path) === undefined) files.create(path).close();
};

const foreignDirectoryError = (path: string, problem: string): CodedError =>
  new CodedError('data_directory_foreign', `${path} ${problem}`, {
    hint: 'check that this is the data directory; if so, see "A damaged database" in docs/guides/recovery.md. If the node still runs, do not stop it, and see "Files were deleted" there',
  });

/** The generation in use. @throws CodedError `data_directory_foreign` when CURRENT names none */
export const readCurrent = (directory: string, files: FileSystem): string => {
  const path = join(directory, 'CURRENT');
  const generation = readStart(path, currentBytesMax, files).toString().trim();
  if (!generationPattern.test(generation)) throw foreignDirectoryError(path, 'names no generation');
  return generation;
};

/** Points CURRENT at a generation, atomically and durably. */
export const writeCurrent = (directory: string, generation: string, effects: FileEffects): void => {
  writeFileAtomically({ path: join(directory, 'CURRENT'), content: `${generation}\n` }, effects);
};

/** The paths of a generation in `directory`, whether or not they exist. */
export const pathsOf = (directory: string, generation: string): DatabasePaths => {
  const database = join(directory, generation, 'state.sqlite');
  return { database, writeAheadLog: `${database}-wal` };
};

/** @throws CodedError `data_directory_foreign` if generations exist but CURRENT is missing */
export const hasDatabase = (dataDirectory: string, files: FileSystem): boolean => {
  const directory = generationsDirectory(dataDirectory);
  if (files.status(directory) === undefined) return false;
  if (files.status(join(directory, 'CURRENT')) !== undefined) return true;
  const generations = files.list(directory).filter((name) => /^[ilv]\d+t\d+$/.test(name));
  if (generations.length === 0) return false;
  throw new CodedError('data_directory_foreign', `${join(directory, 'CURRENT')} is missing`, {
    hint: `It has mode 0600 and one line, the name of the directory in use: ${generations.join(' or ')}.`,
  });
};

/** Paths of the current generation, which is created if missing. Requires the data lock. */
export const prepareDatabaseFiles = (
  dataDirectory: string,
  effects: FileEffects,
): DatabasePaths => {
  const { files } = effects;
  const directory = generationsDirectory(dataDirectory);
  ensureDirectory(directory, files);
  if (!hasDatabase(dataDirectory, files)) {
    ensureDirectory(join(directory, firstGeneration), files);
    ensureFile(pathsOf(directory, firstGeneration).database, files);
    files.syncDirectory(join(directory, firstGeneration));
    writeCurrent(directory, firstGeneration, effects);
  }
  return currentDatabaseFiles(dataDirectory, files);
};

/**
 * Paths of the current generation. @throws CodedError `data_directory_foreign` when there is none
 */
export const currentDatabaseFiles = (dataDirectory: string, files: FileSystem): DatabasePaths => {
  const directory = generationsDirectory(dataDirectory);
  if (files.status(join(directory, 'CURRENT')) === undefined) {
    throw foreignDirectoryError(dataDirectory, 'holds no database');
  }
  let generation = readCurrent(directory, files);
  for (;;) {
    const paths = pathsOf(directory, generation);
    if (files.status(paths.database) !== undefined) return paths;
    // A snapshot may have replaced the generation since CURRENT was read.
    const latest = readCurrent(directory, files);
    if (latest === generation) throw foreignDirectoryError(paths.database, 'is missing');
    generation = latest;
  }
};

/** The size of a file; 0 if it does not exist. */
export const fileBytes = (path: string, files: FileSystem): number =>
  files.status(path)?.bytes ?? 0;

/** Sizes of the current database and its WAL. Throws like {@link currentDatabaseFiles}. */
export const databaseSizes = (
  dataDirectory: string,
  files: FileSystem,
): { readonly databaseBytes: number; readonly logBytes: number } => {
  const { database, writeAheadLog } = currentDatabaseFiles(dataDirectory, files);
  return {
    databaseBytes: fileBytes(database, files),
    logBytes: fileBytes(writeAheadLog, files),
  };
};

/** Makes the content of a file survive a power cut. */
export const syncFile = (path: string, files: FileSystem): void => {
  using file = files.open(path, 'write');
  file.syncData();
};

/** The first bytes of every database file. */
export const headerMagic = 'SQLite format 3\0';

/** The header offset at which the page size field ends. */
export const pageSizeEnd = 18;

/** The page size in a header, not validated (sqlite.org/fileformat.html, 1.3.2). */
export const pageBytesFrom = (header: Buffer): number => {
  const stored = header.readUInt16BE(pageSizeEnd - 2);
  return stored === 1 ? 65_536 : stored;
};

/** The total size of the free pages. Deleting rows does not shrink the file. */
export const reusableBytesOf = (engine: Engine): number =>
  Number(engine.value('PRAGMA freelist_count')) * Number(engine.value('PRAGMA page_size'));
