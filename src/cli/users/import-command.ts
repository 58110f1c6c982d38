// Commands on a whole set of users: `stockade user import`, `apply` and `export`.

import { join } from 'node:path';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import { parseJsonFile } from '#base/json/schema.ts';
import { closedObject } from '#base/json/shapes.ts';
import { formatNames, printNotes } from '#cli/cluster/revocation-report.ts';
import { readPrivateText, readPublicText } from '#config/data-directory/node-files.ts';
import { replicatedUsersMarker } from '#protocol/admin-rpc.ts';
import {
  type AuthReload,
  diffUsers,
  lenientRules,
  parseAuthFile,
  usersDigest,
} from '#security/auth/auth-file.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import { userSchema } from '#security/auth/auth-file-schema.ts';
import { bcryptCostOf, passwordProblem } from '#security/auth/credentials.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import {
  type AuthFileOptions,
  formatUsers,
  parseUsers,
  resolveAuthFile,
  userCommand,
} from './auth-file-edit.ts';
import { warnOfRefusedViews } from './rule-warnings.ts';
import { openUserStore } from './user-store.ts';

/**
 * Imports the users of rqlite's auth file. Existing users are overwritten only with `--replace`.
 *
 * @throws CodedError `auth_file_invalid`, `already_exists`, `file_permissions`
 */
export const importUsersFrom = async (
  source: string,
  options: AuthFileOptions & { replace?: true },
): Promise<void> => {
  const store = await openUserStore(options);
  const { users, warnings } = convertRqliteUsers(readPrivateText(source, systemEffects.files));
  const names = new Set(users.map(({ username }) => username));
  if (!store.exists) await store.replace(users);
  else {
    await store.edit((existing) => {
      const duplicate = existing.find(({ username }) => names.has(username));
      if (duplicate !== undefined && !options.replace) {
        throw new CodedError('already_exists', `user ${duplicate.username} already exists`, {
          hint: 'Use --replace to overwrite it.',
        });
      }
      return [...existing.filter(({ username }) => !names.has(username)), ...users];
    });
  }
  for (const warning of warnings) process.stderr.write(`${warning}\n`);
  process.stderr.write(
    `${users.length} users are in ${store.name}; ${source} still holds their passwords in plain text\n`,
  );
};

const importCommand = userCommand('import')
  .description("import the users of rqlite's auth file and hash their passwords")
  .argument('<FILE>', "rqlite's auth file")
  .option('--replace', 'replace users of the same name')
  .addHelpText('after', '\nExample: stockade user import /etc/rqlite/auth.json')
  .action(importUsersFrom);

type ChangeKinds = readonly (readonly [kind: keyof AuthReload, label: string])[];

/** The changes that can give access. */
const gains: ChangeKinds = [
  ['added', 'added users'],
  ['issued', 'added tokens and signers'],
  ['editedTokens', 'changed tokens'],
  ['newPasswords', 'changed passwords'],
  ['newRights', 'changed rights'],
];

const losses: ChangeKinds = [
  ['removed', 'removed users'],
  ['revoked', 'revoked tokens and signers'],
];

const describeChange = (change: AuthReload, kinds: ChangeKinds): readonly string[] =>
  kinds
    .filter(([kind]) => change[kind].length > 0)
    .map(([kind, label]) => `${label}: ${formatNames(change[kind])}`);

const readIfPresent = (path: string): string | undefined =>
  systemEffects.files.status(path) && readPublicText(path, systemEffects.files);

/**
 * Refuses a file that would undo changes by accident. Each node keeps a copy of the replicated
 * users in its auth file, but stops updating it once someone has edited it. That copy can then hold
 * what has since been revoked, and lack what has been added. A file that an editor had open during
 * a change is recognized only if it would restore a token.
 *
 * @param current the users in force, as the text of an auth file
 * @throws CodedError `safety_check`
 */
export const requireCurrentCopy = (change: AuthReload, data: string, current: string): void => {
  const copiedDigest = readIfPresent(join(data, replicatedUsersMarker));
  if (copiedDigest === undefined) return;
  if (copiedDigest === usersDigest(current) && change.issued.length === 0) return;
  const lines = describeChange(change, [...gains, ...losses]);
  if (lines.length === 0) return;
  throw new CodedError(
    'safety_check',
    `the file may be older than the users of the cluster, and undo later changes (${lines.join('; ')})`,
    {
      hint: 'Nothing was changed. Repeat your edit on the output of `stockade user export`, apply that, and delete the auth file. If you intend all of these changes, add --force.',
    },
  );
};

const applyCommand = userCommand('apply')
  .description('replace all users and tokens with those of an auth file')
  .argument('<FILE>', 'the auth file')
  .option('--force', "apply the node's own auth file even if that may undo later changes")
  .addHelpText('after', '\nExample: stockade user apply auth.json')
  .action(async (source, options) => {
    const text = readPublicText(source, systemEffects.files);
    const { path, rules = { ...lenientRules, plaintextPasswords: false } } =
      resolveAuthFile(options);
    const users = parseAuthFile(text, rules, source);
    const store = await openUserStore(options);
    const current = store.exists ? JSON.stringify(store.read()) : text;
    const change = diffUsers(parseAuthFile(current, lenientRules), users);
    if (!options.force && store.node !== undefined && text === readIfPresent(path))
      requireCurrentCopy(change, store.node, current);
    await store.replace(parseUsers(text));
    const lines = describeChange(change, [...gains, ...losses]);
    printNotes([`${store.name} now has the ${users.size} users of ${source}`, ...lines]);
    await warnOfRefusedViews(parseUsers(text), store.node);
  });

const exportCommand = userCommand('export')
  .description('print the users as an auth file, including password hashes')
  .action(async (options) => {
    process.stdout.write(formatUsers((await openUserStore(options)).read()));
  });

export const importCommands = [applyCommand, exportCommand, importCommand];

export interface RqliteUsers {
  readonly users: readonly UserEntry[];
  /** Warnings for the operator. */
  readonly warnings: readonly string[];
}

/** The only anonymous permission allowed without `insecure.anonymous`. */
const anonymousPermission = 'ready';
const recommendedPasswordLength = 15;

const rqliteUser = closedObject({
  username: userSchema.properties.username,
  password: Type.Optional(Type.String()),
  perms: Type.Optional(userSchema.properties.perms),
});
const rqliteFile = Type.Array(rqliteUser);

const invalidFile = (reason: string): CodedError =>
  new CodedError('auth_file_invalid', `rqlite's file, ${reason}`, {
    hint: 'Correct that file and import it again; nothing was changed.',
  });

/**
 * Converts rqlite's auth file. In rqlite, an entry without a password or permissions inherits them
 * from the previous entry. That is almost certainly unintended, so such a file is rejected.
 *
 * @throws CodedError `auth_file_invalid` with the line number
 */
const convertRqliteUsers = (source: string): RqliteUsers => {
  const file = parseJsonFile(rqliteFile, source, invalidFile);
  const warnings: string[] = [];
  // Validate everything first, because hashing is slow.
  const parsedUsers = file.value.map((user, index) =>
    parseUser(user, file.lineOf(index), warnings),
  );
  const users = parsedUsers.map(({ user, password }) =>
    password === undefined ? user : { ...user, password: hashPassword(password) },
  );
  return { users, warnings };
};

/** A user, and the password that still has to be hashed. */
interface ParsedUser {
  readonly user: UserEntry;
  readonly password?: string;
}

const parseUser = (
  { username, password, perms }: Type.Static<typeof rqliteUser>,
  line: number,
  warnings: string[],
): ParsedUser => {
  const inherited = (key: string): CodedError =>
    invalidFile(`line ${line}: "${key}" is missing; rqlite would reuse that of the previous user`);
  if (perms === undefined) throw inherited('perms');
  if (username === '*') return { user: convertAnonymousUser(perms, warnings) };
  if (password === undefined) throw inherited('password');
  if (bcryptCostOf(password) !== undefined) return { user: { username, password, perms } };
  const problem = passwordProblem(password);
  if (problem !== undefined) {
    throw invalidFile(`line ${line}: the password of ${username} cannot be used: ${problem}`);
  }
  if (Array.from(password).length < recommendedPasswordLength) {
    warnings.push(
      `${username}: its password is short; change it with: stockade user passwd ${username}`,
    );
  }
  return { user: { username, perms }, password };
};

const convertAnonymousUser = (perms: UserEntry['perms'], warnings: string[]): UserEntry => {
  const droppedPerms = perms.filter((perm) => perm !== anonymousPermission);
  if (droppedPerms.length > 0) {
    warnings.push(
      `*: ${droppedPerms.join(', ')} for anonymous clients was not imported; it requires insecure.anonymous`,
    );
  }
  return { username: '*', perms: perms.filter((perm) => perm === anonymousPermission) };
};
