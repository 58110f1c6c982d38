// `stockade backup`, `dump` and `restore`: save and load the database through the HTTPS API.
import { resolve } from 'node:path';
import { readIdentities } from '#backup/store/open-store.ts';
import {
  identityOption,
  nameOption,
  storeOption,
  withStoredBackup,
} from '#cli/backups/backups-command.ts';
import { verifyBackupFile, withUncompressed } from '#cli/backups/verified-download.ts';
import { CodedError } from '#errors.ts';
import { systemFiles } from '#io/file-system.ts';
import { withClient } from './api-client.ts';
import { clientCommand } from './connection-options.ts';
import { loadFile, saveBackup } from './transfer.ts';

const report = (text: string): void => {
  process.stderr.write(text);
};

const backup = clientCommand('backup')
  .description('save the database of a running cluster as a SQLite file')
  .argument('<FILE>', 'the file to write, or - for standard output')
  .option('--gzip', 'compress the file')
  .option('--vacuum', 'omit free pages')
  .addHelpText('after', '\nExample: stockade backup before-upgrade.sqlite')
  .action((file, options) => {
    const parameters = [
      ...(options.gzip ? ['compress'] : []),
      ...(options.vacuum ? ['vacuum'] : []),
    ];
    const query = parameters.length === 0 ? '' : `?${parameters.join('&')}`;
    return withClient(options, async (client) => {
      await saveBackup(client, `/db/backup${query}`, file, report);
      if (file === '-') return;
      const { rows, digest } = await verifyBackupFile(file);
      report(`verified: ${rows} rows, content hash ${digest}\n`);
    });
  });

const dump = clientCommand('dump')
  .description('save the database of a running cluster as SQL text')
  .argument('<FILE>', 'the file to write, or - for standard output')
  .option('--tables <A,B>', 'only these tables')
  .addHelpText('after', '\nExample: stockade dump - > everything.sql')
  .action((file, { tables, ...connection }) => {
    const filter = tables === undefined ? '' : `&tables=${encodeURIComponent(tables)}`;
    return withClient(connection, (client) =>
      saveBackup(client, `/db/backup?fmt=sql${filter}`, file, report),
    );
  });

const restore = clientCommand('restore')
  .description('load a SQLite file (it replaces the database) or SQL text (it adds to it)')
  .usage('FILE|--store FILE --force [options]')
  .argument('[FILE]', 'the file to load, or - for standard input')
  .option('--force', 'confirm that the current data may be replaced')
  .option('--replace', 'a dump replaces the database instead of adding to it')
  .addOption(storeOption)
  .addOption(nameOption)
  .addOption(identityOption)
  .addHelpText('after', '\nExample: stockade restore before-upgrade.sqlite --force')
  .action((argument, options, command) => {
    const { store, identity } = options;
    const file = store ?? argument ?? command.error('specify a file, or --store');
    if (!options.force) {
      throw new CodedError(
        'already_exists',
        'a restore of a database file replaces the current data',
        {
          hint: 'Back up the current data first (stockade backup before-restore.sqlite), then pass --force.',
        },
      );
    }
    return withClient(options, async (client) => {
      if (store !== undefined) {
        return withStoredBackup(store, options, async (path, { name }) => {
          report(`${name} is downloaded and verified\n`);
          await loadFile(client, path, report);
          report(`${name} is loaded\n`);
        });
      }
      if (identity === undefined) await loadFile(client, file, report, options.replace);
      else {
        const identities = readIdentities(resolve(identity), systemFiles);
        await withUncompressed(file, identities, (path) => loadFile(client, path, report));
      }
      report(`${file} is loaded\n`);
    });
  });

export const fileCommands = [backup, dump, restore];
