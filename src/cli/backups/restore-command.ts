// `stockade restore`: loads a file into a cluster, or restores a moment from a store.

import { resolve } from 'node:path';
import { Option } from '@commander-js/extra-typings';
import type { StoreOrigin } from '#backup/restore/fetch-main.ts';
import type { RestoredDatabase } from '#backup/restore/replay.ts';
import { readIdentities } from '#backup/store/open-store.ts';
import { integerIn } from '#base/command-line/parsers.ts';
import { inform, report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import { followLink, systemFiles } from '#base/io/file-system.ts';
import { checkOutput } from '#base/io/save-output.ts';
import { type ApiClient, withClient } from '#cli/client/api-client.ts';
import { clientCommand, findServer } from '#cli/client/connection-options.ts';
import { loadFile, saveFile } from '#cli/client/transfer.ts';
import { findTarget, isUrl, namedTarget } from '#cli/target.ts';
import { describeOtherForeignKeys } from '#db/storage/cluster-settings.ts';
import { objectionKinds } from '#protocol/load-objections.ts';
import { allowOption } from './allow-option.ts';
import { warnOfOrphans } from './orphans.ts';
import { describeRestored, withReplay } from './replay-job.ts';
import { parseResumePoint, restoreInSteps } from './restore-in-steps.ts';
import {
  clusterOption,
  findStore,
  identityOption,
  parseMoment,
  storeOption,
  timelineOption,
  useExtensionsOf,
} from './store-options.ts';
import { withUncompressed } from './verified-download.ts';

export const restoreCommand = clientCommand('restore')
  .description('load a SQLite file or SQL text, or restore any moment from a store')
  .usage('FILE|--store FILE --force|--output FILE [options]')
  .argument(
    '[FILE]',
    'a database (it replaces the data), SQL (it adds to it), or - for standard input',
  )
  .option('--force', 'confirm that the current data may be replaced')
  .option('--replace', 'a dump replaces the database instead of adding to it')
  .addOption(
    new Option('--in-steps', 'apply SQL as a series of writes, while other writes go on').conflicts(
      ['replace', 'identity'],
    ),
  )
  .option('--resume <POINT>', 'with --in-steps: go on where it has stopped', parseResumePoint)
  .addOption(allowOption)
  .addOption(storeOption)
  .option(
    '--to <TIME>',
    'the state at this time, or this long ago (default: the newest)',
    parseMoment,
  )
  .addOption(
    new Option('--before <INDEX>', 'the state before this entry of stockade history')
      .argParser(integerIn(1))
      .conflicts('to'),
  )
  .option('--name <NAME>', 'this backup; with --to or --before, start from it')
  .addOption(clusterOption)
  .addOption(timelineOption)
  .option('--output <FILE>', 'write a SQLite file (- for standard output), and change no cluster')
  .addOption(identityOption)
  .addHelpText(
    'after',
    '\nWith a file or --store, --config names the db.extensions to use. Name the cluster with --data.\n' +
      '\nExample: stockade restore --store backups.json --before 812 --output old.sqlite',
  )
  .action((file, options, command) => {
    const { store, identity, output, force, to, before, name, cluster, timeline } = options;
    const target = { to, before, name, cluster, timeline };
    const [storeOnly] =
      Object.entries({ store, ...target, output }).find(([, one]) => one !== undefined) ?? [];
    // A forgotten file must not silently become a restore from the node's store.
    if ((file ?? storeOnly) === undefined)
      command.error('specify a file, or --store, --to or --before');
    if (file !== undefined && storeOnly !== undefined)
      command.error(`specify a file or --${storeOnly}, not both`);
    if (options.inSteps && file === undefined) command.error('--in-steps needs a file of SQL');
    if (options.resume !== undefined && !options.inSteps)
      command.error('--resume needs --in-steps');
    const { data, server: named, config, ...credentials } = options;
    const usesOwnStore = (file ?? store) === undefined;
    // Beside a file or --store, --config has always named only the extensions, and not the cluster.
    const server = usesOwnStore
      ? (namedTarget(options) ?? findTarget({}).root)
      : (findServer({ data, server: named }) ?? config);
    const node = usesOwnStore ? { data: namedTarget(options) } : { config: config ?? data };
    if (file === undefined || config !== undefined) useExtensionsOf({ ...node, store });
    const origin =
      file === undefined ? { store: findStore({ ...node, store, identity }), target } : undefined;
    if (origin !== undefined && output !== undefined) {
      checkOutput(output, { mayReplace: force === true });
      return restoreFrom(
        { origin, vacuums: true },
        (path) => saveFile(path, output),
        `saved to ${output}`,
      );
    }
    if (config !== undefined && server !== undefined && (data ?? named) === undefined)
      requireSameCluster(config, server);
    // Without an option, `backup` prefers the cluster of `up`, and `history` the node of `init`.
    if (usesOwnStore && server !== undefined)
      requireSameCluster(findServer(options) ?? server, server);
    if (!force) {
      throw new CodedError(
        'already_exists',
        'a restore of a database file replaces the current data',
        {
          hint: 'Back up the current data first (stockade backup before-restore.sqlite), then pass --force.',
        },
      );
    }
    // A directory that was found is found again, because naming it would make it trusted.
    const isFound = namedTarget({ data, server: named }) === undefined && server !== config;
    return withClient({ ...credentials, server: isFound ? undefined : server }, async (client) => {
      const { replace, allow } = options;
      const load = (path: string) => loadFile(client, path, { allow });
      const warnAndLoad = async (path: string, { settings }: RestoredDatabase) => {
        const foreignKeys = settings?.foreignKeys;
        if (foreignKeys !== undefined && (await foreignKeysOf(client)) === !foreignKeys)
          report(`warning: ${describeOtherForeignKeys(foreignKeys)}`);
        // It is what a cluster had, and may be all that is left of it.
        await loadFile(client, path, { allow: objectionKinds });
        await warnOfOrphans(client);
      };
      if (origin !== undefined) return restoreFrom({ origin }, warnAndLoad, 'loaded');
      invariant(file !== undefined, 'a restore has a file or an origin');
      if (options.inSteps) await restoreInSteps(client, file, options.resume, allow);
      else if (identity === undefined) await loadFile(client, file, { replace, allow });
      else await withUncompressed(file, readIdentities(resolve(identity), systemFiles), load);
      await warnOfOrphans(client);
      inform(`${file} is loaded`);
    });
  });

/**
 * `backup --config B` reads from B, so `restore --config B` may well mean B too, and
 * must not lose the data of the default cluster.
 */
const requireSameCluster = (other: string, server: string): void => {
  const clusterOf = (data: string): string => followLink(findTarget({ data }).shared);
  if (!isUrl(server) && clusterOf(other) === clusterOf(server)) return;
  throw new CodedError('usage', `this could replace the data of ${other} or of ${server}`, {
    hint: 'Add --data with the one that you mean. Nothing was changed.',
  });
};

/** The cluster's `db.foreignKeys`. Undefined if the user has neither `status` nor `query`. */
const foreignKeysOf = async (client: ApiClient): Promise<boolean | undefined> => {
  for (const path of ['/status', '/db/query?level=none&associative&q=PRAGMA+foreign_keys']) {
    const response = await client.request({ path }).catch(() => '');
    const value = /"foreign_keys":(true|false|0|1)\b/.exec(response)?.[1];
    if (value !== undefined) return value === 'true' || value === '1';
  }
  return undefined;
};

const restoreFrom = (
  request: { readonly origin: StoreOrigin; readonly vacuums?: boolean },
  use: (path: string, database: RestoredDatabase) => Promise<void>,
  outcome: string,
) =>
  withReplay(
    (job, path) => job.restore({ ...request, path }),
    async (database, path) => {
      inform(`${database.name} is downloaded and verified`);
      inform(`restored up to ${describeRestored(database)}`);
      await use(path, database);
      inform(`the database is ${outcome}`);
    },
  );
