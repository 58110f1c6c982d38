// `stockade import`: imports rqlite's users into the auth file and its backup into a running
// cluster.

import { resolve } from 'node:path';
import { inform } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { withClient } from '#cli/client/api-client.ts';
import { type ConnectionOptions, clientCommand } from '#cli/client/connection-options.ts';
import { loadFile } from '#cli/client/transfer.ts';
import { authFileOption } from '#cli/users/auth-file-edit.ts';
import { importUsersFrom } from '#cli/users/import-command.ts';
import { isUrl } from './target.ts';

const importDatabase = async (
  file: string,
  options: ConnectionOptions & { force?: true },
): Promise<void> => {
  if (systemFiles.status(file)?.kind !== 'file') {
    throw new CodedError('usage', `there is no file ${file}`);
  }
  if (!options.force) {
    throw new CodedError(
      'already_exists',
      'an import of a database file or of a large dump replaces the current data',
      {
        hint: 'Pass --force to confirm.',
      },
    );
  }
  await withClient(options, async (client) => {
    await loadFile(client, file);
    inform(`${file} is loaded`);
  });
};

export const importCommand = clientCommand('import')
  .description('import users and data from rqlite')
  .option('--auth <FILE>', "rqlite's auth file; passwords are hashed on import")
  .addOption(authFileOption)
  .option('--replace', 'replace users of the same name')
  .option('--database <FILE>', 'a backup of rqlite: an SQLite file or SQL, gzipped or not')
  .option('--force', 'confirm that the current data may be replaced')
  .addHelpText('after', '\nExample: stockade import --auth auth.json --database backup.db --force')
  .action(async (options, command) => {
    // The users go to a local node, while the database may go to a URL.
    const { auth, database, data, config, server, ...rest } = options;
    const serverPath = server === undefined || isUrl(server) ? undefined : server;
    if ((auth ?? database) === undefined) command.error('specify --auth, --database or both');
    if (auth !== undefined)
      await importUsersFrom(resolve(auth), { ...rest, data: config ?? data ?? serverPath });
    if (database !== undefined)
      await importDatabase(resolve(database), { ...rest, server: server ?? config ?? data });
  });
