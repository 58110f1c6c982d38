// `stockade backups`: shows what a store can restore, and verifies it.

import { Argument, Command } from '@commander-js/extra-typings';
import type { StoreOrigin } from '#backup/restore/fetch-main.ts';
import type { RestoredDatabase } from '#backup/restore/replay.ts';
import { describeStore } from '#backup/store/backup-store.ts';
import { rangesOf, readCatalog } from '#backup/store/catalog.ts';
import { findLosses } from '#backup/store/damage.ts';
import { jsonOption } from '#cli/options.ts';
import { report } from '#command-line/process-io.ts';
import { CodedError } from '#errors.ts';
import { formatTime } from '#io/time-text.ts';
import { formatTable } from '#text/table.ts';
import { describeRestored, withReplay } from './replay-job.ts';
import {
  clusterOption,
  configOption,
  identityOption,
  settingsFrom,
  storeOption,
  timelineOption,
  useExtensionsOf,
  withStore,
} from './store-options.ts';

export const backupsCommand = new Command('backups')
  .description('show the ranges and backups that a store can restore, or verify them')
  .usage('[list|verify] --store FILE [options]')
  .addArgument(new Argument('[ACTION]').choices(['list', 'verify']))
  .addOption(storeOption)
  .addOption(identityOption)
  .addOption(clusterOption)
  .addOption(timelineOption)
  .option('--name <NAME>', 'verify only this backup, without replaying')
  .addOption(configOption)
  .addOption(jsonOption)
  .addHelpText('after', '\nExample: stockade backups --store backups.json')
  .action((action, { store: file, identity, config, json = false, ...target }, command) => {
    useExtensionsOf(config);
    const store = settingsFrom(file ?? command.error('--store is missing'), identity);
    return (action === 'verify' ? verify : list)({ store, target }, json);
  });

const list = async ({ store, target }: StoreOrigin, json: boolean): Promise<void> => {
  const all = await withStore(store, (open) => readCatalog(open, target.cluster));
  const runs = all.runs.filter(({ timeline }) => timeline === (target.timeline ?? timeline));
  const catalog = { ...all, runs };
  for (const { message } of findLosses(catalog)) report(message);
  const ranges = rangesOf(catalog);
  const backups = runs.flatMap((run) => run.backups);
  if (json) process.stdout.write(`${JSON.stringify({ ranges, backups }, undefined, 2)}\n`);
  if (ranges.length === 0) {
    throw new CodedError(
      'not_found',
      `${describeStore(store)} holds nothing that can be restored`,
      {
        hint: 'Check the store file and the options. A new cluster stores a backup within seconds.',
      },
    );
  }
  if (json) return;
  const rangeRows = ranges.map(({ cluster, timeline, firstIndex, lastIndex, fromMs, toMs }) => [
    cluster,
    String(timeline),
    formatTime(fromMs),
    formatTime(toMs),
    `${firstIndex}-${lastIndex}`,
  ]);
  const backupRows = backups.map(({ createdMs, index, name }) => [
    formatTime(createdMs),
    String(index),
    name,
  ]);
  process.stdout.write(
    formatTable([['CLUSTER', 'TIMELINE', 'FROM', 'TO', 'ENTRIES'], ...rangeRows]),
  );
  process.stdout.write(`\n${formatTable([['CREATED', 'ENTRY', 'BACKUP'], ...backupRows])}`);
};

const verify = (origin: StoreOrigin, json: boolean): Promise<void> => {
  const print = (database: RestoredDatabase): void => {
    const { digest: content, ...rest } = database;
    const text = `${database.name} is intact, up to ${describeRestored(database)}`;
    process.stdout.write(`${json ? JSON.stringify({ ...rest, content }) : text}\n`);
  };
  if (origin.target.name !== undefined) {
    return withReplay((job, path) => job.restore({ path, origin }), print);
  }
  return withReplay(
    (job, path) => job.verify({ path, origin }),
    () => undefined,
    print,
  );
};
