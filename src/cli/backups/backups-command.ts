// `stockade backups`: lists the backups in a store, newest first.

import { resolve } from 'node:path';
import type { BackupStore } from '#backup/store/backup-store.ts';
import { completeBackups, type ListedBackup } from '#backup/store/catalog.ts';
import { openStore, readStoreSettings } from '#backup/store/open-store.ts';
import type { Command, CommandInput, CommandOption } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { CodedError } from '#errors.ts';
import { systemFiles } from '#io/file-system.ts';
import { tableText } from '#table.ts';

const example = 'stockade backups --store backups.json';

export const storeOption: CommandOption = {
  name: 'store',
  kind: 'text',
  value: 'FILE',
  defaultValue: '',
  description: 'configuration file of the backup store (docs/guides/backups.md)',
};

const heads = ['TAKEN', 'CLUSTER', 'ENTRY', 'BYTES', 'NAME'] as const;

const cellsOf = ({ takenMs, cluster, index, bytes, name }: ListedBackup): readonly string[] => [
  new Date(takenMs).toISOString().replace('.000', ''),
  cluster,
  String(index),
  String(bytes),
  name,
];

const run = async (input: CommandInput): Promise<number> => {
  if (!input.given('store')) {
    throw new CodedError('usage', '--store is missing', { hint: `For example: ${example}` });
  }
  const backups = completeBackups(await withStore(input, (store) => store.list()));
  process.stdout.write(
    input.flag('json')
      ? `${JSON.stringify(backups, undefined, 2)}\n`
      : tableText([heads, ...backups.map(cellsOf)]),
  );
  return exitCodes.done;
};

export const backupsCommand: Command = {
  name: 'backups',
  takesNoArguments: true,
  summary: 'list the scheduled backups in a store',
  usage: 'stockade backups --store FILE [--json]',
  example,
  takesSettings: false,
  options: [
    storeOption,
    { name: 'json', kind: 'switch', value: '', defaultValue: 'false', description: 'print JSON' },
  ],
  run,
};

/**
 * Runs `work` with the store that `--store` describes, then closes it.
 *
 * @throws CodedError `config_invalid`, `store_failed`
 */
export const withStore = async <Value>(
  input: CommandInput,
  work: (store: BackupStore) => Promise<Value>,
): Promise<Value> => {
  const path = resolve(input.text('store'));
  const settings = readStoreSettings(path, systemFiles);
  const store = await openStore(settings, systemFiles, new AbortController().signal);
  try {
    return await work(store);
  } finally {
    store.close();
  }
};
