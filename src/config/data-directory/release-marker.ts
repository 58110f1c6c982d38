// An empty file that shows that 2.0 or a later release has run a node. No stored format tells that,
// because 1.7 must be able to open the directory again, and it ignores this file.
import { join } from 'node:path';
import { type FileSystem, isDiskFull, privateFileMode } from '#base/io/file-system.ts';

const pathOf = (dataDirectory: string): string => join(dataDirectory, 'release-2');

export const hasReleaseMarker = (dataDirectory: string, files: FileSystem): boolean =>
  files.status(pathOf(dataDirectory)) !== undefined;

/** It is not synced, and a full disk is no error, because the next start writes it again. */
export const writeReleaseMarker = (dataDirectory: string, files: FileSystem): void => {
  if (hasReleaseMarker(dataDirectory, files)) return;
  try {
    files.create(pathOf(dataDirectory), privateFileMode).close();
  } catch (error) {
    if (!isDiskFull(error)) throw error;
  }
};
