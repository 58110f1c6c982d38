// Reads and edits an auth file on disk. A change is validated first and written atomically.

import { dirname, resolve } from 'node:path';
import { Option } from '@commander-js/extra-typings';
import { closest } from 'fastest-levenshtein';
import { CodedError } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import { followLink, systemErrorCode } from '#base/io/file-system.ts';
import { writeFileAtomically, writeNewFile } from '#base/io/write-file-atomically.ts';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import { requireInside } from '#cli/found-directory.ts';
import { readTargetConfig } from '#cli/node-config.ts';
import { findTarget, type TargetOptions, targetCommand } from '#cli/target.ts';
import { readPrivateText } from '#config/data-directory/node-files.ts';
import {
  type AuthFileRules,
  authFileRulesOf,
  lenientRules,
  parseAuthFile,
} from '#security/auth/auth-file.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';

export const authFileOption = new Option('--file <FILE>', 'the auth file');

/** A command with the options that select the auth file. */
export const userCommand = (name: string) => targetCommand(name).addOption(authFileOption);

export type AuthFileOptions = TargetOptions & { readonly file?: string };

/** The selected auth file. The node's rules and data directory are known only from a node.yaml. */
export const resolveAuthFile = (
  options: AuthFileOptions,
): { readonly path: string; readonly rules: AuthFileRules | undefined; readonly data?: string } => {
  if (options.file !== undefined) return { path: resolve(options.file), rules: undefined };
  const target = findTarget(options);
  const { root, shared, configFile } = target;
  if (configFile === undefined) {
    // A node that joined a cluster of `up` has an auth file of its own.
    const { auth } = nodeDirectory(root);
    const isOwn = root === shared || systemEffects.files.status(auth) !== undefined;
    const path = isOwn ? auth : nodeDirectory(shared).auth;
    if (target.isFound) requireInside(shared, 'auth file', path);
    return { path, rules: undefined };
  }
  const config = readTargetConfig(target);
  return { path: config.auth.file, data: config.node.data, rules: authFileRulesOf(config) };
};

const readAuthFile = (path: string): string => {
  if (systemEffects.files.status(path) === undefined) {
    throw new CodedError('usage', `there is no ${path}`, {
      hint: 'Specify the auth file with --file FILE, or the directory of the node with --data DIR. If it is lost, copy it from another node, or create a new one: stockade user add admin --perms all',
    });
  }
  return readPrivateText(path, systemEffects.files);
};

/** Permissions that allow managing users. */
const adminPermissions: readonly string[] = ['all', 'admin'];

/** Parses an auth file that has already been validated. */
export const parseUsers = (text: string): readonly UserEntry[] =>
  JSON.parse(text) as readonly UserEntry[];

/** The users of a file. @throws CodedError `auth_file_invalid`, `file_permissions`, `usage` */
export const readUsers = (path: string): readonly UserEntry[] => {
  const text = readAuthFile(path);
  parseAuthFile(text, lenientRules, path);
  return parseUsers(text);
};

/** Limits retries after concurrent modifications. */
const attemptsMax = 5;

/**
 * Applies `change` to the users of a file.
 *
 * @throws CodedError `last_administrator` if no administrator would remain, `auth_file_invalid` if
 *   the result is invalid, or the error of `change`
 */
export const editUsers = (
  path: string,
  change: (users: readonly UserEntry[]) => readonly UserEntry[],
): void => {
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const before = readAuthFile(path);
    parseAuthFile(before, lenientRules, path);
    const after = formatUsers(change(parseUsers(before)));
    if (readAuthFile(path) !== before) continue;
    // Replacing a link would leave the old users in the file that a node may read.
    replaceAuthFile(followLink(path), after);
    return;
  }
  throw new CodedError('storage_failed', `${path} keeps being modified`, {
    hint: 'Stop the other program that writes it and try again. Nothing was changed.',
  });
};

const replaceAuthFile = (path: string, content: string): void => {
  try {
    writeFileAtomically({ path, content }, systemEffects);
  } catch (cause) {
    if (systemErrorCode(cause) !== 'EROFS') throw cause;
    throw new CodedError('file_permissions', `${path} is on a read-only file system`, {
      hint: "In a pod of the Helm chart, it comes from the Secret NAME-auth. Change the chart's value `users`, or edit a copy with --file and put it into that Secret: see docs/guides/kubernetes.md.",
      cause,
    });
  }
};

/** A missing auth file is created only for an administrator, and only in an existing directory. */
export const mayCreateAuthFile = (path: string, { perms }: UserEntry): boolean =>
  perms.some((name) => adminPermissions.includes(name)) &&
  systemEffects.files.status(path) === undefined &&
  systemEffects.files.status(dirname(path))?.kind === 'directory';

/**
 * Creates the file. The caller must own the directory, or the node could not read the file.
 *
 * @throws CodedError `already_exists`, `file_permissions`, and as {@link editUsers}
 */
export const createAuthFile = (path: string, users: readonly UserEntry[]): void => {
  const owner = systemEffects.files.status(dirname(path))?.owner;
  const uid = process.geteuid?.();
  if (uid !== undefined && owner !== undefined && owner !== uid) {
    throw new CodedError('file_permissions', `${dirname(path)} belongs to user ${owner}`, {
      hint: 'Run the same command as that user: runuser -u NAME -- stockade ...',
    });
  }
  writeNewFile({ path, content: Buffer.from(formatUsers(users)) }, systemEffects);
};

/** Formats users as an auth file. @throws CodedError `last_administrator`, `auth_file_invalid` */
export const formatUsers = (users: readonly UserEntry[]): string => {
  const text = `${JSON.stringify(users, null, 2)}\n`;
  const administrators = users.filter(
    ({ username, perms }) =>
      username !== '*' && perms.some((name) => adminPermissions.includes(name)),
  );
  if (administrators.length === 0) {
    throw new CodedError('last_administrator', 'no user with "all" or "admin" would remain', {
      hint: 'Give another user the permission admin first: stockade user grant NAME admin',
    });
  }
  parseAuthFile(text, lenientRules);
  return text;
};

/**
 * Finds a user.
 *
 * @throws CodedError `usage`, suggesting the closest name
 */
export const requireUser = (users: readonly UserEntry[], name: string): UserEntry => {
  const user = users.find(({ username }) => username === name);
  if (user !== undefined) return user;
  const names = users.map(({ username }) => username);
  throw new CodedError('usage', `there is no user ${JSON.stringify(name)}`, {
    hint: `Did you mean ${closest(name, names)}? See: stockade user list`,
  });
};

/** The users with one of them replaced. */
export const replaceUser = (
  users: readonly UserEntry[],
  replacement: UserEntry,
): readonly UserEntry[] =>
  users.map((user) => (user.username === replacement.username ? replacement : user));
