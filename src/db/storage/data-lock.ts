// Allows one writer per data directory, through an exclusive SQLite lock on a separate file. The
// operating system releases it when the process dies.

import { openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { CodedError } from '#errors.ts';
import { directoryInUseError } from './database-files.ts';

/** A held lock. */
export interface DataLock {
  release(): void;
}

/** Takes the lock. @throws CodedError `data_directory_in_use` when another process holds it */
export const acquireDataLock = (path: string): DataLock => {
  const engine = openEngine(path, { readonly: false, busyTimeoutMs: 0 });
  try {
    engine.execute('PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE');
  } catch (thrown) {
    engine.close();
    const code = sqlErrorFrom(thrown)?.code;
    if (code === 'SQLITE_NOTADB') {
      throw new CodedError('data_directory_foreign', `${path} is not a Stockade lock file`, {
        hint: 'it holds no data: remove it while no node runs, then start again',
      });
    }
    if (code?.startsWith('SQLITE_BUSY') !== true) throw thrown;
    throw directoryInUseError(path);
  }
  return {
    release: () => {
      engine.close();
    },
  };
};
