// Says what a user can do, as the result of its permissions and rules together.

import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import type { Permission } from '#security/auth/principal.ts';

const holds = ({ perms }: UserEntry, ...permissions: readonly Permission[]): boolean =>
  perms.includes('all') || permissions.some((permission) => perms.includes(permission));

/** What a user reaches. A table rule gives nothing without a permission to use it. */
export const reachOf = (user: UserEntry) => {
  const { read = [], write = [], views = [], schema = false } = rulesOf(user);
  const mayQuery = holds(user, 'query');
  return {
    read: holds(user, 'query', 'changes', 'backup') ? read : [],
    write: holds(user, 'execute', 'load') ? write : [],
    views: mayQuery ? views : [],
    schema: holds(user, 'query', 'backup') && (schema || read.includes('*')),
  };
};

const rulesOf = ({ tables }: UserEntry): NonNullable<UserEntry['tables']> =>
  tables ?? { read: ['*'], write: ['*'] };

/** A heading and one indented line for each right, without a final line break. */
export const describeRights = (user: UserEntry): string => {
  const { username, perms, tables, allow_from: addresses = ['anywhere'] } = user;
  const reach = reachOf(user);
  // A rule that the operator wrote is shown even if it has no effect.
  const { read = [], write = [], views = [] } = tables ?? reach;
  const has = (permission: Permission): boolean => holds(user, permission);
  const needing = (permission: Permission, right: string): string =>
    has(permission) || right === 'nothing' || tables === undefined
      ? right
      : `${right}, but it lacks the permission ${permission}`;
  const ownSchema = has('query')
    ? 'only the columns and keys of its own tables; ORMs and the shell may need --schema'
    : 'nothing';
  const readSchema = reach.schema ? 'read' : ownSchema;
  const changeSchema = has('query') ? 'read and change' : 'only create tables';
  const rights = {
    permissions: perms.join(', ') || 'none',
    read: needing('query', describeTables(read)),
    views: views.length > 0 ? needing('query', views.join(', ')) : undefined,
    write: needing('execute', describeTables(write)),
    schema: tables === undefined && has('execute') ? changeSchema : readSchema,
    from: addresses.join(', '),
    deadline: describeTime(user.statement_deadline_ms),
    'write timeout': describeTime(user.write_timeout_ms),
    'libSQL reads': user.libsql_read_level,
    freshness: describeTime(user.libsql_freshness_ms),
    audit: user.audit_reads === true ? 'its reads are recorded' : undefined,
  };
  const lines = Object.entries(rights)
    .filter(([, right]) => right !== undefined)
    .map(([label, right]) => `  ${label.padEnd(15)}${right}`);
  return [`${username} now has these rights:`, ...lines].join('\n');
};

const describeTables = (names: readonly string[]): string =>
  names.includes('*') ? 'every table' : names.join(', ') || 'nothing';

const describeTime = (ms: number | undefined): string | undefined =>
  ms === undefined ? undefined : `${ms / 1000}s`;
