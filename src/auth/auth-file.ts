// Parses and compares auth files: rqlite's JSON array of users, with additional optional keys.
//
// Parsing is strict, because a mistake could grant more than intended. Duplicates, unknown keys,
// unknown permissions and missing fields are reported with their line.
import { hash } from 'node:crypto';
import { CodedError } from '#errors.ts';
import { isUserName } from '#identity/names.ts';
import { type AddressRange, parseAddressRange } from './addresses.ts';
import {
  bcryptCostMax,
  bcryptCostMin,
  bcryptCostOf,
  type FileToken,
  isTokenDigest,
  isTokenId,
  passwordProblem,
} from './credentials.ts';
import {
  isPermission,
  type Login,
  type Permission,
  permissionNames,
  TableRules,
} from './principal.ts';
import { type JsonNode, parseStrictJson } from './strict-json.ts';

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

const depthMax = 8;
const usersMax = 10_000;

/**
 * The users of an auth file by name.
 *
 * @throws CodedError `auth_file_invalid` with line and reason
 */
export const parseAuthFile = (
  text: string,
  rules: AuthFileRules,
): ReadonlyMap<string, FileUser> => {
  const parsed = parseStrictJson(text, depthMax);
  if (parsed.kind === 'fault') refuse(parsed.line, parsed.reason);
  const list = parsed.value;
  if (list.kind !== 'array') refuse(list.line, 'the file must be an array of users');
  if (list.items.length > usersMax) refuse(list.line, `more than ${usersMax} users`);
  const users = new Map<string, FileUser>();
  const tokenIds = new Set<string>();
  for (const item of list.items) {
    const user = parseUser(item, rules);
    if (users.has(user.name)) refuse(item.line, `the user ${user.name} is listed twice`);
    users.set(user.name, user);
    for (const { id } of user.tokens) {
      if (tokenIds.has(id)) refuse(item.line, `the token ${id} is listed twice`);
      tokenIds.add(id);
    }
  }
  if (!hasAdministrator(users.values())) {
    refuse(list.line, 'no user holds "all" or "admin", so the users could not be administered');
  }
  return users;
};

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
  /** Time limit for one read. Undefined: the server's limit. */
  readonly deadlineMs: number | undefined;
  /** Time limit for one write. Undefined: the server's limit. */
  readonly writeTimeoutMs: number | undefined;
  readonly tokens: readonly FileToken[];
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

const userKeys: ReadonlySet<string> = new Set([
  'username',
  'password',
  'perms',
  'allow_from',
  'tables',
  'tokens',
  'statement_deadline_ms',
  'write_timeout_ms',
]);
const tokenKeys: ReadonlySet<string> = new Set(['id', 'sha256', 'expires', 'note', 'perms']);
const tokensMax = 100;
const noteCharactersMax = 200;

/** Permissions that give access to every table, so table rules cannot restrict them. */
const allTablePermissions: readonly Permission[] = ['all', 'backup', 'load'];

const parseUser = (item: JsonNode, rules: AuthFileRules): FileUser => {
  if (item.kind !== 'object') refuse(item.line, 'every user must be an object');
  const { line, members } = item;
  refuseUnknownKeys(members, userKeys);
  const name = parseUserName(line, members.get('username'));
  const permissions = parsePermissions(line, members.get('perms'));
  const tables = parseTableRules(members.get('tables'));
  const conflictingPermission = allTablePermissions.find((permission) =>
    permissions.has(permission),
  );
  if (tables !== undefined && conflictingPermission !== undefined) {
    refuse(
      line,
      `"tables" cannot restrict a user who holds ${JSON.stringify(conflictingPermission)}`,
    );
  }
  const common = {
    name,
    permissions,
    allowFrom: parseAllowFrom(members.get('allow_from')),
    tables,
    deadlineMs: parseTimeLimit(members, 'statement_deadline_ms'),
    writeTimeoutMs: parseTimeLimit(members, 'write_timeout_ms'),
    line,
  };
  const password = members.get('password');
  const tokens = parseTokens(members.get('tokens'));
  if (name === anonymousName) {
    if (tokens.length > 0) refuse(line, 'the anonymous user * cannot have tokens');
    validateAnonymousUser(line, password, permissions, rules);
    return { ...common, credential: { kind: 'none' }, tokens };
  }
  return { ...common, credential: parseCredential(line, password, rules), tokens };
};

const refuseUnknownKeys = (
  members: ReadonlyMap<string, JsonNode>,
  knownKeys: ReadonlySet<string>,
): void => {
  for (const [key, value] of members) {
    if (!knownKeys.has(key)) refuse(value.line, `unknown key ${JSON.stringify(key)}`);
  }
};

const parseUserName = (line: number, node: JsonNode | undefined): string => {
  if (node === undefined) refuse(line, 'a user has no "username"');
  if (node.kind !== 'string') refuse(node.line, '"username" must be a string');
  if (node.value !== anonymousName && !isUserName(node.value)) {
    refuse(node.line, 'a user name must have 1 to 64 letters, digits and the characters . _ @ -');
  }
  return node.value;
};

const parsePermissions = (line: number, node: JsonNode | undefined): ReadonlySet<Permission> => {
  if (node === undefined) refuse(line, 'a user has no "perms" (an empty list is allowed)');
  const permissions = new Set<Permission>();
  for (const { line: at, text } of parseStringArray(node, 'perms')) {
    if (!isPermission(text)) {
      refuse(
        at,
        `unknown permission ${JSON.stringify(text)}; there are ${permissionNames.join(', ')}`,
      );
    }
    permissions.add(text);
  }
  return permissions;
};

const parseCredential = (
  line: number,
  node: JsonNode | undefined,
  rules: AuthFileRules,
): Credential => {
  if (node === undefined) refuse(line, 'a user has no "password"');
  if (node.kind === 'literal' && node.value === null) return { kind: 'none' };
  if (node.kind !== 'string') refuse(node.line, '"password" must be a string or null');
  const cost = bcryptCostOf(node.value);
  if (cost !== undefined) return { kind: 'bcrypt', hash: node.value, cost };
  if (node.value.startsWith('$2')) {
    refuse(
      node.line,
      `the password looks like a bcrypt hash, but is none of $2a$, $2b$, $2y$ with a cost from ${bcryptCostMin} to ${bcryptCostMax}`,
    );
  }
  if (!rules.plaintextPasswords) {
    refuse(node.line, 'the password is not a bcrypt hash; make one with `stockade user passwd`');
  }
  const fault = passwordProblem(node.value);
  if (fault !== undefined) refuse(node.line, `invalid password: ${fault}`);
  return { kind: 'plaintext', password: node.value };
};

const validateAnonymousUser = (
  line: number,
  password: JsonNode | undefined,
  permissions: ReadonlySet<Permission>,
  rules: AuthFileRules,
): void => {
  const empty =
    password === undefined ||
    (password.kind === 'string' && password.value === '') ||
    (password.kind === 'literal' && password.value === null);
  if (!empty) refuse(line, 'the anonymous user * cannot have a password');
  for (const permission of permissions) {
    if (rules.anonymousPermissions.includes(permission)) continue;
    refuse(
      line,
      `the user * may not hold ${JSON.stringify(permission)} unless insecure.anonymous names it`,
    );
  }
};

const parseTokens = (node: JsonNode | undefined): readonly FileToken[] => {
  if (node === undefined) return [];
  if (node.kind !== 'array') refuse(node.line, '"tokens" must be an array of tokens');
  if (node.items.length > tokensMax)
    refuse(node.line, `a user may have at most ${tokensMax} tokens`);
  return node.items.map(parseToken);
};

const parseToken = (item: JsonNode): FileToken => {
  if (item.kind !== 'object') refuse(item.line, 'every token must be an object');
  const { line, members } = item;
  refuseUnknownKeys(members, tokenKeys);
  const id = parseString(line, members.get('id'), 'id');
  if (!isTokenId(id)) refuse(line, 'the "id" of a token must have 16 hexadecimal digits');
  const digest = parseString(line, members.get('sha256'), 'sha256');
  if (!isTokenDigest(digest)) refuse(line, '"sha256" of a token must have 64 hexadecimal digits');
  const expires = parseString(line, members.get('expires'), 'expires');
  const expiresMs = utcPattern.test(expires) ? Date.parse(expires) : Number.NaN;
  if (Number.isNaN(expiresMs)) {
    refuse(line, '"expires" of a token must be a time such as 2027-01-31T00:00:00Z');
  }
  const note = members.get('note');
  const isNoteValid = note?.kind === 'string' && note.value.length <= noteCharactersMax;
  if (note !== undefined && !isNoteValid) {
    refuse(line, `"note" of a token must be a string of at most ${noteCharactersMax} characters`);
  }
  const perms = members.get('perms');
  const permissions = perms === undefined ? undefined : [...parsePermissions(line, perms)];
  return { id, digest, expiresMs, permissions };
};

const utcPattern = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,3})?Z$/;

const rangesMax = 100;
const tablesMax = 1000;
const tableNameCharactersMax = 200;
const deadlineMsMin = 10;
const deadlineMsMax = 3_600_000;

interface LineText {
  readonly line: number;
  readonly text: string;
}

const parseStringArray = (node: JsonNode, key: string): readonly LineText[] => {
  if (node.kind !== 'array') refuse(node.line, `${JSON.stringify(key)} must be an array of names`);
  return node.items.map((item) =>
    item.kind === 'string'
      ? { line: item.line, text: item.value }
      : refuse(item.line, `${JSON.stringify(key)} must be an array of names`),
  );
};

const parseString = (line: number, node: JsonNode | undefined, key: string): string => {
  if (node?.kind !== 'string') refuse(line, `${JSON.stringify(key)} must be a string`);
  return node.value;
};

const parseAllowFrom = (node: JsonNode | undefined): readonly AddressRange[] | undefined => {
  if (node === undefined) return undefined;
  const texts = parseStringArray(node, 'allow_from');
  if (texts.length === 0 || texts.length > rangesMax) {
    refuse(node.line, `"allow_from" must hold 1 to ${rangesMax} ranges of addresses`);
  }
  return texts.map(({ line, text }) => {
    const range = parseAddressRange(text);
    return typeof range === 'string' ? refuse(line, range) : range;
  });
};

const parseTimeLimit = (
  members: ReadonlyMap<string, JsonNode>,
  key: string,
): number | undefined => {
  const node = members.get(key);
  if (node === undefined) return undefined;
  const ms = node.kind === 'number' ? Number(node.source) : Number.NaN;
  if (Number.isInteger(ms) && ms >= deadlineMsMin && ms <= deadlineMsMax) return ms;
  refuse(node.line, `"${key}" must be an integer from ${deadlineMsMin} to ${deadlineMsMax}`);
};

const parseTableRules = (node: JsonNode | undefined): TableRules | undefined => {
  if (node === undefined) return undefined;
  if (node.kind !== 'object') {
    refuse(node.line, '"tables" must be an object with the lists "read" and "write"');
  }
  for (const [key, value] of node.members) {
    if (key !== 'read' && key !== 'write') refuse(value.line, `unknown key ${JSON.stringify(key)}`);
  }
  return new TableRules(
    parseTableNames(node.members.get('read'), 'read'),
    parseTableNames(node.members.get('write'), 'write'),
  );
};

const parseTableNames = (node: JsonNode | undefined, key: string): readonly string[] => {
  if (node === undefined) return [];
  const texts = parseStringArray(node, key);
  if (texts.length > tablesMax) refuse(node.line, `more than ${tablesMax} tables`);
  for (const { line, text } of texts) {
    if (text.length > 0 && text.length <= tableNameCharactersMax) continue;
    refuse(line, `a table name must have 1 to ${tableNameCharactersMax} characters`);
  }
  return texts.map(({ text }) => text);
};

const refuse: (line: number, reason: string) => never = (line, reason) => {
  throw new CodedError('auth_file_invalid', `line ${line}: ${reason}`, {
    hint: 'Correct the auth file; until then the previous users apply. Validate it with `stockade user check`.',
  });
};

/** The user names and token ids that a reload changed. */
export interface AuthReload {
  readonly added: readonly string[];
  readonly removed: readonly string[];
  readonly changed: readonly string[];
  /** Ids of the removed tokens. */
  readonly revoked: readonly string[];
  /** Users whose password was changed or removed. */
  readonly newPasswords: readonly string[];
  /** New permissions, as `name+permission`. */
  readonly granted: readonly string[];
}

type Users = ReadonlyMap<string, FileUser>;

const sameCredential = (left: Credential, right: Credential): boolean =>
  JSON.stringify(left) === JSON.stringify(right);

/** Compares the users before and after. */
export const diffUsers = (before: Users, after: Users): AuthReload => {
  const commonUsers = [...after.values()].flatMap((user) => {
    const old = before.get(user.name);
    return old === undefined ? [] : [{ user, old }];
  });
  const currentTokenIds = new Set(tokenIdsOf(after));
  return {
    added: [...after.keys()].filter((name) => !before.has(name)),
    removed: [...before.keys()].filter((name) => !after.has(name)),
    changed: commonUsers
      .filter(({ user, old }) => hasUserChanged(old, user))
      .map(({ user }) => user.name),
    revoked: tokenIdsOf(before).filter((id) => !currentTokenIds.has(id)),
    newPasswords: commonUsers
      .filter(({ user, old }) => !sameCredential(old.credential, user.credential))
      .map(({ user }) => user.name),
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
  if (login.by === 'token') return reload.revoked.includes(login.tokenId);
  return login.by === 'password' && reload.newPasswords.includes(name);
};

const tokenIdsOf = (users: Users): readonly string[] =>
  [...users.values()].flatMap(({ tokens }) => tokens.map(({ id }) => id));

const hasUserChanged = (before: FileUser, after: FileUser): boolean =>
  !sameCredential(before.credential, after.credential) ||
  describeRules(before) !== describeRules(after);

const describeRules = (user: FileUser): string =>
  JSON.stringify([
    [...user.permissions].sort(),
    user.allowFrom,
    user.tables?.canonicalForm,
    user.tokens,
    user.deadlineMs,
    user.writeTimeoutMs,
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

/** Removes from a valid auth file the permissions of `*` that `rules` do not allow. */
export const restrictAnonymous = (text: string, rules: AuthFileRules): string => {
  const users = JSON.parse(text) as { username: string; perms: Permission[] }[];
  const anonymous = users.find(({ username }) => username === anonymousName);
  const isAllowed = (name: Permission): boolean => rules.anonymousPermissions.includes(name);
  if (anonymous === undefined || anonymous.perms.every(isAllowed)) return text;
  anonymous.perms = anonymous.perms.filter(isAllowed);
  return JSON.stringify(users);
};
