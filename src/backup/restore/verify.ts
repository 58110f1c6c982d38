// Verifies a store by restoring from it, for `stockade backups verify` and the restore drill. The
// leader may merge and delete objects meanwhile, so a new listing must confirm each fault.
import { type Catalog, readCatalog } from '#backup/store/catalog.ts';
import { findLosses } from '#backup/store/damage.ts';
import { type Backup, readManifest } from '#backup/store/object-names.ts';
import { CodedError } from '#base/errors.ts';
import { toJobError } from '#base/ipc/job.ts';
import { type ReplayOptions, type RestoredDatabase, restoreDatabase } from './replay.ts';
import { isListed, type RestorePlan, type RestoreTarget, selectHistory } from './target.ts';

/** From a backup to the next one, or to the end of its range. */
export interface Stage extends RestorePlan {
  readonly next: Backup | undefined;
}

/** The stages of a store, oldest first. */
export const stagesOf = ({ runs }: Catalog): readonly Stage[] =>
  runs.flatMap((run) =>
    run.backups.map((backup, at) => {
      const next = run.backups[at + 1];
      return { run, backup, next, lastIndex: next?.index ?? run.lastIndex };
    }),
  );

/**
 * Replays a stage, which must lead to the content of the next backup.
 *
 * @throws CodedError as {@link restoreDatabase}
 */
export const replayStage = async (
  stage: Stage,
  options: ReplayOptions,
): Promise<RestoredDatabase> => {
  const { next } = stage;
  const expected = next && (await readManifest(options.store, next.name));
  const restored = await restoreDatabase(stage, options);
  options.effects.files.remove(options.path);
  if (expected === undefined || expected.content === restored.digest) return restored;
  throw new CodedError(
    'backup_invalid',
    `the replay does not have the content of ${expected.name}`,
  );
};

/**
 * Runs `verify` on each stage, and yields its result or its fault. A stage that loses objects
 * meanwhile is verified as far as the store still lists it.
 *
 * @param list reads the catalog again
 */
export async function* verifyStages<Result>(
  stages: readonly Stage[],
  list: () => Promise<Catalog>,
  verify: (stage: Stage) => Promise<Result>,
): AsyncGenerator<Result | CodedError> {
  const verifyListed = async (stage: Stage): Promise<Result | CodedError | undefined> => {
    try {
      return await verify(stage);
    } catch (thrown) {
      const { backup, next } = stage;
      const catalog = await list();
      const hasNext = next === undefined || catalog.backups.some(({ name }) => name === next.name);
      if (hasNext && isListed(stage, catalog)) {
        const { code, message, details } = toJobError(thrown);
        return new CodedError(code, `from ${backup.name}: ${message}`, details);
      }
      const left = stagesOf(catalog).find((one) => one.backup.name === backup.name);
      return left && verifyListed(left);
    }
  };
  let isEmpty = true;
  for (const stage of stages) {
    const result = await verifyListed(stage);
    if (result === undefined) continue;
    isEmpty = false;
    yield result;
  }
  // A listing can miss entries that are being merged, so ask twice.
  const isUnreachable = async () => ((await list()).runs.at(-1)?.backups.length ?? 0) === 0;
  if ((await isUnreachable()) && (await isUnreachable())) {
    yield new CodedError('backup_invalid', 'no backup leads to the newest entries');
  } else if (isEmpty) {
    yield new CodedError('not_found', 'no backup was left when its turn came', {
      hint: 'Try again.',
    });
  }
}

/**
 * Replays every stage that a cluster and timeline select. Yields each database that it reached, and
 * each fault.
 *
 * @throws CodedError `store_failed`; as {@link selectHistory}
 */
export async function* verifyStore(
  catalog: Catalog,
  target: RestoreTarget,
  options: ReplayOptions,
): AsyncGenerator<RestoredDatabase | CodedError> {
  const select = (all: Catalog): Catalog => ({
    ...all,
    runs: selectHistory(all, target),
    lost: all.lost.filter(({ timeline }) => timeline === (target.timeline ?? timeline)),
  });
  const list = async () => select(await readCatalog(options.store, target.cluster));
  const verify = (stage: Stage) => replayStage(stage, { ...options, hashesBackup: true });
  yield* verifyStages(stagesOf(select(catalog)), list, verify);
  const suspected = new Set(findLosses(await list()).map(({ name }) => name));
  if (suspected.size === 0) return;
  for (const { name, message } of findLosses(await list())) {
    if (suspected.has(name)) yield new CodedError('backup_invalid', message);
  }
}
