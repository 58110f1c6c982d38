// A node empties and prunes the directories in its data directory. Through a symbolic link it would
// delete files that are not its own.

import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';

/**
 * - `stored`: holds the node's data.
 * - `staging`: holds temporary files that are renamed into `db`, and so must share its mount.
 * - `scratch`: holds other temporary files.
 */
type Use = 'stored' | 'staging' | 'scratch';

/** Parents come first. `audit` may be a link: the node removes only the files that it rotated. */
const directories: Readonly<Record<string, Use>> = {
  raft: 'stored',
  db: 'stored',
  changes: 'stored',
  incoming: 'staging',
  loading: 'staging',
  snapshots: 'scratch',
  uploads: 'scratch',
  backups: 'scratch',
  spill: 'scratch',
  'spill/readers': 'scratch',
  'spill/writer': 'scratch',
};

/** Whether the node deletes files at this absolute path. Links in the path are not resolved. */
export const isPrunedDirectory = (dataDirectory: string, path: string): boolean =>
  Object.keys(directories).some((name) => `${path}/`.startsWith(join(dataDirectory, name, '/')));

/** @throws CodedError `data_directory_foreign`, which names the link */
export const refuseLinkedDirectories = (dataDirectory: string, files: FileSystem): void => {
  for (const [name, use] of Object.entries(directories)) {
    const path = join(dataDirectory, name);
    if (files.status(path)?.kind !== 'link') continue;
    const remedy =
      use === 'stored' ? 'Replace the link with the directory that it leads to' : 'Remove the link';
    const mount =
      use === 'scratch'
        ? `mount an empty, private directory of it on ${path} (mount --bind)`
        : `mount it on ${dataDirectory}`;
    throw new CodedError(
      'data_directory_foreign',
      `${path} is a symbolic link, and the node would delete files in the directory that it leads to`,
      { hint: `${remedy}. To use another disk, ${mount}.` },
    );
  }
};
