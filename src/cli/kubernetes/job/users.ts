// Maintains the administrator and the users of the chart's values in the auth file, and a Secret
// with the credentials of each. Other users in the file are the operator's, and are left alone.
// A user that the operator has removed from the file stays removed.
import { hash, randomBytes } from 'node:crypto';
import { report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { parseDurationMs } from '#base/text/duration.ts';
import { adminName } from '#cli/initial-files.ts';
import { type Release, urlOf } from '#cli/kubernetes/release.ts';
import { formatUsers, parseUsers } from '#cli/users/auth-file-edit.ts';
import { lenientRules, parseAuthFile } from '#security/auth/auth-file.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import type { Secrets, SecretTexts } from './kubernetes-api.ts';
import { isChartToken, renewTokens } from './tokens.ts';
import { mergeRights, permissionsOf, type Rights } from './user-rights.ts';

/** 144 bits. */
const passwordBytes = 18;

/** Beside the auth file: the value `users` of the last run. See user-rights.ts. */
const appliedKey = 'applied-users.json';

/** A user's entry in the auth file, and the credentials for its Secret. */
interface Account {
  readonly user: UserEntry;
  readonly texts: SecretTexts;
}

const hasChartToken = ({ tokens = [] }: UserEntry): boolean => tokens.some(isChartToken);

const hasValidChartToken = ({ tokens = [] }: UserEntry, nowMs: number): boolean =>
  tokens.some((token) => isChartToken(token) && Date.parse(token.expires) > nowMs);

/**
 * @param ca what clients must trust, as PEM
 * @throws CodedError `auth_file_invalid`, or `safety_check` if a user or a Secret of the same name
 *   is not the chart's, or as `mergeRights`
 */
export const updateUsers = async (
  release: Release,
  secrets: Secrets,
  ca: string,
  nowMs: number,
): Promise<void> => {
  const secretOf = (suffix: string): string => `${release.name}-${suffix}`;
  const { 'auth.json': text, [appliedKey]: appliedText } =
    (await secrets.read(secretOf('auth'))) ?? {};
  const applied = new Map(Object.entries<Rights>(JSON.parse(appliedText ?? '{}')));
  if (text !== undefined) parseAuthFile(text, lenientRules);
  const users = new Map(parseUsers(text ?? '[]').map((user) => [user.username, user]));

  const accounts: Account[] = [];
  let admin = await secrets.read(secretOf(adminName));
  if (admin === undefined && text === undefined) {
    // Stored before its hash, or a job that fails in between would lose it.
    admin = { password: randomBytes(passwordBytes).toString('base64url') };
    await secrets.write(secretOf(adminName), admin);
  }
  const isMissing = (name: string): boolean => text !== undefined && !users.has(name);
  if (admin !== undefined && (!isMissing(adminName) || hasNewPassword(admin)))
    accounts.push(adminAccount(users.get(adminName), admin));
  for (const name of Object.keys(release.users)) {
    const texts = await secrets.read(secretOf(name));
    const wasCreated =
      texts?.['username'] === name && (appliedText === undefined || applied.has(name));
    if (wasCreated && isMissing(name))
      report(
        `${name} was removed from the auth file; to create it again, delete the Secret ${secretOf(name)}`,
      );
    else
      accounts.push(
        tokenAccount(
          release,
          name,
          { old: users.get(name), secret: texts, applied: applied.get(name) },
          nowMs,
        ),
      );
  }

  const nextApplied = { ...release.users };
  for (const [name, user] of users) {
    if (!hasChartToken(user) || Object.hasOwn(release.users, name)) continue;
    // The values no longer have this user. It loses its permissions but keeps its tokens until they
    // expire, or applications would stay locked out after the rollback of a mistaken upgrade.
    if (hasValidChartToken(user, nowMs)) {
      users.set(name, { ...user, perms: [] });
      nextApplied[name] = withoutPermissionsOf(user, applied.get(name) ?? {});
    } else users.delete(name);
  }
  for (const { user } of accounts) users.set(user.username, user);
  await secrets.write(secretOf('auth'), {
    'auth.json': formatUsers([...users.values()]),
    [appliedKey]: JSON.stringify(nextApplied),
  });
  for (const {
    user: { username },
    texts,
  } of accounts) {
    await secrets.write(secretOf(username), {
      ...texts,
      username,
      url: urlOf(release),
      'ca.crt': ca,
    });
  }
};

/** If a dropped user returns, these count as new, unlike those that the operator has revoked. */
const withoutPermissionsOf = (user: UserEntry, applied: Rights): Rights => ({
  ...applied,
  perms: permissionsOf(applied).filter((name) => !permissionsOf(user).includes(name)),
});

/** A Secret that was made from a file usually ends with a line break. */
const passwordOf = (secret: SecretTexts): string =>
  (secret['password'] ?? '').replace(/\r?\n$/, '');

const hasNewPassword = (secret: SecretTexts): boolean =>
  secret['applied'] !== hash('sha256', passwordOf(secret));

/** Applies each password of the Secret once, so that one set in the auth file is never undone. */
const adminAccount = (old: UserEntry | undefined, secret: SecretTexts): Account => {
  const password = passwordOf(secret);
  const texts = { applied: hash('sha256', password) };
  if (old !== undefined && !hasNewPassword(secret)) return { user: old, texts };
  return {
    user: { username: adminName, perms: ['all'], ...old, password: hashPassword(password) },
    texts,
  };
};

/** What earlier runs and the operator have left of a user. */
interface StoredUser {
  readonly old: UserEntry | undefined;
  readonly secret: SecretTexts | undefined;
  readonly applied: Rights | undefined;
}

const tokenAccount = (
  release: Release,
  username: string,
  { old, secret, applied }: StoredUser,
  nowMs: number,
): Account => {
  if (old !== undefined && !hasChartToken(old) && secret === undefined) {
    throw new CodedError('safety_check', `the auth file has a user ${username} of your own`, {
      hint: `The chart would replace its permissions. Rename it, or set the value users.${username} to null.`,
    });
  }
  // An application that mounts the Secret would get the rest of it, such as a store's credentials.
  if (secret !== undefined && secret['username'] !== username) {
    const message = `the Secret ${release.name}-${username} exists, and does not belong to the user ${username}`;
    throw new CodedError('safety_check', message, { hint: 'Choose another name for the user.' });
  }
  const { entries, texts } = renewTokens(
    { entries: old?.tokens ?? [], texts: secret ?? {} },
    parseDurationMs(release.tokenLifetime) ?? 0,
    nowMs,
  );
  const { username: _name, tokens: _tokens, password = null, ...current } = old ?? {};
  const wanted = release.users[username] ?? {};
  const rights = old === undefined ? wanted : mergeRights(username, { wanted, current, applied });
  return {
    user: { username, password, perms: [], ...rights, tokens: entries },
    texts,
  };
};
