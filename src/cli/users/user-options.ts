// Options and argument parsers shared by the `stockade user` commands.
import { isPermission, permissionNames } from '#auth/principal.ts';
import { parseDurationOption } from '#cli/cluster/options.ts';
import { type CommandInput, type CommandOption, textOption } from '#cli/command.ts';
import { closestName } from '#config/spelling.ts';
import { CodedError } from '#errors.ts';
import type { RawUser } from './auth-file-edit.ts';

/** Restrictions on a user's source addresses, tables and statement times. */
export const ruleOptions: readonly CommandOption[] = [
  textOption(
    'allow-from',
    'RANGES',
    'only from these addresses, e.g. 10.0.0.0/8,::1; empty: from anywhere',
  ),
  textOption('read', 'TABLES', 'read these tables only (comma-separated)'),
  textOption('write', 'TABLES', 'write these tables only'),
  textOption('deadline', 'TIME', "how long one read may run, e.g. 5s; empty: the server's limit"),
  textOption(
    'write-timeout',
    'TIME',
    "how long one write may run, e.g. 10m; empty: the server's limit",
  ),
];

/** Splits a comma-separated list. */
export const splitList = (text: string): readonly string[] =>
  text
    .split(',')
    .map((part) => part.trim())
    .filter((part) => part !== '');

/** @throws CodedError `usage` for an unknown permission, suggesting the closest name */
export const validatePermissions = (names: readonly string[]): readonly string[] => {
  for (const name of names) {
    if (isPermission(name)) continue;
    throw new CodedError('usage', `there is no permission ${JSON.stringify(name)}`, {
      hint: `Did you mean ${closestName(name, permissionNames)}? There are ${permissionNames.join(', ')}.`,
    });
  }
  return names;
};

const deadlineMsMax = 3_600_000;

const parseTimeLimit = (
  input: CommandInput,
  option: string,
  oldMs: number | undefined,
): number | undefined => {
  if (!input.given(option)) return oldMs;
  const value = input.text(option);
  return value === '' ? undefined : parseDurationOption(option, value, 1000, deadlineMsMax);
};

/** Applies {@link ruleOptions} to a user. Omitted options keep their previous values. */
export const applyRules = (input: CommandInput, user: RawUser): RawUser => {
  const {
    allow_from: oldRanges,
    tables: oldTables,
    statement_deadline_ms: oldMs,
    write_timeout_ms: oldWriteMs,
    ...rest
  } = user;
  const ranges = input.given('allow-from')
    ? splitList(input.text('allow-from'))
    : (oldRanges ?? []);
  const hasTableOptions = input.given('read') || input.given('write');
  const tables = hasTableOptions
    ? {
        read: input.given('read') ? splitList(input.text('read')) : (oldTables?.read ?? []),
        write: input.given('write') ? splitList(input.text('write')) : (oldTables?.write ?? []),
      }
    : oldTables;
  const deadlineMs = parseTimeLimit(input, 'deadline', oldMs);
  const writeMs = parseTimeLimit(input, 'write-timeout', oldWriteMs);
  return {
    ...rest,
    ...(ranges.length === 0 ? {} : { allow_from: ranges }),
    ...(tables === undefined ? {} : { tables }),
    ...(deadlineMs === undefined ? {} : { statement_deadline_ms: deadlineMs }),
    ...(writeMs === undefined ? {} : { write_timeout_ms: writeMs }),
  };
};
