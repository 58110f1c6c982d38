// `stockade import`: imports rqlite's users into the auth file and its backup into a running
// cluster.
import { resolve } from 'node:path';
import { withClient } from '#cli/client/api-client.ts';
import { connectionOptions } from '#cli/client/connection-options.ts';
import { loadFile } from '#cli/client/transfer.ts';
import { fileOptions } from '#cli/users/auth-file-edit.ts';
import { importUsersFrom } from '#cli/users/import-command.ts';
import { CodedError } from '#errors.ts';
import { systemFiles } from '#io/file-system.ts';
import { type Command, type CommandInput, switchOption, textOption } from './command.ts';
import { exitCodes } from './exit-code.ts';

const example = 'stockade import --auth /etc/rqlite/auth.json --database backup.db --force';

const report = (textOption: string): void => {
  process.stderr.write(textOption);
};

const importDatabase = async (input: CommandInput): Promise<void> => {
  const file = resolve(input.text('database'));
  if (systemFiles.status(file)?.kind !== 'file') {
    throw new CodedError('usage', `there is no file ${file}`, { hint: `For example: ${example}` });
  }
  if (!input.flag('force')) {
    throw new CodedError(
      'already_exists',
      'an import of a database file or of a large dump replaces the current data',
      {
        hint: 'Pass --force to confirm.',
      },
    );
  }
  await withClient(input, async (client) => {
    await loadFile(client, file, report);
    report(`${file} is loaded\n`);
  });
};

const run = async (input: CommandInput): Promise<number> => {
  const parts = ['auth', 'database'].filter((name) => input.given(name));
  if (parts.length === 0 || input.args.length > 0) {
    throw new CodedError('usage', 'specify --auth, --database or both', {
      hint: `For example: ${example}`,
    });
  }
  if (input.given('auth')) await importUsersFrom(resolve(input.text('auth')), input);
  if (input.given('database')) await importDatabase(input);
  return exitCodes.done;
};

export const importCommand: Command = {
  name: 'import',
  summary: 'import users and data from rqlite',
  usage: 'stockade import [--auth FILE] [--database FILE --force] [OPTIONS]',
  example,
  takesSettings: false,
  options: [
    textOption('auth', 'FILE', "rqlite's auth file; passwords are hashed on import"),
    ...fileOptions,
    switchOption('replace', 'replace users of the same name'),
    textOption('database', 'FILE', 'a backup of rqlite: an SQLite file or SQL, gzipped or not'),
    switchOption('force', 'confirm that the current data may be replaced'),
    ...connectionOptions,
  ],
  run,
};
