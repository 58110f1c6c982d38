// What will change for a node that only releases before 2.0 have run. It leaves out the defaults of
// `db.foreignKeys` and `cluster.replicaWrites`, because a cluster keeps the values that it has.
import type { FileSystem } from '#base/io/file-system.ts';
import type { NodeConfig } from '#config/config.ts';
import { readConfigurations } from '#config/data-directory/configuration-file.ts';
import type { DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import { hasReleaseMarker } from '#config/data-directory/release-marker.ts';
import { recordIn } from '#replication/configuration-store.ts';
import { type FileUser, lenientRules, parseAuthFile } from '#security/auth/auth-file.ts';
import { Principal } from '#security/auth/principal.ts';
import { startsFromBackup } from '#server/recovery/rebuild.ts';
import { type CheckLine, checkLine, failedLine } from './check-line.ts';

const what = 'upgrade to 2.0';

type Users = ReadonlyMap<string, FileUser>;

interface ChangedDefault {
  readonly appliesTo: (config: NodeConfig) => boolean;
  readonly detail: string;
  readonly hint: string;
}

const changedDefaults: readonly ChangedDefault[] = [
  {
    appliesTo: ({ givenTexts }) => !('compat.rqlite' in givenTexts),
    detail:
      "/db loses rqlite's habits: it returns times as stored, rolls back a failure after BEGIN, takes ?flag=false as false, and refuses \"x'0aff'\" as a BLOB, unknown query parameters, and an unused TEMP object or pragma",
    hint: 'To keep them, set compat.rqlite to true in the restart that upgrades the node. 1.x refuses that key.',
  },
  {
    appliesTo: ({ givenTexts, compat }) =>
      !('compat.doubleQuotedStrings' in givenTexts) && !compat.rqlite,
    detail: '"text" is a name, except in the rows of INSERT ... VALUES',
    hint: 'Use single quotes, or set compat.doubleQuotedStrings to true.',
  },
  {
    appliesTo: ({ givenTexts, compat }) =>
      !('compat.doubleQuotedStrings' in givenTexts) && compat.rqlite,
    detail:
      'in libSQL\'s protocol and the shell, "text" is a name, except in the rows of INSERT ... VALUES',
    hint: 'Use single quotes, or set compat.doubleQuotedStrings to true.',
  },
  {
    appliesTo: () => true,
    detail:
      'a large load in one transaction can keep other writes waiting for five times db.transactionBlockMs',
    hint: 'Lower that setting if they cannot wait so long.',
  },
  {
    appliesTo: () => true,
    detail: 'a downloaded backup has no deleted data, and needs twice the space on the node',
    hint: 'If the disk is small, add --no-vacuum, or ?vacuum=false.',
  },
  {
    appliesTo: ({ cdc }) => cdc.enabled,
    detail: 'the ID of a change names its history, and a dropped table is a gap',
    hint: 'Consumers must send the ID back unchanged.',
  },
  {
    appliesTo: ({ restore, givenTexts }) =>
      restore.auto.file !== undefined && !('db.foreignKeys' in givenTexts),
    detail: 'restore.auto.file creates a new cluster only if db.foreignKeys is set',
    hint: 'Set it to the value that this cluster has.',
  },
  {
    appliesTo: (config) =>
      config.cluster.bootstrapExpect > 0 &&
      config.backup.auto.store !== undefined &&
      !startsFromBackup(config),
    detail: 'if all nodes lose their data, they wait instead of creating an empty cluster',
    hint: 'To have them restore the newest backup then, set backup.auto.rebuild.',
  },
];

const onlyExecutes = (principal: Principal): boolean =>
  principal.may('execute') && !principal.may('query');

/** The users, or else those of their tokens, that have `execute` without `query`. */
const findBlindWriters = (users: Users): readonly string[] =>
  [...users.values()].flatMap((user) => {
    const owner = new Principal(user.name, user);
    if (onlyExecutes(owner)) return [user.name];
    return user.tokens
      .filter(
        ({ permissions }) => permissions && onlyExecutes(owner.narrowedTo(new Set(permissions))),
      )
      .map(({ id }) => `the token ${id} of ${user.name}`);
  });

/** Undefined if the auth file is in force. Otherwise that is a copy, which may be out of date. */
const readClusterUsers = (
  { auth, node }: NodeConfig,
  identity: DirectoryIdentity,
  files: FileSystem,
): Users | undefined => {
  if (auth.source !== 'cluster') return undefined;
  const newest = readConfigurations(node.data, identity, files)?.at(-1);
  const text = newest && recordIn(newest.data).users;
  return text === undefined ? undefined : parseAuthFile(text, lenientRules);
};

const checkUsers = (users: Users | undefined): readonly CheckLine[] => {
  if (users === undefined) return [checkLine(what, 'unchecked', 'the users need the auth file')];
  const names = findBlindWriters(users);
  if (names.length === 0) return [];
  const detail = `execute without query will read no column, not even in WHERE, and change the schema only by CREATE TABLE: ${names.join(', ')}`;
  return [checkLine(what, 'soon', detail, 'Grant query to those that do more than insert.')];
};

/** @param fileUsers those of the auth file; undefined if it is invalid */
export const checkUpgrade = (
  config: NodeConfig,
  identity: DirectoryIdentity,
  fileUsers: Users | undefined,
  files: FileSystem,
): readonly CheckLine[] => {
  if (!identity.hasLog || hasReleaseMarker(config.node.data, files)) return [];
  const lines = changedDefaults
    .filter(({ appliesTo }) => appliesTo(config))
    .map(({ detail, hint }) => checkLine(what, 'soon', detail, hint));
  try {
    lines.push(...checkUsers(readClusterUsers(config, identity, files) ?? fileUsers));
  } catch (error) {
    lines.push(failedLine(what, error));
  }
  const rest = 'the changes that depend on the SQL and the clients of your programs';
  return [...lines, checkLine(what, 'unchecked', rest, 'See CHANGELOG.md.')];
};
