// The backup store of a new cluster: what the operator chose for `init`, and whether it is usable.

import { dirname, resolve } from 'node:path';
import { requireWritable, tryStore } from '#backup/sharing/try-store.ts';
import { describeStore, type StoreSettings } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { readIdentities, readStoreFile } from '#backup/store/open-store.ts';
import { CodedError } from '#base/errors.ts';
import { followLink, systemFiles } from '#base/io/file-system.ts';
import { findStore } from '#cli/backups/store-options.ts';
import { storeFiles } from './adopt-settings.ts';

export interface StoreChoice {
  /** A directory or a store file, or false to decline. */
  readonly backups?: string | false | undefined;
  readonly rebuild?: boolean | undefined;
  readonly beginEmpty?: boolean | undefined;
}

export interface FirstStore {
  /** The store file and its CA, by their names in the node's directory. */
  readonly files: ReadonlyMap<string, string>;
  readonly rebuild: boolean;
  /** For the operator. */
  readonly note: string;
}

/**
 * Tries the chosen store, and leaves nothing in it. Returns undefined if backups were declined.
 *
 * @param root the node's directory
 * @throws CodedError `usage`, `already_exists`, `not_found`, or that of the store or its file
 */
export const chooseFirstStore = async (
  choice: StoreChoice,
  root: string,
): Promise<FirstStore | undefined> => {
  const path = chosenPath(choice);
  if (path === undefined) return undefined;
  if (followLink(path) === root) {
    throw new CodedError('usage', `${path} cannot hold both the node and its backups`, {
      hint: 'Give --backups a directory on storage that all voters share.',
    });
  }
  const settings = findStore({ store: path });
  const { rebuild = false } = choice;
  if (rebuild) readIdentities(settings.identityFile, systemFiles);
  await tryStore(settings, async (store) => {
    requireExpectedContent(choice, settings, (await readCatalog(store)).backups.length > 0);
    await requireWritable(store);
  });
  const sharing =
    settings.kind === 'directory' ? ', which must be storage that all voters share' : '';
  const note = `backups go to ${describeStore(settings)}${sharing}`;
  return { files: copyOf(path, settings), rebuild, note };
};

const chosenPath = ({ backups, rebuild, beginEmpty }: StoreChoice): string | undefined => {
  if (backups === false && !rebuild && !beginEmpty) return undefined;
  if (!backups && (rebuild || beginEmpty)) {
    throw new CodedError('usage', `${rebuild ? '--rebuild' : '--begin-empty'} needs --backups`, {
      hint: 'Name the store that has the backups with --backups PATH.',
    });
  }
  if (!backups) {
    throw new CodedError('usage', 'choose where the backups go, or decline them', {
      hint: 'Add --backups PATH, with a directory that all voters share or a store file (docs/guides/backups.md). With --no-backups, a dropped table cannot be brought back.',
    });
  }
  const path = resolve(backups);
  if (systemFiles.status(followLink(path)) !== undefined) return path;
  // A directory that is missing may be a disk that is not mounted.
  throw new CodedError('not_found', `--backups: ${path} does not exist`, {
    hint: "Mount or create that directory, owned by the node's user. For S3, name a store file (docs/guides/backups.md).",
  });
};

const requireExpectedContent = (
  { rebuild, beginEmpty }: StoreChoice,
  settings: StoreSettings,
  hasBackups: boolean,
): void => {
  if (hasBackups && !rebuild && !beginEmpty) {
    throw new CodedError('already_exists', `${describeStore(settings)} has backups already`, {
      hint: 'To continue with their data, add --rebuild. For another cluster, choose another directory or prefix, or add --begin-empty.',
    });
  }
  if (!hasBackups && rebuild) {
    throw new CodedError('not_found', `${describeStore(settings)} has no backup to rebuild from`, {
      hint: 'Check the path or prefix, and that a directory is mounted. For a new cluster, omit --rebuild.',
    });
  }
};

/** The node gets its own store file, because systemd may hide the directory of the given one. */
const copyOf = (path: string, settings: StoreSettings): ReadonlyMap<string, string> => {
  if (systemFiles.status(followLink(path))?.kind === 'directory')
    return storeFiles({ file: { type: 'directory', path } });
  const given = Object.entries(readStoreFile(path, systemFiles)).filter(([, value]) => value);
  const file = Object.fromEntries(
    given.map(([key, value]) => {
      const isPath = key === 'path' || key === 'identityFile';
      return [key, isPath ? resolve(dirname(path), String(value)) : value];
    }),
  );
  return storeFiles({ file, ca: settings.kind === 's3' ? settings.ca : undefined });
};
