// Where `stockade user` reads and writes users: the running cluster, or else an auth file.

import { dirname, join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { withLocalNode } from '#cli/cluster/admin-client.ts';
import { denyKeys } from '#cli/cluster/deny-keys.ts';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import {
  describeDeniedNames,
  describeRemoval,
  describeUnnamed,
  describeUnrevoked,
  printNotes,
} from '#cli/cluster/revocation-report.ts';
import { findTarget, type TargetOptions } from '#cli/target.ts';
import { replicatedUsersMarker, type UsersChange } from '#protocol/admin-rpc.ts';
import { userDenialName } from '#protocol/member.ts';
import { removedUsers, usersDigest } from '#security/auth/auth-file.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import { bcryptCostOf } from '#security/auth/credentials.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import {
  type AuthFileOptions,
  createAuthFile,
  editUsers,
  formatUsers,
  parseUsers,
  readUsers,
  resolveAuthFile,
} from './auth-file-edit.ts';

type Users = readonly UserEntry[];

export interface UserStore {
  /** "the cluster", or the path of the file. */
  readonly name: string;
  /** False for a file that has yet to be created. */
  readonly exists: boolean;
  /** The data directory of the node that enforces these users, if it is running. */
  readonly node?: string;
  read(): Users;
  /** Calls `change` again if another command changed the users in the meantime. */
  edit(change: (users: Users) => Users): Promise<void>;
  replace(users: Users): Promise<void>;
}

/**
 * How often an edit is tried if other commands change the users meanwhile. In each round at least
 * one command succeeds, so this many can run at once.
 */
const attemptsMax = 50;

/** @throws CodedError `unreachable` if the users are replicated and the node is not running */
export const openUserStore = async (options: AuthFileOptions): Promise<UserStore> => {
  const { path, data } = resolveAuthFile(options);
  const directories = data === undefined ? dataDirectoriesBeside(path) : [data];
  const isReplicated = directories.some((directory) =>
    exists(join(directory, replicatedUsersMarker)),
  );
  if (options.file !== undefined && !isReplicated) return fileStore(path);
  for (const directory of directories) {
    try {
      const target = options.file === undefined ? options : { data: directory };
      return await storeOfNode({ directory, target }, path);
    } catch (error) {
      if (!(error instanceof CodedError) || error.code !== 'unreachable') throw error;
    }
  }
  if (!isReplicated) return fileStore(path);
  throw new CodedError('unreachable', 'the users are replicated, and this node is not running', {
    hint: 'Start it, or run the command on another voter. Without a quorum, see "Regaining access" in docs/guides/users.md.',
  });
};

interface RunningNode {
  /** Its data directory. */
  readonly directory: string;
  /** How the command names it, which also leads to its CA. */
  readonly target: TargetOptions;
}

const storeOfNode = async (running: RunningNode, path: string): Promise<UserStore> => {
  const { directory } = running;
  const text = await withLocalNode(directory, (node) => node.getUsers());
  const store = text === undefined ? fileStore(path, running) : clusterStore(running, text);
  return { ...store, node: directory };
};

const exists = (path: string): boolean => systemFiles.status(path) !== undefined;

/** The nodes that use this auth file in the layouts of `init`, `join` and `up`. */
const dataDirectoriesBeside = (path: string): readonly string[] => {
  const { root, auth } = nodeDirectory(dirname(path));
  if (path !== auth) return [];
  return findTarget({ data: root }).nodes.map((node) => nodeDirectory(node).data);
};

/** Call it after a change, with the texts of the auth file. */
const noteDenials = async ({ directory }: RunningNode, before: string, after: string) => {
  const [added, removed] = [removedUsers(after, before), removedUsers(before, after)];
  if (added.length === 0 && removed.length === 0) return;
  // The change is made, so a node that has just stopped must not fail the command.
  const context = await withLocalNode(directory, (node) => node.denyContext()).catch(
    () => undefined,
  );
  if (context === undefined) return;
  printNotes([...describeDeniedNames(added, context.denied), ...describeUnnamed(removed, context)]);
};

const fileStore = (path: string, running?: RunningNode): UserStore => {
  const edit = async (change: (users: Users) => Users): Promise<void> => {
    const before = JSON.stringify(readUsers(path));
    editUsers(path, change);
    const after = JSON.stringify(readUsers(path));
    printNotes(describeUnrevoked(removedUsers(before, after), 'only a file was changed'));
    if (running !== undefined) await noteDenials(running, before, after);
  };
  return {
    name: path,
    exists: exists(path),
    read: () => readUsers(path),
    edit,
    replace: async (users) => (exists(path) ? edit(() => users) : createAuthFile(path, users)),
  };
};

const clusterStore = (running: RunningNode, text: string): UserStore => ({
  name: 'the cluster',
  exists: true,
  read: () => parseUsers(text),
  edit: async (change) => {
    let before = text;
    for (let attempt = 1; ; attempt++) {
      const after = formatUsers(change(parseUsers(before)).map(withHashedPassword));
      try {
        return await commit(running, before, { text: after, basedOn: usersDigest(before) });
      } catch (error) {
        const isConflict = error instanceof CodedError && error.code === 'users_changed';
        if (!isConflict || attempt === attemptsMax) throw error;
      }
      before = (await withLocalNode(running.directory, (node) => node.getUsers())) ?? before;
    }
  },
  replace: (users) => commit(running, text, { text: formatUsers(users.map(withHashedPassword)) }),
});

/** Plaintext passwords (`compat.plaintextPasswords`) never enter the Raft log. */
const withHashedPassword = (user: UserEntry): UserEntry => {
  const password = user.password ?? '';
  if (password === '' || bcryptCostOf(password) !== undefined) return user;
  return { ...user, password: hashPassword(password) };
};

const commit = async (running: RunningNode, before: string, change: UsersChange): Promise<void> => {
  const { directory, target } = running;
  const { removal, ...changed } = await withLocalNode(directory, (node) => node.setUsers(change));
  if (removal !== undefined) printNotes(describeRemoval(removal));
  await noteDenials(running, before, change.text);
  const denials = (removal?.removed ?? []).map((user) => ({
    name: userDenialName(user),
    serial: '',
  }));
  if (denials.length > 0) await denyKeys(target, denials);
  const unconfirmed = [...new Set([...changed.unconfirmed, ...(removal?.unconfirmed ?? [])])];
  if (unconfirmed.length === 0) return;
  process.stderr.write(
    `not yet in force on ${unconfirmed.join(', ')}: a node applies the change when it catches up, unless its auth.source is "file"\n`,
  );
};
