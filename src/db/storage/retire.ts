// Puts the large file of a generation aside, for retired-databases.ts to give its room back. For
// the node's process too, which loads no engine.
import { join } from 'node:path';
import { type FileSystem, meansNoRoom } from '#io/file-system.ts';
import { fileBytes } from './database-files.ts';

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
