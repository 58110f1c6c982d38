// Options and argument parsers shared by the `stockade user` commands.

import { type Command, Option } from '@commander-js/extra-typings';
import { closest } from 'fastest-levenshtein';
import { durationIn, splitList } from '#base/command-line/parsers.ts';
import { CodedError } from '#base/errors.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import { isPermission, type Permission, permissionNames } from '#security/auth/principal.ts';
import { libsqlReadLevels } from '#security/auth/user-limits.ts';
import type { AuthFileOptions } from './auth-file-edit.ts';

/** Parses a time limit to milliseconds. Empty text, which removes the limit, becomes 0. */
const parseTimeLimit = (text: string): number => (text === '' ? 0 : durationIn('1s', '60m')(text));

/** Adds the rules for a user's source addresses, tables, statement times and read level. */
export const withRuleOptions = <Options extends AuthFileOptions>(command: Command<[], Options>) =>
  command
    .option(
      '--allow-from <RANGES>',
      'only from these addresses, e.g. 10.0.0.0/8,::1; empty: from anywhere',
      splitList,
    )
    .option('--read <TABLES>', 'read these tables only (comma-separated)', splitList)
    .option('--write <TABLES>', 'write these tables only', splitList)
    .option('--views <NAMES>', 'read these views, without a right to their tables', splitList)
    .option('--schema', 'with table rules: read the whole schema, as ORMs and the shell do')
    .option('--no-schema', 'take that right away')
    .option(
      '--deadline <TIME>',
      "how long one read may run, e.g. 5s; empty: the server's limit",
      parseTimeLimit,
    )
    .option(
      '--write-timeout <TIME>',
      "how long one write may run, e.g. 10m; empty: the server's limit",
      parseTimeLimit,
    )
    .addOption(
      new Option('--libsql-read-level <LEVEL>', 'consistency of reads by libSQL clients').choices(
        libsqlReadLevels,
      ),
    )
    .option(
      '--libsql-freshness <TIME>',
      'with the level none, how old data may be; empty: 5s',
      parseTimeLimit,
    )
    .option('--audit-reads', 'record its reads in the audit log, without values')
    .option('--no-audit-reads', 'stop recording them');

type RuleOptions = ReturnType<ReturnType<typeof withRuleOptions<AuthFileOptions>>['opts']>;

/** Spelling alone would answer "read" with "ready". */
const suggestPermission = (name: string): string => {
  if (/^(?:read(?:-?only)?|ro|select)$/i.test(name)) return 'query';
  if (/^(?:write|insert|update|delete)$/i.test(name)) return 'execute';
  if (/^(?:read-?write|rw)$/i.test(name)) return 'query,execute';
  return closest(name, permissionNames);
};

/** @throws CodedError `usage` for an unknown permission, suggesting the closest name */
export const parsePermissions = (list: string): readonly Permission[] =>
  splitList(list).map((name) => {
    if (isPermission(name)) return name;
    throw new CodedError('usage', `there is no permission ${JSON.stringify(name)}`, {
      hint: `Did you mean ${suggestPermission(name)}? There are ${permissionNames.join(', ')}.`,
    });
  });

/** Any list makes a user restricted. `--schema` does not, because other users have that right. */
const tableRulesFrom = (options: RuleOptions, old: UserEntry['tables']): UserEntry['tables'] => {
  if ((old ?? options.read ?? options.write ?? options.views) === undefined) return undefined;
  const {
    read = old?.read ?? [],
    write = old?.write ?? [],
    views = old?.views ?? [],
    schema = old?.schema,
  } = options;
  return { read, write, ...(views.length > 0 && { views }), ...(schema === true && { schema }) };
};

/** Applies the rule options to a user. Omitted options keep their previous values. */
export const applyRules = (options: RuleOptions, user: UserEntry): UserEntry => {
  const {
    allow_from: oldRanges,
    tables: oldTables,
    statement_deadline_ms: oldMs,
    write_timeout_ms: oldWriteMs,
    libsql_read_level: oldLevel,
    libsql_freshness_ms: oldFreshnessMs,
    audit_reads: oldAuditReads,
    ...rest
  } = user;
  const {
    allowFrom = oldRanges ?? [],
    deadline = oldMs ?? 0,
    writeTimeout = oldWriteMs ?? 0,
    libsqlReadLevel = oldLevel ?? 'weak',
    libsqlFreshness = oldFreshnessMs ?? 0,
    auditReads = oldAuditReads ?? false,
  } = options;
  const tables = tableRulesFrom(options, oldTables);
  return {
    ...rest,
    ...(allowFrom.length === 0 ? {} : { allow_from: allowFrom }),
    ...(tables === undefined ? {} : { tables }),
    ...(deadline === 0 ? {} : { statement_deadline_ms: deadline }),
    ...(writeTimeout === 0 ? {} : { write_timeout_ms: writeTimeout }),
    ...(libsqlReadLevel === 'weak' ? {} : { libsql_read_level: libsqlReadLevel }),
    ...(libsqlFreshness === 0 ? {} : { libsql_freshness_ms: libsqlFreshness }),
    ...(auditReads ? { audit_reads: true } : {}),
  };
};
