// `stockade backup` and `dump`: save the database through the HTTPS API.

import { inform } from '#base/command-line/process-io.ts';
import { verifyBackupFile } from '#cli/backups/verified-download.ts';
import { withClient } from './api-client.ts';
import { clientCommand } from './connection-options.ts';
import { saveBackup } from './transfer.ts';

const backup = clientCommand('backup')
  .description('save the database of a running cluster as a SQLite file')
  .argument('<FILE>', 'the file to write or replace, or - for standard output')
  .option('--gzip', 'compress the file')
  .option('--vacuum', 'omit free space, which holds deleted data; this is the default')
  .option('--no-vacuum', 'copy all pages, which is faster and needs half the disk space')
  .option('--local', "ask no leader, and save this node's data, which may lack recent writes")
  .addHelpText('after', '\nExample: stockade backup before-upgrade.sqlite')
  .action((file, options) => {
    const query = [
      options.gzip && 'compress',
      options.vacuum === false ? 'vacuum=false' : 'vacuum',
      options.local && 'noleader',
    ]
      .filter(Boolean)
      .join('&');
    return withClient(options, (client) =>
      saveBackup(client, `/db/backup?${query}`, file, async (download) => {
        const { rows, digest } = await verifyBackupFile(download);
        inform(`verified: ${rows} rows, content hash ${digest}`);
      }),
    );
  });

const dump = clientCommand('dump')
  .description('save the database of a running cluster as SQL text')
  .argument('<FILE>', 'the file to write or replace, or - for standard output')
  .option('--tables <A,B>', 'only these tables')
  .addHelpText('after', '\nExample: stockade dump - > everything.sql')
  .action((file, { tables, ...connection }) => {
    const filter = tables === undefined ? '' : `&tables=${encodeURIComponent(tables)}`;
    return withClient(connection, (client) =>
      saveBackup(client, `/db/backup?fmt=sql${filter}`, file),
    );
  });

export const fileCommands = [backup, dump];
