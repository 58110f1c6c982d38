// `stockade backups`: lists and verifies the backups in a store.

import { resolve } from 'node:path';
import { type FetchedBackup, fetchBackup } from '#backup/fetch-backup.ts';
import type { BackupStore, StoreSettings } from '#backup/store/backup-store.ts';
import { completeBackups, type ListedBackup } from '#backup/store/catalog.ts';
import { openStore, readIdentities, readStoreSettings } from '#backup/store/open-store.ts';
import {
  type Command,
  type CommandInput,
  type CommandOption,
  jsonOption,
  textOption,
} from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { CodedError } from '#errors.ts';
import { systemFiles } from '#io/file-system.ts';
import { formatTable } from '#text/table.ts';
import { withTemporaryFile } from './verified-download.ts';

const example = 'stockade backups --store backups.json';

const storeOption = textOption(
  'store',
  'FILE',
  'configuration file of the backup store (docs/guides/backups.md)',
);

/** The options that select and decrypt a stored backup. */
export const storedBackupOptions: readonly CommandOption[] = [
  storeOption,
  textOption('name', 'NAME', 'the backup to take from the store (default: the newest)'),
  textOption('identity', 'FILE', 'age private key file for an encrypted backup'),
];

const headings = ['CREATED', 'CLUSTER', 'ENTRY', 'BYTES', 'NAME'] as const;

const backupRow = ({ createdMs, cluster, index, bytes, name }: ListedBackup): readonly string[] => [
  new Date(createdMs).toISOString().replace('.000', ''),
  cluster,
  String(index),
  String(bytes),
  name,
];

const run = async (input: CommandInput): Promise<number> => {
  if (!input.given('store')) {
    throw new CodedError('usage', '--store is missing', { hint: `For example: ${example}` });
  }
  const action = input.args.join(' ') || 'list';
  if (action === 'verify') await verify(input);
  else if (action === 'list') await list(input);
  else throw new CodedError('usage', `unknown action "${action}"`, { hint: 'Use list or verify.' });
  return exitCodes.done;
};

const verify = async (input: CommandInput): Promise<void> => {
  const { name, rows, digest } = await withStoredBackup(input, (_path, backup) =>
    Promise.resolve(backup),
  );
  process.stdout.write(
    input.flag('json')
      ? `${JSON.stringify({ name, rows, content: digest })}\n`
      : `${name} is intact: ${rows} rows, content hash ${digest}\n`,
  );
};

const list = async (input: CommandInput): Promise<void> => {
  const backups = completeBackups(await withStore(input, (store) => store.list()));
  process.stdout.write(
    input.flag('json')
      ? `${JSON.stringify(backups, undefined, 2)}\n`
      : formatTable([headings, ...backups.map(backupRow)]),
  );
};

export const backupsCommand: Command = {
  name: 'backups',
  summary: 'list the scheduled backups in a store, or verify one',
  usage: 'stockade backups [list|verify] --store FILE [OPTIONS]',
  example,
  takesSettings: false,
  options: [...storedBackupOptions, jsonOption],
  run,
};

/**
 * Runs `work` on a verified temporary copy of the backup that `storedBackupOptions` select.
 *
 * @throws CodedError `backup_invalid`, `not_found`, `config_invalid`, `store_failed`
 */
export const withStoredBackup = <Value>(
  input: CommandInput,
  work: (path: string, backup: FetchedBackup) => Promise<Value>,
): Promise<Value> =>
  withStore(input, (store, { identityFile }) => {
    const name = input.given('name') ? input.text('name') : undefined;
    const keyFile = input.given('identity') ? resolve(input.text('identity')) : identityFile;
    const identities = readIdentities(keyFile, systemFiles);
    return withTemporaryFile(async (path) =>
      work(path, await fetchBackup(store, name, path, systemFiles, identities)),
    );
  });

/**
 * Runs `work` with the store that `--store` describes, then closes it.
 *
 * @throws CodedError `config_invalid`, `store_failed`
 */
const withStore = async <Value>(
  input: CommandInput,
  work: (store: BackupStore, settings: StoreSettings) => Promise<Value>,
): Promise<Value> => {
  const path = resolve(input.text('store'));
  const settings = readStoreSettings(path, systemFiles);
  const store = await openStore(settings, systemFiles, new AbortController().signal);
  try {
    return await work(store, settings);
  } finally {
    store.close();
  }
};
