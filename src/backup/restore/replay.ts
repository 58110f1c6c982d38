// Rebuilds a database from a backup and the archived entries after it. This process downloads and
// decrypts them, and a SQLite job opens and applies them.
import type { ArchiveSource } from '#backup/archive/segments.ts';
import { fetchChunks, unpackBackup } from '#backup/fetch-backup.ts';
import type { SqliteJob, StartSqliteJob } from '#backup/sqlite/sqlite-job.ts';
import { type Catalog, readCatalog } from '#backup/store/catalog.ts';
import { type Manifest, readManifest } from '#backup/store/object-names.ts';
import type { UndoRequest } from '#backup/undo/report.ts';
import { CodedError } from '#base/errors.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { FileContent } from '#db/backup/backup-state.ts';
import type { ClusterSettings } from '#db/storage/cluster-settings.ts';
import type { Entry } from '#raft/types.ts';
import { readPlannedEntries } from './planned-entries.ts';
import { isListed, planRestore, type RestorePlan, type RestoreTarget } from './target.ts';

/** Bounds the memory of a transaction, and the time between reports of progress. */
const batchEntriesMax = 4096;
/** A batch ends once it has this size, because it is sent in one message. */
const batchBytesMax = 8 * 1024 * 1024;

/** `done` of `total` segments have been searched, bytes downloaded, or entries replayed. */
export interface RestoreProgress {
  readonly phase: 'searching' | 'downloading' | 'replaying';
  readonly done: number;
  readonly total: number;
}

export interface ReplayOptions extends ArchiveSource {
  /** Where to write the database. Its directory also holds the files of the replay. */
  readonly path: string;
  readonly effects: NodeEffects;
  readonly startSqlite: StartSqliteJob;
  readonly onProgress: (progress: RestoreProgress) => void;
  /** Hash the rows of the backup, even if the digest of its file shows that it is unchanged. */
  readonly hashesBackup?: boolean;
  /** Also check that a cluster would load the database. That needs room for a second copy. */
  readonly triesLoad?: boolean;
  /** Leave out free space, which holds deleted rows. That too needs room for a second copy. */
  readonly vacuums?: boolean;
}

/** A restored and verified database. */
export interface RestoredDatabase extends FileContent {
  /** The backup that the restore started from. */
  readonly name: string;
  /** The last entry in the database. */
  readonly index: number;
  /** The time of its last write, in milliseconds since the Unix epoch; 0 if there was none. */
  readonly timeMs: number;
  /** The engines with other extensions whose writes were replayed. Values may differ. */
  readonly otherEngines: readonly string[];
  /** The settings of its cluster, if the backup records them. */
  readonly settings?: ClusterSettings | undefined;
  /** With `triesLoad`: the tables whose indexes a load would rebuild, if there are any. */
  readonly rebuiltTables?: readonly string[];
}

/** {@link runPlanned} with {@link restoreDatabase}. */
export const restoreTarget = (
  catalog: Catalog,
  target: RestoreTarget,
  options: ReplayOptions,
): Promise<RestoredDatabase> => runPlanned(catalog, target, options, restoreDatabase);

/**
 * Plans a restore and runs it. If its objects are deleted meanwhile, as by retention, it starts
 * again with those that are left.
 *
 * @throws CodedError as {@link planRestore} and `restore`
 */
export const runPlanned = async <Result>(
  catalog: Catalog,
  target: RestoreTarget,
  options: ReplayOptions,
  restore: (plan: RestorePlan, options: ReplayOptions) => Promise<Result>,
): Promise<Result> => {
  const plan = await planRestore(options, catalog, target);
  try {
    return await restore(plan, options);
  } catch (error) {
    const left = await readCatalog(options.store, target.cluster).catch(() => catalog);
    if (isListed(plan, left)) throw error;
    const other = await planRestore(options, left, target).catch(() => undefined);
    // An earlier state is not what was asked for.
    const { cluster, timeline } = plan.run;
    if (
      other?.run.cluster === cluster &&
      other.run.timeline === timeline &&
      other.lastIndex >= plan.lastIndex
    ) {
      return restore(other, options);
    }
    const message = `${plan.backup.name} or entries after it were deleted during the restore`;
    throw new CodedError('not_found', message, {
      hint: 'They may have expired. Choose a later moment, or raise backup.auto.keepFor.',
    });
  }
};

/**
 * Writes an ordinary SQLite file, without internal tables.
 *
 * @throws CodedError `backup_invalid`, `store_failed`, `disk_full`, `config_invalid`
 */
export const restoreDatabase = async (
  plan: RestorePlan,
  options: ReplayOptions,
): Promise<RestoredDatabase> => {
  const { path } = options;
  const { name, index } = plan.backup;
  await using job = options.startSqlite({ directory: `${path}.replay` });
  const { base, end } = await replayInJob(job, plan, options);
  if (options.vacuums === true) await job.calls.vacuum(job.path);
  const content =
    plan.lastIndex > index ? await job.calls.verify({ path: job.path, isPrivateCopy: true }) : base;
  const rebuiltTables = options.triesLoad === true ? await job.calls.tryLoad(job.path) : [];
  await job.moveResult(path);
  const { digest, rows } = content;
  return {
    name,
    index: end.index,
    timeMs: end.timeMs,
    digest,
    rows,
    otherEngines: end.otherEngines,
    settings: end.settings,
    ...(rebuiltTables.length > 0 && { rebuiltTables }),
  };
};

/**
 * As {@link restoreDatabase}, for a caller that neither compares nor prints the content hash.
 *
 * @throws CodedError as {@link restoreDatabase}
 */
export const restoreUnhashed = async (plan: RestorePlan, options: ReplayOptions) => {
  const { name, index } = plan.backup;
  await using job = options.startSqlite({ directory: `${options.path}.replay` });
  const { end } = await replayInJob(job, plan, options);
  if (plan.lastIndex > index) await job.calls.check(job.path);
  await job.moveResult(options.path);
  return { name, ...end };
};

/**
 * Leaves the database of a plan at the path of a new job. Returns the content of the backup, and
 * where the replay has ended.
 *
 * @param undo makes the job record the changes that it reverses
 * @throws CodedError as {@link restoreDatabase}
 */
export const replayInJob = async (
  job: SqliteJob,
  plan: RestorePlan,
  options: ReplayOptions,
  undo?: UndoRequest,
) => {
  const { store, onProgress } = options;
  const { lastIndex } = plan;
  const { name, index } = plan.backup;
  const base = await fetchBase(job, await readManifest(store, name), options);
  await job.calls.startReplay({ path: job.path, name, index, undo });
  let done = 0;
  for await (const entries of readPlannedEntries(options, plan)) {
    for (const batch of batchesOf(entries)) {
      await job.calls.apply(batch);
      done += batch.length;
      onProgress({ phase: 'replaying', done, total: lastIndex - index });
    }
  }
  return { base, end: await job.calls.finishReplay() };
};

/** The digest of the file stands for the content hash, which was computed from the same bytes. */
const fetchBase = async (
  job: SqliteJob,
  manifest: Manifest,
  options: ReplayOptions,
): Promise<FileContent> => {
  const { identities, effects, hashesBackup } = options;
  const chunks = download(manifest, options);
  if (hashesBackup === true || manifest.databaseSha256 === undefined) {
    return fetchChunks(chunks, manifest, job, effects.files, identities);
  }
  await unpackBackup(chunks, manifest, job.path, effects.files, identities);
  await job.calls.check(job.path);
  return { digest: manifest.content, rows: manifest.rows };
};

async function* download(
  { name, bytes }: Manifest,
  { store, onProgress }: ReplayOptions,
): AsyncGenerator<Buffer> {
  let done = 0;
  for await (const chunk of store.get(name)) {
    done += chunk.length;
    onProgress({ phase: 'downloading', done, total: bytes });
    yield chunk;
  }
}

function* batchesOf(entries: readonly Entry[]): Generator<readonly Entry[]> {
  const batch: Entry[] = [];
  let bytes = 0;
  for (const entry of entries) {
    batch.push(entry);
    bytes += entry.data.length;
    if (batch.length < batchEntriesMax && bytes < batchBytesMax) continue;
    yield batch.splice(0);
    bytes = 0;
  }
  if (batch.length > 0) yield batch;
}
