// The database that a snapshot has replaced because it differed is put aside, not removed: a
// majority can be wrong, and then this is the only copy of what is right. The last one stays, until
// somebody removes it; none where the disk needs the room.
import { join } from 'node:path';
import { type FileSystem, systemErrorCode } from '#io/file-system.ts';
import { removeAll } from '#io/remove-all.ts';
import { quarantineFileName } from './quarantine-mark.ts';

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
