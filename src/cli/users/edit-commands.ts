// `stockade user add`, `passwd`, `remove`, `grant`, `revoke`, `rules`.
import { dirname } from 'node:path';
import { hashPassword } from '#auth/hash-password.ts';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import {
  type Command,
  type CommandInput,
  type CommandOption,
  requireOneArgument,
  switchOption,
  textOption,
} from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { CodedError } from '#errors.ts';
import { isUserName } from '#identity/names.ts';
import { systemFiles } from '#io/file-system.ts';
import {
  fileOptions,
  mayCreateAuthFile,
  type RawUser,
  replaceUser,
  requireUser,
  resolveAuthFile,
} from './auth-file-edit.ts';
import { obtainNewPassword, passwordOptions } from './new-password.ts';
import { applyRules, ruleOptions, splitList, validatePermissions } from './user-options.ts';
import { openUserStore } from './user-store.ts';

const report = (message: string): number => {
  process.stderr.write(`${message}\n`);
  return exitCodes.done;
};

const permsOption = textOption('perms', 'NAMES', 'comma-separated permissions');

const noPasswordOption = switchOption(
  'no-password',
  'authenticate with a certificate or a token only',
);

const obtainPasswordHash = async (input: CommandInput, name: string): Promise<string | null> =>
  input.flag('no-password') ? null : hashPassword(await obtainNewPassword(input, name));

const requireUnusedName = (users: readonly RawUser[], name: string): void => {
  if (!users.some(({ username }) => username === name)) return;
  throw new CodedError('already_exists', `user ${name} already exists`, {
    hint: 'Change it with: stockade user passwd, grant, revoke, rules',
  });
};

const add = async (input: CommandInput): Promise<number> => {
  const name = requireOneArgument(
    input,
    'the new user',
    'stockade user add app --perms query,execute',
  );
  if (!isUserName(name)) {
    throw new CodedError('usage', `${JSON.stringify(name)} is not a user name`, {
      hint: 'Use 1 to 64 letters, digits and the characters . _ @ -',
    });
  }
  const store = await openUserStore(input);
  const perms = validatePermissions(splitList(input.text('perms')));
  const isNewFile = !store.exists && mayCreateAuthFile(store.name, { username: name, perms });
  if (!isNewFile) requireUnusedName(store.read(), name);
  const user = applyRules(input, {
    username: name,
    password: await obtainPasswordHash(input, name),
    perms,
  });
  if (isNewFile) {
    await store.replace([user]);
    return report(`created ${store.name} with the user ${name}`);
  }
  await store.edit((users) => {
    requireUnusedName(users, name);
    return [...users, user];
  });
  return report(`added ${name} to ${store.name}`);
};

const passwd = async (input: CommandInput): Promise<number> => {
  const name = requireOneArgument(input, 'the user', 'stockade user passwd app');
  const store = await openUserStore(input);
  requireNamedUser(requireUser(store.read(), name));
  const password = await obtainPasswordHash(input, name);
  await store.edit((users) => replaceUser(users, { ...requireUser(users, name), password }));
  report(`${password === null ? 'removed' : 'changed'} the password of ${name}`);
  const passwordFile = nodeDirectory(dirname(resolveAuthFile(input).path)).adminPassword;
  if (name === 'admin' && systemFiles.status(passwordFile) !== undefined) {
    report(
      `${passwordFile} still has the old one; update it, because client commands read the password there`,
    );
  }
  return exitCodes.done;
};

const requireNamedUser = ({ username }: RawUser): void => {
  if (username === '*')
    throw new CodedError('usage', 'the anonymous user * cannot have a password');
};

const remove = async (input: CommandInput): Promise<number> => {
  const name = requireOneArgument(input, 'the user', 'stockade user remove app');
  const store = await openUserStore(input);
  await store.edit((users) => {
    requireUser(users, name);
    return users.filter(({ username }) => username !== name);
  });
  return report(`${name} is removed from ${store.name}`);
};

/** Parses the arguments: a user name and at least one permission. */
const parseUserAndPermissions = (
  input: CommandInput,
  verb: string,
): { readonly name: string; readonly perms: readonly string[] } => {
  const [name, ...lists] = input.args;
  const perms = validatePermissions(lists.flatMap(splitList));
  if (name !== undefined && perms.length > 0) return { name, perms };
  throw new CodedError('usage', 'specify a user and its permissions', {
    hint: `For example: stockade user ${verb} app query execute`,
  });
};

const grant = async (input: CommandInput): Promise<number> => {
  const { name, perms } = parseUserAndPermissions(input, 'grant');
  const store = await openUserStore(input);
  await store.edit((users) => {
    const user = requireUser(users, name);
    return replaceUser(users, { ...user, perms: [...new Set([...user.perms, ...perms])] });
  });
  return report(`granted ${perms.join(', ')} to ${name}`);
};

const revoke = async (input: CommandInput): Promise<number> => {
  const { name, perms } = parseUserAndPermissions(input, 'revoke');
  const store = await openUserStore(input);
  await store.edit((users) => {
    const user = requireUser(users, name);
    const missing = perms.find((perm) => !user.perms.includes(perm));
    if (missing !== undefined) {
      const hint = user.perms.includes('all')
        ? 'The permission "all" includes every other: revoke all, and grant what the user needs.'
        : 'See: stockade user list';
      throw new CodedError('usage', `${name} does not hold ${missing}`, { hint });
    }
    return replaceUser(users, {
      ...user,
      perms: user.perms.filter((perm) => !perms.includes(perm)),
    });
  });
  return report(`revoked ${perms.join(', ')} from ${name}`);
};

const rules = async (input: CommandInput): Promise<number> => {
  const name = requireOneArgument(
    input,
    'the user',
    'stockade user rules app --read orders --allow-from 10.0.0.0/8',
  );
  const store = await openUserStore(input);
  await store.edit((users) => {
    const user = requireUser(users, name);
    const { tables: _tables, ...unrestricted } = user;
    return replaceUser(users, applyRules(input, input.flag('all-tables') ? unrestricted : user));
  });
  return report(`changed the rules of ${name}`);
};

const command = (
  name: string,
  summary: string,
  parameters: string,
  example: string,
  options: readonly CommandOption[],
  run: Command['run'],
): Command => ({
  name: `user ${name}`,
  summary,
  usage: `stockade user ${name} ${parameters} [OPTIONS]`,
  example: `stockade user ${name} ${example}`,
  takesSettings: false,
  options: [...options, ...fileOptions],
  run,
});

export const userEditCommands: readonly Command[] = [
  command(
    'add',
    'add a user',
    'NAME',
    'app --perms query,execute',
    [permsOption, ...passwordOptions, noPasswordOption, ...ruleOptions],
    add,
  ),
  command(
    'passwd',
    "change a user's password",
    'NAME',
    'app',
    [...passwordOptions, noPasswordOption],
    passwd,
  ),
  command('remove', 'remove a user', 'NAME', 'app', [], remove),
  command(
    'grant',
    'grant permissions to a user',
    'NAME PERMISSION...',
    'app query execute',
    [],
    grant,
  ),
  command(
    'revoke',
    'revoke permissions from a user',
    'NAME PERMISSION...',
    'app execute',
    [],
    revoke,
  ),
  command(
    'rules',
    "restrict a user's source addresses, tables and statement times",
    'NAME',
    'app --read orders,customers --write orders',
    [...ruleOptions, switchOption('all-tables', 'remove the table restrictions')],
    rules,
  ),
];
