// `stockade backup`, `dump` and `restore`: save and load the database through the HTTPS API.
import { resolve } from 'node:path';
import { readIdentities } from '#backup/store/open-store.ts';
import { storedBackupOptions, withStoredBackup } from '#cli/backups/backups-command.ts';
import { verifyBackupFile, withUncompressed } from '#cli/backups/verified-download.ts';
import {
  type Command,
  type CommandInput,
  requireOneArgument,
  switchOption,
  textOption,
} from '#cli/command.ts';
import { CodedError } from '#errors.ts';
import { systemFiles } from '#io/file-system.ts';
import { type ApiClient, withClient } from './api-client.ts';
import { connectionOptions } from './connection-options.ts';
import { loadFile, saveBackup } from './transfer.ts';

const report = (text: string): void => {
  process.stderr.write(text);
};

const requireFileArgument = (input: CommandInput, example: string): string =>
  requireOneArgument(input, 'one file, or - for standard input or output', example);

const backupExample = 'stockade backup before-upgrade.sqlite';
/** Saves the database as a SQLite file. */
export const backupCommand: Command = {
  name: 'backup',
  summary: 'save the database of a running cluster as a SQLite file',
  usage: 'stockade backup FILE [--gzip] [--vacuum] [--server SERVER] [OPTIONS]',
  example: backupExample,
  takesSettings: false,
  options: [
    switchOption('gzip', 'compress the file'),
    switchOption('vacuum', 'omit free pages'),
    ...connectionOptions,
  ],
  run: (input) => {
    const file = requireFileArgument(input, backupExample);
    const parameters = [
      ...(input.flag('gzip') ? ['compress'] : []),
      ...(input.flag('vacuum') ? ['vacuum'] : []),
    ];
    const query = parameters.length === 0 ? '' : `?${parameters.join('&')}`;
    return withClient(input, async (client) => {
      await saveBackup(client, `/db/backup${query}`, file, report);
      if (file === '-') return;
      const { rows, digest } = await verifyBackupFile(file);
      report(`verified: ${rows} rows, content hash ${digest}\n`);
    });
  },
};

const dumpExample = 'stockade dump - > everything.sql';
/** Saves the database as SQL. */
export const dumpCommand: Command = {
  name: 'dump',
  summary: 'save the database of a running cluster as SQL text',
  usage: 'stockade dump FILE [--tables A,B] [--server SERVER] [OPTIONS]',
  example: dumpExample,
  takesSettings: false,
  options: [textOption('tables', 'A,B', 'only these tables'), ...connectionOptions],
  run: (input) => {
    const file = requireFileArgument(input, dumpExample);
    const tablesParameter = input.given('tables')
      ? `&tables=${encodeURIComponent(input.text('tables'))}`
      : '';
    return withClient(input, (client) =>
      saveBackup(client, `/db/backup?fmt=sql${tablesParameter}`, file, report),
    );
  },
};

const restore = async (input: CommandInput, client: ApiClient): Promise<void> => {
  if (input.given('store')) {
    await withStoredBackup(input, async (path, { name }) => {
      report(`${name} is downloaded and verified\n`);
      await loadFile(client, path, report);
      report(`${name} is loaded\n`);
    });
    return;
  }
  const file = requireFileArgument(input, restoreExample);
  if (input.given('identity')) {
    const identities = readIdentities(resolve(input.text('identity')), systemFiles);
    await withUncompressed(file, identities, (path) => loadFile(client, path, report));
  } else {
    await loadFile(client, file, report, input.flag('replace'));
  }
  report(`${file} is loaded\n`);
};

const restoreExample = 'stockade restore before-upgrade.sqlite --force';
/** Loads a SQLite file, SQL text, or a backup from a store. */
export const restoreCommand: Command = {
  name: 'restore',
  summary: 'load a SQLite file (it replaces the database) or SQL text (it adds to it)',
  usage: 'stockade restore FILE|--store FILE [--name NAME] --force [--server SERVER] [OPTIONS]',
  example: restoreExample,
  takesSettings: false,
  options: [
    switchOption('force', 'confirm that the current data may be replaced'),
    switchOption('replace', 'a dump replaces the database instead of adding to it'),
    ...storedBackupOptions,
    ...connectionOptions,
  ],
  run: (input) => {
    if (!input.given('store')) requireFileArgument(input, restoreExample);
    if (!input.flag('force')) {
      throw new CodedError(
        'already_exists',
        'a restore of a database file replaces the current data',
        {
          hint: 'Back up the current data first (stockade backup before-restore.sqlite), then pass --force.',
        },
      );
    }
    return withClient(input, (client) => restore(input, client));
  },
};
