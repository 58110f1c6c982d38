// Commands on a whole set of users: `stockade user import`, `apply` and `export`.
import { authFileFrom, lenientRules } from '#auth/auth-file.ts';
import type { Command, CommandInput } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { readPrivateText, readPublicText } from '#data-directory/node-files.ts';
import { CodedError } from '#errors.ts';
import { systemEffects } from '#io/effects.ts';
import { authFileOf, fileOptions, formatUsers, usersIn } from './auth-file-edit.ts';
import { rqliteUsersFrom } from './rqlite-users.ts';
import { oneName } from './user-options.ts';
import { openUserStore } from './user-store.ts';

/**
 * Takes the users of rqlite's file over into the auth file of the options; `replace` replaces.
 *
 * @throws CodedError `auth_file_invalid`, `already_exists`, `file_permissions`
 */
export const importUsersFrom = async (source: string, input: CommandInput): Promise<void> => {
  const store = await openUserStore(input);
  const { users, remarks } = rqliteUsersFrom(readPrivateText(source, systemEffects.files));
  const names = new Set(users.map(({ username }) => username));
  if (!store.exists) await store.replace(users);
  else {
    await store.edit((before) => {
      const both = before.find(({ username }) => names.has(username));
      if (both !== undefined && !input.on('replace')) {
        throw new CodedError('already_exists', `there is a user ${both.username} already`, {
          hint: 'Use --replace to take the imported one in its place.',
        });
      }
      return [...before.filter(({ username }) => !names.has(username)), ...users];
    });
  }
  for (const remark of remarks) process.stderr.write(`${remark}\n`);
  process.stderr.write(
    `${users.length} users are in ${store.name}; ${source} still holds their passwords in plain text\n`,
  );
};

const importUsers = async (input: CommandInput): Promise<number> => {
  await importUsersFrom(
    oneName(input, "file of rqlite's", 'stockade user import /etc/rqlite/auth.json'),
    input,
  );
  return exitCodes.done;
};

export const userImportCommand: Command = {
  name: 'user import',
  summary: "take over the users of rqlite's auth file, with their passwords hashed",
  usage: 'stockade user import FILE [--replace] [OPTIONS]',
  example: 'stockade user import /etc/rqlite/auth.json',
  takesSettings: false,
  options: [
    {
      name: 'replace',
      kind: 'switch',
      value: '',
      standard: 'false',
      meaning: 'replace users of the same name',
    },
    ...fileOptions,
  ],
  run: importUsers,
};

export const userApplyCommand: Command = {
  name: 'user apply',
  summary: 'replace all users and tokens with those of an auth file',
  usage: 'stockade user apply FILE [OPTIONS]',
  example: 'stockade user apply auth.json',
  takesSettings: false,
  options: fileOptions,
  run: async (input) => {
    const source = oneName(input, 'auth file', 'stockade user apply auth.json');
    const text = readPublicText(source, systemEffects.files);
    const { rules = { ...lenientRules, plaintextPasswords: false } } = authFileOf(input);
    const { size } = authFileFrom(text, rules);
    const store = await openUserStore(input);
    await store.replace(usersIn(text));
    process.stderr.write(`${store.name} now has the ${size} users of ${source}\n`);
    return exitCodes.done;
  },
};

export const userExportCommand: Command = {
  name: 'user export',
  takesNoWords: true,
  summary: 'print the users as an auth file, including password hashes',
  usage: 'stockade user export [OPTIONS]',
  example: 'stockade user export',
  takesSettings: false,
  options: fileOptions,
  run: async (input) => {
    process.stdout.write(formatUsers((await openUserStore(input)).read()));
    return exitCodes.done;
  },
};
