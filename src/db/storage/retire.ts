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
 * Moves a large database file out of the folder of its generation, which is removed next: without
 * that folder no connection can begin to read it.
 */
export const retire = (folder: string, generation: string, name: string, files: FileSystem) => {
  const database = join(folder, generation, name);
  if (files.status(join(folder, generation))?.kind !== 'folder') return;
  if (fileBytes(database, files) < retiredFromBytes) return;
  try {
    files.rename(database, join(folder, prefix + generation));
  } catch (thrown) {
    if (!meansNoRoom(thrown)) throw thrown;
  }
};
