// Detects a database file that is incomplete without its WAL or rollback journal, as when its
// application is running or has crashed. Such a file looks valid by itself.
import { CodedError } from '#base/errors.ts';
import { firstByteOfSidecar } from '#base/io/file-streams.ts';

/** @throws CodedError `backup_invalid` if an active WAL or journal exists next to `path` */
export const requireCompleteFile = async (path: string): Promise<void> => {
  for (const suffix of ['-wal', '-journal']) {
    // An inactive journal may remain, with a zeroed header.
    if ((await firstByteOfSidecar(path, suffix)) === 0) continue;
    throw new CodedError('backup_invalid', `a part of this database is in ${path}${suffix}`, {
      hint: `Nothing was changed. Combine the two files and use the result: sqlite3 ${path} "VACUUM INTO 'whole.sqlite'"`,
    });
  }
};
