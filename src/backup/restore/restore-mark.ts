// The mark of a restore that is owed: it lies in the data directory from before the cluster is
// created until the backup is in its log, so that a node that is killed in between goes on with it.
import { join } from 'node:path';
import type { FileSystem } from '#io/file-system.ts';
import { type AtomicWriteEffects, writeFileAtomically } from '#io/write-file-atomically.ts';

const markName = 'restore-owed';

/** Whether a restore is owed. */
export const hasRestoreMark = (directory: string, files: FileSystem): boolean =>
  files.status(join(directory, markName)) !== undefined;

/** From here on it is owed. `what`: for people. */
export const writeRestoreMark = (
  directory: string,
  what: string,
  effects: AtomicWriteEffects,
): void => {
  const content = Buffer.from(`${what}\n`);
  writeFileAtomically({ path: join(directory, markName), content }, effects);
};

/** It is done, or not wanted any more. */
export const removeRestoreMark = (directory: string, files: FileSystem): void => {
  if (!hasRestoreMark(directory, files)) return;
  files.remove(join(directory, markName));
  files.syncDirectory(directory);
};
