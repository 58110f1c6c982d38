// `stockade user add`, `passwd`, `remove`, `grant`, `revoke`, `rules`.

import { dirname } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { isUserName } from '#base/identity/names.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import { describeOtherCredentials, printNotes } from '#cli/cluster/revocation-report.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import {
  mayCreateAuthFile,
  replaceUser,
  requireUser,
  resolveAuthFile,
  userCommand,
} from './auth-file-edit.ts';
import { describeRights } from './describe-rights.ts';
import { obtainPasswordHash, passwordCommand } from './new-password.ts';
import { warningsAbout } from './rule-warnings.ts';
import { applyRules, parsePermissions, withRuleOptions } from './user-options.ts';
import { openUserStore, type UserStore } from './user-store.ts';

const report = (message: string): void => {
  process.stderr.write(`${message}\n`);
};

const reportEffect = async (store: UserStore, user: UserEntry): Promise<void> => {
  report(describeRights(user));
  for (const warning of await warningsAbout(user, store.node)) report(`warning: ${warning}`);
};

const requireUnusedName = (users: readonly UserEntry[], name: string): void => {
  if (!users.some(({ username }) => username === name)) return;
  throw new CodedError('already_exists', `user ${name} already exists`, {
    hint: 'Change it with: stockade user passwd, grant, revoke, rules',
  });
};

const add = withRuleOptions(passwordCommand('add'))
  .description('add a user')
  .argument('<NAME>', 'the new user')
  .option('--perms <NAMES>', 'comma-separated permissions', parsePermissions)
  .addHelpText('after', '\nExample: stockade user add app --perms query,execute')
  .action(async (name, options) => {
    if (!isUserName(name)) {
      throw new CodedError('usage', `${JSON.stringify(name)} is not a user name`, {
        hint: 'Use 1 to 64 letters, digits and the characters . _ @ -',
      });
    }
    const store = await openUserStore(options);
    const perms = options.perms ?? [];
    const isNewFile = !store.exists && mayCreateAuthFile(store.name, { username: name, perms });
    if (!isNewFile) requireUnusedName(store.read(), name);
    const user = applyRules(options, {
      username: name,
      password: await obtainPasswordHash(options, name),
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
    report(`added ${name} to ${store.name}`);
    await reportEffect(store, user);
  });

const passwd = passwordCommand('passwd')
  .description("change a user's password")
  .argument('<NAME>', 'the user')
  .addHelpText('after', '\nExample: stockade user passwd app')
  .action(async (name, options) => {
    const store = await openUserStore(options);
    const user = requireUser(store.read(), name);
    if (name === '*') throw new CodedError('usage', 'the anonymous user * cannot have a password');
    const password = await obtainPasswordHash(options, name);
    await store.edit((users) => replaceUser(users, { ...requireUser(users, name), password }));
    report(`${password === null ? 'removed' : 'changed'} the password of ${name}`);
    printNotes(describeOtherCredentials(user, 'password'));
    const passwordFile = nodeDirectory(dirname(resolveAuthFile(options).path)).adminPassword;
    if (name === 'admin' && systemFiles.status(passwordFile) !== undefined) {
      report(
        `${passwordFile} still has the old one; update it, because client commands read the password there`,
      );
    }
  });

const remove = userCommand('remove')
  .description('remove a user')
  .argument('<NAME>', 'the user')
  .addHelpText('after', '\nExample: stockade user remove app')
  .action(async (name, options) => {
    const store = await openUserStore(options);
    await store.edit((users) => {
      requireUser(users, name);
      return users.filter(({ username }) => username !== name);
    });
    report(`${name} is removed from ${store.name}`);
  });

const grant = userCommand('grant')
  .description('grant permissions to a user')
  .argument('<NAME>', 'the user')
  .argument('<PERMISSION...>', 'the permissions')
  .addHelpText('after', '\nExample: stockade user grant app query execute')
  .action(async (name, lists, options) => {
    const perms = lists.flatMap(parsePermissions);
    const store = await openUserStore(options);
    await store.edit((users) => {
      const user = requireUser(users, name);
      return replaceUser(users, { ...user, perms: [...new Set([...user.perms, ...perms])] });
    });
    report(`granted ${perms.join(', ')} to ${name}`);
  });

const revoke = userCommand('revoke')
  .description('revoke permissions from a user')
  .argument('<NAME>', 'the user')
  .argument('<PERMISSION...>', 'the permissions')
  .addHelpText('after', '\nExample: stockade user revoke app execute')
  .action(async (name, lists, options) => {
    const perms = lists.flatMap(parsePermissions);
    const store = await openUserStore(options);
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
    report(`revoked ${perms.join(', ')} from ${name}`);
  });

const rules = withRuleOptions(userCommand('rules'))
  .description("restrict a user's source addresses, tables and statement times")
  .argument('<NAME>', 'the user')
  .option('--all-tables', 'remove the table restrictions')
  .addHelpText(
    'after',
    '\nExample: stockade user rules app --read orders,customers --write orders --schema',
  )
  .action(async (name, options) => {
    const store = await openUserStore(options);
    let changed = requireUser(store.read(), name);
    await store.edit((users) => {
      const user = requireUser(users, name);
      const { tables: _tables, ...unrestricted } = user;
      changed = applyRules(options, options.allTables ? unrestricted : user);
      return replaceUser(users, changed);
    });
    report(`changed the rules of ${name}`);
    await reportEffect(store, changed);
  });

export const editCommands = [add, passwd, remove, grant, revoke, rules];
