// `stockade backups`: shows what a store can restore, and verifies it.

import { Argument } from '@commander-js/extra-typings';
import { discardedHistory } from '#backup/forks/discard.ts';
import { describeHistories } from '#backup/forks/histories.ts';
import { discardedObjects } from '#backup/lineage/retention.ts';
import type { StoreOrigin } from '#backup/restore/fetch-main.ts';
import type { RestoredDatabase } from '#backup/restore/replay.ts';
import { describeRanges } from '#backup/restore/target.ts';
import { type BackupStore, describeStore } from '#backup/store/backup-store.ts';
import { rangesOf, readCatalog } from '#backup/store/catalog.ts';
import { findLosses } from '#backup/store/damage.ts';
import { describeFork, headsOf } from '#backup/store/lineage.ts';
import { shortClusterId } from '#backup/store/object-names.ts';
import { report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { formatTime } from '#base/io/time-text.ts';
import { formatTable } from '#base/text/table.ts';
import { jsonOption } from '#cli/options.ts';
import { targetCommand } from '#cli/target.ts';
import { describeRebuiltIndexes } from '#db/sqlite/damage.ts';
import { describeRestored, withReplay } from './replay-job.ts';
import {
  clusterOption,
  findStore,
  identityOption,
  storeOption,
  timelineOption,
  useExtensionsOf,
  useStore,
} from './store-options.ts';

export const backupsCommand = targetCommand('backups')
  .description(
    'show the ranges and backups that a store can restore, verify them, or discard a history',
  )
  .usage('[list|verify|discard] [options]')
  .addArgument(new Argument('[ACTION]').choices(['list', 'verify', 'discard']))
  .addOption(storeOption)
  .addOption(identityOption)
  .addOption(clusterOption)
  .addOption(timelineOption)
  .option('--name <NAME>', 'verify only this backup, without replaying')
  .option(
    '--force',
    'confirm that discard deletes the backups and writes of the cluster or timeline',
  )
  .addOption(jsonOption)
  .addHelpText('after', '\nExample: stockade backups --store backups.json')
  .action((action, options, command) => {
    const { force, json = false } = options;
    const target = { cluster: options.cluster, timeline: options.timeline, name: options.name };
    useExtensionsOf(options);
    const store = findStore(options);
    if (action === 'discard') {
      const { timeline, name } = target;
      const cluster = target.cluster && shortClusterId(target.cluster);
      if (name !== undefined) command.error('only a cluster or a timeline can be discarded');
      if (timeline !== undefined) {
        return useStore(store, (open) => discardTimeline(open, timeline, cluster, force === true));
      }
      const id = cluster ?? command.error('--cluster or --timeline is missing');
      return useStore(store, (open) => discardCluster(open, id, force === true));
    }
    return (action === 'verify' ? verify : list)({ store, target }, json);
  });

const list = async ({ store, target }: StoreOrigin, json: boolean): Promise<void> => {
  const all = await useStore(store, (open) => readCatalog(open, target.cluster));
  const runs = all.runs.filter(({ timeline }) => timeline === (target.timeline ?? timeline));
  const catalog = { ...all, runs };
  for (const { message } of findLosses(catalog)) report(message);
  const heads = headsOf(all.clusters);
  if (heads.length > 1) report(describeFork(heads));
  for (const { id } of all.clusters) {
    const histories = describeHistories(all, id);
    if (histories !== '') report(histories);
  }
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
    const { name, rebuiltTables } = database;
    if (rebuiltTables !== undefined) report(`${name}: ${describeRebuiltIndexes(rebuiltTables)}`);
    const state = rebuiltTables === undefined ? 'is intact' : 'can be restored';
    const text = `${name} ${state}, up to ${describeRestored(database)}`;
    process.stdout.write(`${json ? JSON.stringify({ ...rest, content }) : text}\n`);
  };
  if (origin.target.name !== undefined) {
    return withReplay((job, path) => job.restore({ path, origin, triesLoad: true }), print);
  }
  return withReplay(
    (job, path) => job.verify({ path, origin, triesLoad: true }),
    () => undefined,
    print,
  );
};

const discardCluster = async (
  store: BackupStore,
  cluster: string,
  force: boolean,
): Promise<void> => {
  const catalog = await readCatalog(store);
  const names = discardedObjects(catalog, cluster);
  if (names.length === 0) {
    const message = `the store has nothing of cluster ${cluster}`;
    throw new CodedError('not_found', message, { hint: describeRanges(catalog) });
  }
  if (!force) {
    throw new CodedError('already_exists', `cluster ${cluster} has ${names.length} objects`, {
      hint: `Save its data first (stockade restore --store FILE --cluster ${cluster} --output FILE), then pass --force to delete them.`,
    });
  }
  await removeObjects(store, names);
  report(`cluster ${cluster} is discarded`);
};

const discardTimeline = async (
  store: BackupStore,
  timeline: number,
  cluster: string | undefined,
  force: boolean,
): Promise<void> => {
  const names = discardedHistory(await readCatalog(store), timeline, cluster);
  if (!force) {
    const message = `timeline ${timeline} has ${names.length} objects that no other history needs`;
    throw new CodedError('already_exists', message, {
      hint: `The alarm archive_forked names the timeline to keep, which must be another. Save this one first (stockade restore --store FILE --timeline ${timeline} --output FILE), then pass --force to delete them.`,
    });
  }
  await removeObjects(store, names);
  report(`the history of timeline ${timeline} is discarded`);
};

const removeObjects = async (store: BackupStore, names: readonly string[]): Promise<void> => {
  for (const [done, name] of names.entries()) {
    if (done % 1000 === 0) report(`deleting: ${done} of ${names.length} objects`);
    await store.remove(name);
  }
};
