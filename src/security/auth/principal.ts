// Authorization: the permissions, table rules and limits of an authenticated user.

import { type AddressRange, inRanges } from '#base/io/addresses.ts';
import type { Issuance } from '#protocol/forward.ts';
import type { TableRules } from './table-rules.ts';
import type { UserLimits } from './user-limits.ts';

interface PermissionRow {
  /**
   * Whether a request is recorded as administration before it is served, if its route needs this
   * permission. `if-mutating` applies to the routes that declare `mutates`. Logins and denials are
   * recorded in any case.
   */
  readonly audited: 'always' | 'if-mutating' | 'never';
}

/** The permissions of the auth file. Those shared with rqlite have rqlite's meaning. */
const permissionTable = {
  all: { audited: 'never' },
  execute: { audited: 'never' },
  query: { audited: 'never' },
  backup: { audited: 'always' },
  load: { audited: 'if-mutating' },
  status: { audited: 'never' },
  ready: { audited: 'never' },
  ui: { audited: 'never' },
  snapshot: { audited: 'if-mutating' },
  'leader-ops': { audited: 'if-mutating' },
  remove: { audited: 'if-mutating' },
  join: { audited: 'if-mutating' },
  'join-read-only': { audited: 'if-mutating' },
  'join-read-replica': { audited: 'if-mutating' },
  metrics: { audited: 'never' },
  transaction: { audited: 'never' },
  changes: { audited: 'never' },
  kill: { audited: 'if-mutating' },
  vacuum: { audited: 'never' },
  admin: { audited: 'if-mutating' },
} as const satisfies Record<string, PermissionRow>;

/** One permission; `all` stands for every other. */
export type Permission = keyof typeof permissionTable;

/** Permission names are case-sensitive. */
export const isPermission = (text: string): text is Permission =>
  Object.hasOwn(permissionTable, text);

export const permissionNames: readonly Permission[] =
  Object.keys(permissionTable).filter(isPermission);

/** Whether a route that needs this permission is recorded as administration. */
export const isAudited = (permission: Permission, mutates: boolean): boolean => {
  const { audited } = permissionTable[permission];
  return audited === 'always' || (audited === 'if-mutating' && mutates);
};

/** What a user of the auth file may do, and from where. */
export interface PrincipalRules {
  readonly permissions: ReadonlySet<Permission>;
  /** The allowed client addresses; undefined for any. */
  readonly allowFrom?: readonly AddressRange[] | undefined;
  /** Undefined if unrestricted. */
  readonly tables?: TableRules | undefined;
  readonly limits?: UserLimits;
}

/** A user's rights. Immutable: a change of users creates new principals. */
export class Principal {
  readonly name: string;
  readonly permissions: ReadonlySet<Permission>;
  /** The user's table rules; undefined if unrestricted. */
  readonly tables: TableRules | undefined;
  readonly limits: UserLimits;
  readonly #allowFrom: readonly AddressRange[] | undefined;
  #rights: string | undefined;
  #key: string | undefined;

  constructor(name: string, rules: PrincipalRules) {
    this.name = name;
    this.permissions = rules.permissions;
    this.tables = rules.tables;
    this.limits = rules.limits ?? {};
    this.#allowFrom = rules.allowFrom;
  }

  /** Equal for users with the same permissions and table rules. Only those may share a reader. */
  get rights(): string {
    this.#rights ??= JSON.stringify([
      permissionNames.filter((permission) => this.may(permission)),
      this.tables?.canonicalForm,
    ]);
    return this.#rights;
  }

  /** Equal for the same user with the same rights. */
  get key(): string {
    this.#key ??= this.rights + this.name;
    return this.#key;
  }

  /** Whether this user may connect from a socket's remote address. */
  allowsAddress(address: string): boolean {
    return this.#allowFrom === undefined || inRanges(address, this.#allowFrom);
  }

  /** Whether this user has the permission, directly or through `all`. */
  may(permission: Permission): boolean {
    return this.permissions.has(permission) || this.permissions.has('all');
  }

  /** This user, restricted to the intersection of its permissions and `permissions`. */
  narrowedTo(permissions: ReadonlySet<Permission>): Principal {
    const { name, tables, limits } = this;
    const limit = new Principal(name, { permissions });
    const intersection = permissionNames.filter(
      (permission) => this.may(permission) && limit.may(permission),
    );
    const rules = { tables, limits, allowFrom: this.#allowFrom };
    return new Principal(name, { permissions: new Set(intersection), ...rules });
  }

  /** Whether this user holds every one of the permissions; true for an empty list. */
  mayAll(permissions: readonly Permission[]): boolean {
    return permissions.every((permission) => this.may(permission));
  }
}

/** An authenticated user and the credential it presented. */
export interface Login {
  readonly principal: Principal;
  /** The kind of credential. `nothing` is used for the anonymous user `*`. */
  readonly by: 'password' | 'token' | 'jwt' | 'certificate' | 'nothing';
  /** A token's ID, or for a JSON Web Token what `tokenIdOf` returns. Otherwise empty. */
  readonly tokenId: string;
  /** The claim `sub` of a JSON Web Token. */
  readonly subject?: string;
  /** Serial number of the client certificate. */
  readonly serial?: string | undefined;
  /** With `serial`: what else the deny list needs to check the certificate. */
  readonly issuance?: Issuance | undefined;
  /** The user's rights now, or undefined if the credential would no longer be accepted. */
  readonly current: () => Principal | undefined;
}

/** RFC 5280 allows a serial 40 hexadecimal digits, but not every CA keeps to that. */
const serialLengthMax = 64;

/** The ID of a token or a signer, or the serial of a certificate; empty for other credentials. */
export const credentialIdOf = ({ tokenId, serial }: Pick<Login, 'tokenId' | 'serial'>): string =>
  serial?.slice(0, serialLengthMax) ?? tokenId.replace(grantSuffix, '');

/** What `tokenIdOf` appends to the ID of a signer. */
const grantSuffix = /:.*/;

/** Undefined if `current` does not accept the credential. */
export const loginOf = (
  by: Login['by'],
  tokenId: string,
  current: Login['current'],
): Login | undefined => {
  const principal = current();
  return principal && { principal, by, tokenId, current };
};
