// Reads and edits an auth file on disk. A change is validated first and written atomically.

import { dirname, resolve } from 'node:path';
import { type AuthFileRules, authFileFrom, lenientRules } from '#auth/auth-file.ts';
import { nodeDirectory, standardDirectory } from '#cli/cluster/node-directory.ts';
import type { CommandInput, CommandOption } from '#cli/command.ts';
import { configFrom } from '#config/config.ts';
import { nearestOf } from '#config/nearest.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { readPrivateText, readPublicText } from '#data-directory/node-files.ts';
import { CodedError } from '#errors.ts';
import { systemEffects } from '#io/effects.ts';
import { writeFileAtomically, writeNewFile } from '#io/write-file-atomically.ts';

/** A token as the file has it. */
export interface RawToken {
  readonly id: string;
  readonly sha256: string;
  readonly expires: string;
  readonly note?: string;
  readonly perms?: readonly string[];
}

/** A user as the file has it. */
export interface RawUser {
  readonly username: string;
  readonly password?: string | null;
  readonly perms: readonly string[];
  readonly allow_from?: readonly string[];
  readonly tables?: { readonly read?: readonly string[]; readonly write?: readonly string[] };
  readonly statement_deadline_ms?: number;
  readonly write_timeout_ms?: number;
  readonly tokens?: readonly RawToken[];
}

/** Where the file is. */
export const fileOptions: readonly CommandOption[] = [
  {
    name: 'file',
    kind: 'text',
    value: 'FILE',
    standard: '',
    meaning: 'the auth file',
  },
  {
    name: 'config',
    kind: 'text',
    value: 'FILE',
    standard: '',
    meaning: 'the configuration of the node whose auth file it is',
  },
  {
    name: 'data',
    kind: 'text',
    value: 'DIR',
    standard: standardDirectory,
    meaning: "the directory of this machine's node",
  },
];

/** The file that a command is about, and what its node allows where the configuration is named. */
export const authFileOf = (
  input: CommandInput,
): { readonly path: string; readonly rules: AuthFileRules | undefined; readonly data?: string } => {
  if (input.given('file')) return { path: resolve(input.text('file')), rules: undefined };
  if (!input.given('config')) {
    return { path: nodeDirectory(resolve(input.text('data'))).auth, rules: undefined };
  }
  const path = input.text('config');
  const { auth, node, compat, insecure } = configFrom({
    flags: new Map(),
    environment: processEnvironment(),
    file: { path, text: readPublicText(path, systemEffects.files) },
  });
  const { plaintextPasswords } = compat;
  const anonymousPermissions = ['ready' as const, ...insecure.anonymous];
  return { path: auth.file, data: node.data, rules: { plaintextPasswords, anonymousPermissions } };
};

const textOf = (path: string): string => {
  if (systemEffects.files.status(path) === undefined) {
    throw new CodedError('usage', `there is no ${path}`, {
      hint: 'Name the auth file with --file FILE, or the directory of the node with --data DIR. If it is lost, take the one of another node, or make a new one: stockade user add admin --perms all',
    });
  }
  return readPrivateText(path, systemEffects.files);
};

/** Who holds one of these can put the file right. */
const administering: readonly string[] = ['all', 'admin'];

/** The users of a text that has been judged. */
export const usersIn = (text: string): readonly RawUser[] => JSON.parse(text) as readonly RawUser[];

/** The users of a file. @throws CodedError `auth_file_invalid`, `file_permissions`, `usage` */
export const readUsers = (path: string): readonly RawUser[] => {
  const text = textOf(path);
  authFileFrom(text, lenientRules);
  return usersIn(text);
};

/** How often a change is made again because another command changed the file meanwhile. */
const attemptsMax = 5;

/**
 * Replaces the users of a file by what `change` makes of them.
 *
 * @throws CodedError `last_administrator` when nobody would be left to administer,
 *   `auth_file_invalid` when a server would refuse the result, and what `change` throws
 */
export const editUsers = (
  path: string,
  change: (users: readonly RawUser[]) => readonly RawUser[],
): void => {
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const before = textOf(path);
    authFileFrom(before, lenientRules);
    const after = formatUsers(change(usersIn(before)));
    if (textOf(path) !== before) continue;
    writeFileAtomically({ path, content: Buffer.from(after) }, systemEffects);
    return;
  }
  throw new CodedError('storage_failed', `${path} changes all the time`, {
    hint: 'Another program writes it; nothing was changed.',
  });
};

/**
 * Whether a file may be made for this administrator: there is none, in a directory that is there.
 */
export const mayCreateFor = (path: string, { perms }: RawUser): boolean =>
  perms.some((name) => administering.includes(name)) &&
  systemEffects.files.status(path) === undefined &&
  systemEffects.files.status(dirname(path))?.kind === 'directory';

/**
 * Makes the file, for the owner of its directory only: another one's could not be read by the node.
 *
 * @throws CodedError `already_exists`, `file_permissions`, and as {@link editUsers}
 */
export const createUsers = (path: string, users: readonly RawUser[]): void => {
  const owner = systemEffects.files.status(dirname(path))?.owner;
  const self = process.geteuid?.();
  if (self !== undefined && owner !== undefined && owner !== self) {
    throw new CodedError('file_permissions', `${dirname(path)} belongs to user ${owner}`, {
      hint: 'Run the same command as that user: runuser -u NAME -- stockade ...',
    });
  }
  writeNewFile({ path, content: Buffer.from(formatUsers(users)) }, systemEffects);
};

/** Formats users as an auth file. @throws CodedError `last_administrator`, `auth_file_invalid` */
export const formatUsers = (users: readonly RawUser[]): string => {
  const text = `${JSON.stringify(users, null, 2)}\n`;
  const administrators = users.filter(
    ({ username, perms }) => username !== '*' && perms.some((name) => administering.includes(name)),
  );
  if (administrators.length === 0) {
    throw new CodedError('last_administrator', 'nobody would hold "all" or "admin" then', {
      hint: 'Give another user the permission admin first: stockade user grant NAME admin',
    });
  }
  authFileFrom(text, lenientRules);
  return text;
};

/** The user of this name. @throws CodedError `usage` with the nearest name */
export const userNamed = (users: readonly RawUser[], name: string): RawUser => {
  const user = users.find(({ username }) => username === name);
  if (user !== undefined) return user;
  const names = users.map(({ username }) => username);
  throw new CodedError('usage', `there is no user ${JSON.stringify(name)}`, {
    hint: `Did you mean ${nearestOf(name, names)}? See: stockade user list`,
  });
};

/** The users with one of them replaced. */
export const withUser = (users: readonly RawUser[], changed: RawUser): readonly RawUser[] =>
  users.map((user) => (user.username === changed.username ? changed : user));
