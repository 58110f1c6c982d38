// Maintains the administrator and the users of the chart's values in the auth file, and a Secret
// with the credentials of each. Other users in the file are the operator's, and are left alone.
import { hash, randomBytes } from 'node:crypto';
import { lenientRules, parseAuthFile } from '#auth/auth-file.ts';
import type { UserEntry } from '#auth/auth-file-schema.ts';
import { hashPassword } from '#auth/hash-password.ts';
import { adminName } from '#cli/initial-files.ts';
import { type Release, urlOf } from '#cli/kubernetes/release.ts';
import { formatUsers, parseUsers } from '#cli/users/auth-file-edit.ts';
import { CodedError } from '#errors.ts';
import { parseDurationMs } from '#text/duration.ts';
import type { Secrets, SecretTexts } from './kubernetes-api.ts';
import { isChartToken, renewTokens } from './tokens.ts';

/** 144 bits. */
const passwordBytes = 18;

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
 *   is not the chart's
 */
export const updateUsers = async (
  release: Release,
  secrets: Secrets,
  ca: string,
  nowMs: number,
): Promise<void> => {
  const secretOf = (suffix: string): string => `${release.name}-${suffix}`;
  const text = (await secrets.read(secretOf('auth')))?.['auth.json'];
  if (text !== undefined) parseAuthFile(text, lenientRules);
  const users = new Map(parseUsers(text ?? '[]').map((user) => [user.username, user]));

  const accounts: Account[] = [];
  let admin = await secrets.read(secretOf(adminName));
  if (admin === undefined && text === undefined) {
    // Stored before its hash, or a job that fails in between would lose it.
    admin = { password: randomBytes(passwordBytes).toString('base64url') };
    await secrets.write(secretOf(adminName), admin);
  }
  if (admin !== undefined) accounts.push(adminAccount(users.get(adminName), admin));
  for (const name of Object.keys(release.users)) {
    const texts = await secrets.read(secretOf(name));
    accounts.push(tokenAccount(release, name, users.get(name), texts, nowMs));
  }

  for (const [name, user] of users) {
    if (!hasChartToken(user) || Object.hasOwn(release.users, name)) continue;
    // The values no longer have this user. It loses its permissions but keeps its tokens until they
    // expire, or applications would stay locked out after the rollback of a mistaken upgrade.
    if (hasValidChartToken(user, nowMs)) users.set(name, { ...user, perms: [] });
    else users.delete(name);
  }
  for (const { user } of accounts) users.set(user.username, user);
  await secrets.write(secretOf('auth'), { 'auth.json': formatUsers([...users.values()]) });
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

/** Applies each password of the Secret once, so that one set in the auth file is never undone. */
const adminAccount = (old: UserEntry | undefined, secret: SecretTexts): Account => {
  // A Secret that was made from a file usually ends with a line break.
  const password = (secret['password'] ?? '').replace(/\r?\n$/, '');
  const texts = { applied: hash('sha256', password) };
  if (old !== undefined && secret['applied'] === texts.applied) return { user: old, texts };
  return {
    user: { username: adminName, perms: ['all'], ...old, password: hashPassword(password) },
    texts,
  };
};

const tokenAccount = (
  release: Release,
  username: string,
  old: UserEntry | undefined,
  secret: SecretTexts | undefined,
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
  const password = old?.password ?? null;
  return {
    user: { username, password, perms: [], ...release.users[username], tokens: entries },
    texts,
  };
};
