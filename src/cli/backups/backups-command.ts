// `stockade backups`: lists and verifies the backups in a store.

import { resolve } from 'node:path';
import { Argument, Command, Option } from '@commander-js/extra-typings';
import { type FetchedBackup, fetchBackup } from '#backup/fetch-backup.ts';
import type { BackupStore, StoreSettings } from '#backup/store/backup-store.ts';
import { completeBackups, type ListedBackup } from '#backup/store/catalog.ts';
import { openStore, readIdentities, readStoreSettings } from '#backup/store/open-store.ts';
import { jsonOption } from '#cli/options.ts';
import { systemFiles } from '#io/file-system.ts';
import { formatTable } from '#text/table.ts';
import { withTemporaryFile } from './verified-download.ts';

export const storeOption = new Option(
  '--store <FILE>',
  'configuration file of the backup store (docs/guides/backups.md)',
);
export const nameOption = new Option(
  '--name <NAME>',
  'the backup to take from the store (default: the newest)',
);
export const identityOption = new Option(
  '--identity <FILE>',
  'age private key file for an encrypted backup',
);

const headings = ['CREATED', 'CLUSTER', 'ENTRY', 'BYTES', 'NAME'] as const;

const backupRow = ({ createdMs, cluster, index, bytes, name }: ListedBackup): readonly string[] => [
  new Date(createdMs).toISOString().replace('.000', ''),
  cluster,
  String(index),
  String(bytes),
  name,
];

export const backupsCommand = new Command('backups')
  .description('list the scheduled backups in a store, or verify one')
  .usage('[list|verify] --store FILE [options]')
  .addArgument(new Argument('[ACTION]').choices(['list', 'verify']))
  .addOption(storeOption)
  .addOption(nameOption)
  .addOption(identityOption)
  .addOption(jsonOption)
  .addHelpText('after', '\nExample: stockade backups --store backups.json')
  .action(async (action, options, command) => {
    const path = options.store ?? command.error('--store is missing');
    if (action === 'verify') {
      const { name, rows, digest } = await withStoredBackup(
        path,
        options,
        async (_, backup) => backup,
      );
      process.stdout.write(
        options.json
          ? `${JSON.stringify({ name, rows, content: digest })}\n`
          : `${name} is intact: ${rows} rows, content hash ${digest}\n`,
      );
      return;
    }
    const backups = completeBackups(await withStore(path, (store) => store.list()));
    process.stdout.write(
      options.json
        ? `${JSON.stringify(backups, undefined, 2)}\n`
        : formatTable([headings, ...backups.map(backupRow)]),
    );
  });

/**
 * Runs `work` on a verified temporary copy of a backup in the store that `storeFile` describes.
 *
 * @throws CodedError `backup_invalid`, `not_found`, `config_invalid`, `store_failed`
 */
export const withStoredBackup = <Value>(
  storeFile: string,
  { name, identity }: { readonly name?: string; readonly identity?: string },
  work: (path: string, backup: FetchedBackup) => Promise<Value>,
): Promise<Value> =>
  withStore(storeFile, (store, { identityFile }) => {
    const identities = readIdentities(identity ?? identityFile, systemFiles);
    return withTemporaryFile(async (path) =>
      work(path, await fetchBackup(store, name, path, systemFiles, identities)),
    );
  });

/**
 * Runs `work` with the store that `storeFile` describes, then closes it.
 *
 * @throws CodedError `config_invalid`, `store_failed`
 */
const withStore = async <Value>(
  storeFile: string,
  work: (store: BackupStore, settings: StoreSettings) => Promise<Value>,
): Promise<Value> => {
  const settings = readStoreSettings(resolve(storeFile), systemFiles);
  const store = await openStore(settings, systemFiles, new AbortController().signal);
  try {
    return await work(store, settings);
  } finally {
    store.close();
  }
};
