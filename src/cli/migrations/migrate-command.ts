// `stockade migrate`: applies the new migrations of a directory, each exactly once.

import { InvalidArgumentError, Option } from '@commander-js/extra-typings';
import { inform, print, report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { allowOption } from '#cli/backups/allow-option.ts';
import { warnOfOrphans } from '#cli/backups/orphans.ts';
import { type ApiClient, withClient } from '#cli/client/api-client.ts';
import { clientCommand } from '#cli/client/connection-options.ts';
import type { LoadChoices } from '#cli/client/transfer.ts';
import { applyOnce, awaitRecords } from './apply.ts';
import { inFile, type Migration, readMigrations, scriptOf } from './migration.ts';
import { findMissing, isApplied, type Records, requireRunnable } from './records.ts';

/** The name of a migration stands for its number. */
const parseNumber = (text: string): bigint => {
  const digits = /^\d+(?=$|[\s._-])/.exec(text)?.[0];
  if (digits === undefined) throw new InvalidArgumentError('Use the number of a migration.');
  return BigInt(digits);
};

export const migrateCommand = clientCommand('migrate')
  .description('apply the new SQL migrations of a directory, each once and all or nothing')
  .argument('<DIRECTORY>', 'has files like 001_name.sql, or like 001_name/migration.sql')
  .option('--pending', 'list the migrations that are not applied, and change nothing')
  .addOption(
    new Option(
      '--mark-applied <NUMBER>',
      'record this migration and those before it as applied, and run none',
    )
      .argParser(parseNumber)
      .conflicts('pending'),
  )
  .addOption(allowOption)
  .addHelpText('after', '\nExample: stockade migrate prisma/migrations')
  .action((directory, { pending: onlyLists, markApplied, allow, ...connection }) => {
    const migrations = readMigrations(directory);
    if (markApplied !== undefined && !migrations.some(({ number }) => number === markApplied))
      throw new CodedError('usage', `${directory} has no migration with the number ${markApplied}`);
    return withClient(connection, async (client) => {
      const records = await awaitRecords(client, true);
      const pending = migrations.filter((migration) => !isApplied(migration, records));
      const [missing, ...others] = findMissing(migrations, records);
      if (missing !== undefined) {
        const rest = others.length > 0 ? `, and ${others.length} more` : '';
        report(`warning: ${directory} lacks what has been applied: ${missing.name}${rest}`);
      }
      if (markApplied !== undefined) {
        const marked = pending.filter(({ number }) => number <= markApplied);
        await applyOnce(client, marked, '', records, allow);
        for (const { name } of marked) print(`marked as applied: ${name}`);
      } else if (onlyLists) {
        for (const { name } of pending) print(name);
        requireRunnable(migrations, records);
      } else {
        requireRunnable(migrations, records);
        await applyAll(client, pending, records, allow);
      }
      if (pending.length === 0) inform('no migration is pending');
    });
  });

const applyAll = async (
  client: ApiClient,
  pending: readonly Migration[],
  first: Records,
  allow: LoadChoices['allow'],
): Promise<void> => {
  // A deploy should not stop halfway for a fault that the text shows.
  const scripts = new Map(pending.map((migration) => [migration, scriptOf(migration)]));
  let records = first;
  for (const [migration, script] of scripts) {
    const isOurs = await applyOnce(client, [migration], script, records, allow).catch(
      (error: unknown) => {
        throw error instanceof CodedError ? explainFailure(migration, error, records) : error;
      },
    );
    print(`${isOurs ? 'applied' : 'applied by another run'}: ${migration.name}`);
    records = { ...records, hasTable: true };
  }
  if (scripts.values().some((script) => /\bforeign_keys\b/i.test(script)))
    await warnOfOrphans(client);
};

const explainFailure = (migration: Migration, error: CodedError, records: Records): CodedError => {
  const { code, message, details } = inFile(migration, error);
  // These are SQLite's words.
  if (records.hasTable || !/ already exists/.test(message))
    return new CodedError(code, message, details);
  const hint =
    'If the database was migrated in another way, pass --mark-applied with the number of the last migration that it has.';
  return new CodedError(code, message, { ...details, hint });
};
