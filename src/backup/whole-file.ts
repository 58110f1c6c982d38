// The database file of a program that runs, or has crashed, is not all of its database: what was
// committed last is in its write-ahead log, and what was not is undone by its journal. The file
// alone looks sound.
import { CodedError } from '#errors.ts';
import { firstByteBeside } from '#io/file-streams.ts';

/** @throws CodedError `backup_invalid` where such a file lies beside it, and is in use */
export const requireWholeFile = async (path: string): Promise<void> => {
  for (const suffix of ['-wal', '-journal']) {
    // A journal that is over may stay, with zeros for its header.
    if ((await firstByteBeside(path, suffix)) === 0) continue;
    throw new CodedError('backup_invalid', `a part of this database is in ${path}${suffix}`, {
      hint: `Nothing was changed. Make one file of the two, and take that: sqlite3 ${path} "VACUUM INTO 'whole.sqlite'"`,
    });
  }
};
