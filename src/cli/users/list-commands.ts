// `stockade user list` and `stockade user check`.

import { systemEffects } from '#base/io/effects.ts';
import { formatTable } from '#base/text/table.ts';
import { jsonOption } from '#cli/options.ts';
import { readPrivateText } from '#config/data-directory/node-files.ts';
import {
  type AuthFileRules,
  anonymousPermissionsDefault,
  type FileUser,
  parseAuthFile,
} from '#security/auth/auth-file.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import { bcryptCostDefault } from '#security/auth/credentials.ts';
import { parseUsers, resolveAuthFile, userCommand } from './auth-file-edit.ts';
import { reachOf } from './describe-rights.ts';
import { warnOfRefusedViews } from './rule-warnings.ts';
import { openUserStore } from './user-store.ts';

/** The rules of a server with default settings. */
const defaultRules: AuthFileRules = {
  plaintextPasswords: false,
  anonymousPermissions: anonymousPermissionsDefault,
};

const passwordKind = ({ password }: UserEntry): string => {
  if (password === undefined || password === null || password === '') return 'none';
  return password.startsWith('$2') ? 'bcrypt' : 'PLAINTEXT';
};

const describeUser = (user: UserEntry) => ({
  user: user.username,
  permissions: user.perms,
  password: passwordKind(user),
  tokens: (user.tokens ?? []).length,
  allow_from: user.allow_from ?? ['anywhere'],
  ...reachOf(user),
  statement_deadline_ms: user.statement_deadline_ms ?? null,
  write_timeout_ms: user.write_timeout_ms ?? null,
  libsql_read_level: user.libsql_read_level ?? 'weak',
  libsql_freshness_ms: user.libsql_freshness_ms ?? null,
  audit_reads: user.audit_reads ?? false,
});

const list = userCommand('list')
  .description('list the users')
  .addOption(jsonOption)
  .action(async (options) => {
    const store = await openUserStore(options);
    const entries = store.read();
    await warnOfRefusedViews(entries, store.node);
    const users = entries.map(describeUser);
    if (options.json) {
      process.stdout.write(`${JSON.stringify(users, null, 2)}\n`);
      return;
    }
    const rows = users.map((user) =>
      [
        [user.user],
        user.permissions,
        [user.password],
        [String(user.tokens)],
        user.allow_from,
        user.read,
        user.write,
        user.views,
      ].map((cell) => (cell.length === 0 ? '-' : cell.join(','))),
    );
    const headings = [
      'USER',
      'PERMISSIONS',
      'PASSWORD',
      'TOKENS',
      'FROM',
      'READS',
      'WRITES',
      'VIEWS',
    ];
    process.stdout.write(formatTable([headings, ...rows]));
  });

const check = userCommand('check')
  .description('validate the auth file')
  .addHelpText('after', '\nExample: stockade user check --config /var/lib/stockade/node/node.yaml')
  .action(async (options) => {
    const { path, rules = defaultRules } = resolveAuthFile(options);
    const text = readPrivateText(path, systemEffects.files);
    const users = [...parseAuthFile(text, rules, path).values()];
    // The file can be checked without its node.
    const store = await openUserStore(options).catch(() => undefined);
    await warnOfRefusedViews(parseUsers(text), store?.node);
    for (const warning of users.flatMap((user) => warningsFor(user, Date.now()))) {
      process.stderr.write(`${warning}\n`);
    }
    process.stdout.write(`${path}: ${users.length} users, the file is valid\n`);
  });

/** Warnings about a valid user entry. */
const warningsFor = (user: FileUser, nowMs: number): readonly string[] => {
  const { name, line, credential, tokens } = user;
  const hasLowCost = credential.kind === 'bcrypt' && credential.cost < bcryptCostDefault;
  const expired = tokens.filter(({ expiresMs }) => expiresMs <= nowMs);
  return [
    ...(credential.kind === 'plaintext' ? ['its password is stored in plain text'] : []),
    ...(hasLowCost
      ? [`its hash has a cost below ${bcryptCostDefault}; set a new password to rehash it`]
      : []),
    ...expired.map(({ id }) => `its token ${id} has expired`),
  ].map((warning) => `line ${line}: ${name}: ${warning}`);
};

export const listCommands = [list, check];
