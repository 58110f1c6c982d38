// Parses and compares auth files.
//
// Parsing is strict, because a mistake could grant more than intended. Duplicates, unknown keys,
// unknown permissions and missing fields are reported with their line.
import { hash } from 'node:crypto';
import { CodedError } from '#base/errors.ts';
import { type AddressRange, parseAddressRange } from '#base/io/addresses.ts';
import type { Message } from '#base/json/message-shape.ts';
import { parseJsonFile } from '#base/json/schema.ts';
import { authFileSchema, type TokenEntry, type UserEntry } from './auth-file-schema.ts';
import {
  bcryptCostMax,
  bcryptCostMin,
  bcryptCostOf,
  type FileToken,
  passwordProblem,
} from './credentials.ts';
import { keySignersMax, type Signer, signerFrom } from './jwt/signer.ts';
import { credentialIdOf, type Login, type Permission, permissionNames } from './principal.ts';
import type { reloadSchema } from './reload-schema.ts';
import { TableRules } from './table-rules.ts';
import type { UserLimits } from './user-limits.ts';

/** Permissions that the anonymous user may hold by default. */
export const anonymousPermissionsDefault: readonly Permission[] = ['ready'];

/** The rules that a node with these settings applies to its auth file. */
export const authFileRulesOf = (config: {
  readonly compat: { readonly plaintextPasswords: boolean };
  readonly insecure: { readonly anonymous: readonly Permission[] };
}): AuthFileRules => ({
  plaintextPasswords: config.compat.plaintextPasswords,
  anonymousPermissions: [...anonymousPermissionsDefault, ...config.insecure.anonymous],
});

/** Accepts every file that some node could accept. */
export const lenientRules: AuthFileRules = {
  plaintextPasswords: true,
  anonymousPermissions: permissionNames,
};

/**
 * The users of an auth file by name.
 *
 * @throws CodedError `auth_file_invalid` with line and reason
 */
export const parseAuthFile = (
  text: string,
  rules: AuthFileRules,
  /** The file that the text came from, for errors. */
  path?: string,
): ReadonlyMap<string, FileUser> => {
  const invalidFile = (reason: string): CodedError =>
    invalidAuthFile(path === undefined ? reason : `${path}: ${reason}`);
  const file = parseJsonFile(authFileSchema, text, invalidFile);
  const users = new Map<string, FileUser>();
  const tokenIds = new Set<string>();
  let keySigners = 0;
  for (const [index, entry] of file.value.entries()) {
    const refusal: Refusal = (reason, ...keys) =>
      invalidFile(`line ${file.lineOf(index, ...keys)}: ${reason}`);
    const user = { ...userFrom(entry, rules, refusal), line: file.lineOf(index) };
    if (users.has(user.name)) throw refusal(`the user ${user.name} is listed twice`);
    users.set(user.name, user);
    for (const { id } of [...user.tokens, ...user.signers]) {
      if (tokenIds.has(id)) throw refusal(`the token or signer ${id} is listed twice`);
      tokenIds.add(id);
    }
    keySigners += user.signers.filter(({ kind }) => kind === 'key').length;
    if (keySigners > keySignersMax)
      throw refusal(`more than ${keySignersMax} signers have a "public_key"; use an issuer`);
  }
  if (hasAdministrator(users.values())) return users;
  throw invalidFile(
    `line ${file.lineOf()}: no user holds "all" or "admin", so the users could not be administered`,
  );
};

const invalidAuthFile = (reason: string): CodedError =>
  new CodedError('auth_file_invalid', reason, {
    hint: 'Correct the auth file, and validate it with `stockade user check`. A running node keeps its previous users until then.',
  });

const hasAdministrator = (users: Iterable<FileUser>): boolean => {
  for (const { name, permissions } of users) {
    if (name === anonymousName) continue;
    if (permissions.has('all') || permissions.has('admin')) return true;
  }
  return false;
};

/** The user name for requests without credentials. */
export const anonymousName = '*';

/** A user's stored password. */
export type Credential =
  | { readonly kind: 'bcrypt'; readonly hash: string; readonly cost: number }
  | { readonly kind: 'plaintext'; readonly password: string }
  | { readonly kind: 'none' };

/** One entry of the file. */
export interface FileUser {
  readonly name: string;
  /** With `none`, the user can only authenticate by certificate or token. */
  readonly credential: Credential;
  readonly permissions: ReadonlySet<Permission>;
  /** The allowed client addresses; undefined for any. */
  readonly allowFrom: readonly AddressRange[] | undefined;
  /** The user's table rules; undefined if unrestricted. */
  readonly tables: TableRules | undefined;
  readonly limits: UserLimits;
  readonly tokens: readonly FileToken[];
  readonly signers: readonly Signer[];
  /** Line of the file, from 1. */
  readonly line: number;
}

/** Settings that relax the validation of the auth file. */
export interface AuthFileRules {
  /** `compat.plaintextPasswords`: accept passwords that are not hashed. */
  readonly plaintextPasswords: boolean;
  /** Permissions allowed for the user `*`: `ready`, plus those in `insecure.anonymous`. */
  readonly anonymousPermissions: readonly Permission[];
}

/** The error for a user, with the line of the value at `path` within it. */
type Refusal = (reason: string, ...path: readonly (string | number)[]) => CodedError;

/** Permissions that give access to every table, so table rules cannot restrict them. */
const allTablePermissions: readonly Permission[] = ['all', 'backup', 'load'];

const userFrom = (
  entry: UserEntry,
  rules: AuthFileRules,
  refusal: Refusal,
): Omit<FileUser, 'line'> => {
  const {
    username,
    password,
    perms,
    allow_from: ranges,
    tables,
    tokens = [],
    signers = [],
    ...limits
  } = entry;
  const unrestricted = allTablePermissions.find((permission) => perms.includes(permission));
  if (tables !== undefined && unrestricted !== undefined) {
    throw refusal(`"tables" cannot restrict a user who holds "${unrestricted}"`);
  }
  const isAnonymous = username === anonymousName;
  if (isAnonymous) checkAnonymousUser(entry, rules, refusal);
  return {
    name: username,
    credential: isAnonymous ? { kind: 'none' } : credentialFrom(password, rules, refusal),
    permissions: new Set(perms),
    allowFrom: ranges?.map((text, index) => {
      const range = parseAddressRange(text);
      if (typeof range === 'string') throw refusal(range, 'allow_from', index);
      return range;
    }),
    tables: tables && new TableRules(tables.read ?? [], tables.write ?? [], tables),
    limits,
    tokens: tokens.map((token) => tokenFrom(token, refusal)),
    signers: signers.map((signerEntry, index) => {
      const signer = signerFrom(signerEntry);
      if (typeof signer === 'string') throw refusal(signer, 'signers', index);
      return signer;
    }),
  };
};

const checkAnonymousUser = (
  { password, perms, tokens = [], signers = [] }: UserEntry,
  rules: AuthFileRules,
  refusal: Refusal,
): void => {
  if (tokens.length + signers.length > 0) throw refusal('the anonymous user * cannot have tokens');
  if ((password ?? '') !== '') throw refusal('the anonymous user * cannot have a password');
  const excess = perms.find((permission) => !rules.anonymousPermissions.includes(permission));
  if (excess === undefined) return;
  throw refusal(`the user * may not hold "${excess}" unless insecure.anonymous names it`);
};

const credentialFrom = (
  password: UserEntry['password'],
  rules: AuthFileRules,
  refusal: Refusal,
): Credential => {
  if (password === undefined) throw refusal('"password" is missing');
  if (password === null) return { kind: 'none' };
  const cost = bcryptCostOf(password);
  if (cost !== undefined) return { kind: 'bcrypt', hash: password, cost };
  if (password.startsWith('$2')) {
    throw refusal(
      `the password looks like a bcrypt hash, but is none of $2a$, $2b$, $2y$ with a cost from ${bcryptCostMin} to ${bcryptCostMax}`,
      'password',
    );
  }
  if (!rules.plaintextPasswords) {
    throw refusal(
      'the password is not a bcrypt hash; make one with `stockade user passwd`',
      'password',
    );
  }
  const problem = passwordProblem(password);
  if (problem !== undefined) throw refusal(`invalid password: ${problem}`, 'password');
  return { kind: 'plaintext', password };
};

/** For a token without `created`: the default of `stockade user token add`. */
const lifetimeMsAssumed = 30 * 86_400_000;

const tokenFrom = (
  { id, sha256, created, expires, perms }: TokenEntry,
  refusal: Refusal,
): FileToken => {
  const expiresMs = Date.parse(expires);
  if (Number.isNaN(expiresMs)) throw refusal(`"expires" of the token ${id} is not a valid date`);
  const lifetimeMs = expiresMs - Date.parse(created ?? '') || lifetimeMsAssumed;
  return { id, digest: sha256, expiresMs, lifetimeMs, permissions: perms && [...new Set(perms)] };
};

/** The user names and token ids that a reload changed. */
export type AuthReload = Message<typeof reloadSchema>;

type Users = ReadonlyMap<string, FileUser>;

const sameCredential = (left: Credential, right: Credential): boolean =>
  JSON.stringify(left) === JSON.stringify(right);

/** Compares the users before and after. */
export const diffUsers = (before: Users, after: Users): AuthReload => {
  const commonUsers = [...after.values()].flatMap((user) => {
    const old = before.get(user.name);
    return old === undefined ? [] : [{ user, old }];
  });
  const earlierTokenIds = new Set(tokenIdsOf(before));
  const currentTokenIds = new Set(tokenIdsOf(after));
  return {
    added: [...after.keys()].filter((name) => !before.has(name)),
    removed: [...before.keys()].filter((name) => !after.has(name)),
    changed: commonUsers
      .filter(({ user, old }) => hasUserChanged(old, user))
      .map(({ user }) => user.name),
    issued: tokenIdsOf(after).filter((id) => !earlierTokenIds.has(id)),
    revoked: tokenIdsOf(before).filter((id) => !currentTokenIds.has(id)),
    newPasswords: commonUsers
      .filter(({ user, old }) => !sameCredential(old.credential, user.credential))
      .map(({ user }) => user.name),
    newRights: commonUsers
      .filter(({ user, old }) => describeRights(old) !== describeRights(user))
      .map(({ user }) => user.name),
    editedTokens: commonUsers.flatMap(({ user, old }) =>
      old.tokens
        .filter((token) => currentTokenIds.has(token.id) && !isKept(token, user))
        .map(({ id }) => id),
    ),
    granted: [...after.values()].flatMap(({ name, permissions }) => {
      const oldPermissions = new Set(before.get(name)?.permissions);
      return [...permissions]
        .filter((permission) => !oldPermissions.has(permission))
        .map((permission) => `${name}+${permission}`);
    }),
  };
};

/** Whether the change invalidated the credential of `login`. */
export const isLoginRevoked = (login: Login, reload: AuthReload): boolean => {
  const { name } = login.principal;
  if (reload.removed.includes(name)) return true;
  if (login.tokenId !== '') return reload.revoked.includes(credentialIdOf(login));
  return login.by === 'password' && reload.newPasswords.includes(name);
};

/**
 * Whether the change ends work that was authorized before it. A user's other credentials can come
 * and go, so that rotating a token fails no request.
 *
 * @param credentialId see `credentialIdOf`
 */
export const endsWork = (reload: AuthReload, user: string, credentialId: string): boolean => {
  if (reload.removed.includes(user) || reload.newRights.includes(user)) return true;
  if (credentialId === '') return reload.newPasswords.includes(user);
  return reload.revoked.includes(credentialId) || reload.editedTokens.includes(credentialId);
};

const isKept = (old: FileToken, { tokens }: FileUser): boolean =>
  tokens.some(
    ({ digest, permissions, expiresMs }) =>
      digest === old.digest &&
      permissions?.join() === old.permissions?.join() &&
      expiresMs >= old.expiresMs,
  );

const describeRights = (user: FileUser): string =>
  describeRules({ ...user, tokens: [], signers: [] });

const tokenIdsOf = (users: Users): readonly string[] =>
  [...users.values()].flatMap(({ tokens, signers }) => [...tokens, ...signers].map(({ id }) => id));

const hasUserChanged = (before: FileUser, after: FileUser): boolean =>
  !sameCredential(before.credential, after.credential) ||
  describeRules(before) !== describeRules(after);

const describeRules = (user: FileUser): string =>
  JSON.stringify([
    [...user.permissions].sort(),
    user.allowFrom,
    user.tables?.canonicalForm,
    user.tokens,
    user.signers.map(({ id }) => id),
    Object.entries(user.limits).sort(([left], [right]) => (left < right ? -1 : 1)),
  ]);

/**
 * A digest of an auth file that ignores its formatting and the order of its users.
 *
 * @throws CodedError `auth_file_invalid`
 */
export const usersDigest = (text: string): string => {
  const users = [...parseAuthFile(text, lenientRules).values()];
  const lines = users.map((user) =>
    JSON.stringify([user.name, user.credential, describeRules(user)]),
  );
  return hash('sha256', lines.sort().join('\n'));
};

/** The names in a valid auth file, without the anonymous user. */
export const userNamesIn = (text: string): readonly string[] =>
  (JSON.parse(text) as UserEntry[])
    .map(({ username }) => username)
    .filter((name) => name !== anonymousName);

/** The {@link userNamesIn} one file that the next one lacks. */
export const removedUsers = (before: string, after: string): readonly string[] => {
  const remaining = new Set(userNamesIn(after));
  return userNamesIn(before).filter((name) => !remaining.has(name));
};

/** Removes from a valid auth file the permissions of `*` that `rules` do not allow. */
export const restrictAnonymous = (text: string, rules: AuthFileRules): string => {
  const users = JSON.parse(text) as UserEntry[];
  const anonymous = users.find(({ username }) => username === anonymousName);
  const isAllowed = (name: Permission): boolean => rules.anonymousPermissions.includes(name);
  if (anonymous === undefined || anonymous.perms.every(isAllowed)) return text;
  anonymous.perms = anonymous.perms.filter(isAllowed);
  return JSON.stringify(users);
};
