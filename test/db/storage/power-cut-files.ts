// Simulates a power failure by copying a database's files with unsynced writes partly lost.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import type { TestContext } from 'node:test';
import { type FileSystem, systemFiles } from '#base/io/file-system.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { temporaryDirectory, writerIn } from '#test/db/support.ts';

/** The two files that a power failure may leave incomplete. */
export interface Files {
  readonly database: Buffer;
  readonly writeAheadLog: Buffer;
}

/** Reads both files. */
export const filesOf = (directory: string): Files => {
  const paths = currentDatabaseFiles(directory, systemFiles);
  return {
    database: readFileSync(paths.database),
    writeAheadLog: readFileSync(paths.writeAheadLog),
  };
};

/** Numbers from 0 to `below` - 1, the same in every run. */
export const createRandom = (seed: number): ((below: number) => number) => {
  let state = seed;
  return (below) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
};

/** The real file system, with a callback for each sync of `path()`. */
export const watchedFiles = (path: () => string, onSync: () => void): FileSystem => ({
  ...systemFiles,
  open: (opened, access) => {
    const file = systemFiles.open(opened, access);
    return {
      ...file,
      syncData: () => {
        file.syncData();
        if (opened === path()) onSync();
      },
    };
  },
});

const sectorBytes = 512;
/** SQLite syncs the header of a restarted WAL before it writes frames. */
export const walHeaderBytes = 32;

/** Takes each sector from either `synced` or `current`, and truncates the result. */
export const afterPowerCut = (
  synced: Buffer,
  current: Buffer,
  draw: (below: number) => number,
): Buffer => {
  // An append may be partial, and a truncation may be lost.
  const shorter = Math.min(synced.length, current.length);
  const length = shorter + draw(Math.max(synced.length, current.length) - shorter + 1);
  const result = Buffer.alloc(length);
  synced.copy(result, 0, 0, length);
  const lossMode = draw(3);
  for (let at = 0; at < length; at += sectorBytes) {
    // Nothing new, about half of it, or all but a few sectors.
    const isNew = lossMode === 0 ? false : lossMode === 1 ? draw(2) === 0 : draw(50) > 0;
    if (isNew && at < current.length)
      current.copy(result, at, at, Math.min(at + sectorBytes, length));
  }
  current.copy(result, 0, 0, Math.min(walHeaderBytes, length));
  return result;
};

/** Creates a data directory from these files. */
export const directoryWith = (t: TestContext, files: Files): string => {
  const directory = temporaryDirectory(t);
  writerIn(t, directory).close();
  const paths = currentDatabaseFiles(directory, systemFiles);
  mkdirSync(dirname(paths.database), { recursive: true });
  writeFileSync(paths.database, files.database);
  writeFileSync(paths.writeAheadLog, files.writeAheadLog);
  return directory;
};
