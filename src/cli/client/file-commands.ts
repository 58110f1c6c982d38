// `stockade backup`, `dump`, `restore`: a database to a file and back, over the API like any
// client.
import { resolve } from 'node:path';
import {
  contentOfBackup,
  isGzipFile,
  withFetched,
  withUncompressed,
} from '#cli/backups/checked-file.ts';
import { storeOption, withStore } from '#cli/backups/open-store-file.ts';
import type { Command, CommandInput } from '#cli/command.ts';
import { CodedError } from '#errors.ts';
import { systemFiles } from '#io/file-system.ts';
import type { ApiClient } from './api-client.ts';
import { withLoadSource } from './load-source.ts';
import { placeOptions } from './server-place.ts';
import { loadBuilt, loadChunks, loadFile, saveBackup } from './transfer.ts';
import { withClient } from './with-client.ts';

const say = (text: string): void => {
  process.stderr.write(text);
};

const fileOf = (input: CommandInput, example: string): string => {
  const [file, ...more] = input.words;
  if (file !== undefined && more.length === 0) return file;
  throw new CodedError('usage', 'name the one file; - is the standard stream', {
    hint: `For example: ${example}`,
  });
};

const backupExample = 'stockade backup before-upgrade.sqlite';
/** Saves the database as a SQLite file. */
export const backupCommand: Command = {
  name: 'backup',
  summary: 'save the database of a running cluster as a SQLite file',
  usage: 'stockade backup FILE [--gzip] [--vacuum] [--server PLACE] [OPTIONS]',
  example: backupExample,
  takesSettings: false,
  options: [
    { name: 'gzip', kind: 'switch', value: '', standard: 'false', meaning: 'compress the file' },
    { name: 'vacuum', kind: 'switch', value: '', standard: 'false', meaning: 'without free pages' },
    ...placeOptions,
  ],
  run: (input) => {
    const file = fileOf(input, backupExample);
    const wishes = [
      ...(input.on('gzip') ? ['compress'] : []),
      ...(input.on('vacuum') ? ['vacuum'] : []),
    ];
    const query = wishes.length === 0 ? '' : `?${wishes.join('&')}`;
    return withClient(input, async (client) => {
      await saveBackup(client, `/db/backup${query}`, file, say);
      if (file === '-') return;
      const { rows, digest } = await contentOfBackup(file);
      say(`it opens and is sound: ${rows} rows, content hash ${digest}\n`);
    });
  },
};

const dumpExample = 'stockade dump - > everything.sql';
/** Saves the database as SQL. */
export const dumpCommand: Command = {
  name: 'dump',
  summary: 'save the database of a running cluster as SQL text',
  usage: 'stockade dump FILE [--tables A,B] [--server PLACE] [OPTIONS]',
  example: dumpExample,
  takesSettings: false,
  options: [
    { name: 'tables', kind: 'text', value: 'A,B', standard: '', meaning: 'only these tables' },
    ...placeOptions,
  ],
  run: (input) => {
    const file = fileOf(input, dumpExample);
    const only = input.given('tables') ? `&tables=${encodeURIComponent(input.text('tables'))}` : '';
    return withClient(input, (client) =>
      saveBackup(client, `/db/backup?fmt=sql${only}`, file, say),
    );
  },
};

/**
 * Loads a SQLite file that was checked here and says so under the name `name`.
 *
 * @throws CodedError as `loadFile`
 */
export const loadAs = async (client: ApiClient, path: string, name: string): Promise<void> => {
  await loadFile(client, path, say);
  say(`${name} is loaded\n`);
};

/**
 * Loads a SQLite file or SQL text, compressed or not. A compressed database file is checked here
 * first. A dump that the server does not take as text replaces the database, if `force` allows it.
 *
 * @throws CodedError `already_exists` without `force`; as `loadBuilt`
 */
export const loadUnpacked = (
  client: ApiClient,
  file: string,
  tell: (text: string) => void,
  { force }: { readonly force: boolean },
): Promise<void> => {
  requireContent(file);
  return withLoadSource(file, ({ kind, chunks }) => {
    if (kind === 'database' && isGzipFile(file)) {
      return withUncompressed(file, (path) => loadFile(client, path, tell));
    }
    if (kind !== 'large-dump') return loadChunks(client, chunks, tell);
    const what = `${file === '-' ? 'the dump' : file} cannot be run as SQL text (it is too large, or has a virtual table as sqlite3 writes it)`;
    if (!force) {
      throw new CodedError('already_exists', `${what}; it can only replace the whole database`, {
        hint: `When that is what you want: stockade restore ${file} --force`,
      });
    }
    tell(`${what}: a database file is built of it here, which replaces the whole database\n`);
    return loadBuilt(client, chunks, tell);
  });
};

/** A file without a byte would be loaded: as SQL text without a statement. */
const requireContent = (file: string): void => {
  const status = file === '-' ? undefined : systemFiles.status(resolve(file));
  if (status === undefined || (status.kind !== 'folder' && status.bytes > 0)) return;
  const what =
    status.kind === 'folder' ? 'a folder, not a backup' : 'empty: there is nothing in it';
  throw new CodedError('backup_invalid', `${file} is ${what}`, {
    hint: 'Nothing was changed. Take another file.',
  });
};

const restore = async (input: CommandInput, client: ApiClient): Promise<void> => {
  if (input.given('store')) {
    const wanted = input.given('name') ? input.text('name') : undefined;
    await withStore(input, (store) =>
      withFetched(store, wanted, (path, name) => {
        say(`${name} is here, and sound\n`);
        return loadAs(client, path, name);
      }),
    );
    return;
  }
  const file = fileOf(input, restoreExample);
  await loadUnpacked(client, file, say, { force: true });
  say(`${file} is loaded\n`);
};

const restoreExample = 'stockade restore before-upgrade.sqlite --force';
/** Loads a SQLite file, SQL text, or a backup out of a store. */
export const restoreCommand: Command = {
  name: 'restore',
  summary: 'load a SQLite file or a large dump (they replace all that is there), or SQL text',
  usage: 'stockade restore FILE|--store FILE [--name NAME] --force [--server PLACE] [OPTIONS]',
  example: restoreExample,
  takesSettings: false,
  options: [
    {
      name: 'force',
      kind: 'switch',
      value: '',
      standard: 'false',
      meaning: 'yes: what is in the database now may be replaced',
    },
    storeOption,
    {
      name: 'name',
      kind: 'text',
      value: 'NAME',
      standard: '',
      meaning: 'which backup of the store; the newest when there is none',
    },
    ...placeOptions,
  ],
  run: (input) => {
    if (!input.given('store')) fileOf(input, restoreExample);
    if (!input.on('force')) {
      throw new CodedError(
        'already_exists',
        'a restore of a database file or of a large dump replaces what is in the database',
        {
          hint: 'Save that first, under a name of its own (stockade backup before-restore.sqlite), then give --force.',
        },
      );
    }
    return withClient(input, (client) => restore(input, client));
  },
};
