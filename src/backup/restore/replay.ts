// Rebuilds a database from a backup and the archived entries after it. The entries go through the
// server's own writer, whose rules keep SQL away from other files.
import { type ArchiveSource, readEntries } from '#backup/archive/segments.ts';
import { fetchChunks } from '#backup/fetch-backup.ts';
import { type Catalog, readCatalog } from '#backup/store/catalog.ts';
import { type Manifest, readManifest } from '#backup/store/object-names.ts';
import { type FileContent, positionIn, verifyBackupFile } from '#db/backup/backup-state.ts';
import { dropInternalTables } from '#db/load/convert-file.ts';
import { checkSchema } from '#db/snapshot/check-schema.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { applySettings, readerSettings } from '#db/storage/connection-settings.ts';
import { currentDatabaseFiles, prepareDatabaseFiles } from '#db/storage/database-files.ts';
import type { Position } from '#db/storage/position.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import type { AppliedBatch } from '#db/writer/writer.ts';
import { CodedError } from '#errors.ts';
import type { NodeEffects } from '#io/effects.ts';
import { removeAll } from '#io/file-system.ts';
import { checkEntry } from './check-entry.ts';
import { isListed, planRestore, type RestorePlan, type RestoreTarget } from './target.ts';

/** Bounds the memory of a transaction, and the time between reports of progress. */
const batchEntriesMax = 4096;

/** `done` of `total` bytes have been downloaded, or entries replayed. */
export interface RestoreProgress {
  readonly phase: 'downloading' | 'replaying';
  readonly done: number;
  readonly total: number;
}

export interface ReplayOptions extends ArchiveSource {
  /** Where to write the database. Its directory also holds the files of the replay. */
  readonly path: string;
  readonly effects: NodeEffects;
  readonly onProgress: (progress: RestoreProgress) => void;
}

/** A restored and verified database. */
export interface RestoredDatabase extends FileContent {
  /** The backup that the restore started from. */
  readonly name: string;
  /** The last entry in the database. */
  readonly index: number;
  /** The time of its last write, in milliseconds since the Unix epoch; 0 if there was none. */
  readonly timeMs: number;
  /** The engines with another SQLite build whose writes were replayed. Values may differ. */
  readonly otherEngines: readonly string[];
}

/**
 * Plans a restore and runs it. If its objects are deleted meanwhile, as by retention, it starts
 * again with those that are left.
 *
 * @throws CodedError as {@link planRestore} and {@link restoreDatabase}
 */
export const restoreTarget = async (
  catalog: Catalog,
  target: RestoreTarget,
  options: ReplayOptions,
): Promise<RestoredDatabase> => {
  const plan = await planRestore(options, catalog, target);
  try {
    return await restoreDatabase(plan, options);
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
      return restoreDatabase(other, options);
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
  const { path, effects } = options;
  const { files } = effects;
  const { name, index } = plan.backup;
  const dataDirectory = `${path}.replay`;
  using cleanUp = new DisposableStack();
  files.createDirectory(dataDirectory);
  cleanUp.defer(() => removeAll(dataDirectory, files));
  const manifest = await readManifest(options.store, name);
  await fetchBase(manifest, prepareDatabaseFiles(dataDirectory, effects).database, options);
  const replays = plan.lastIndex > index;
  const otherEngines = replays ? await replay(plan, dataDirectory, options) : [];
  // A load or a vacuum has made another file current.
  const { database } = currentDatabaseFiles(dataDirectory, files);
  const position = readPosition(database);
  dropInternalTables(database, true);
  files.rename(database, path);
  const { digest, rows } = replays
    ? verifyBackupFile(path, true)
    : { digest: manifest.content, rows: manifest.rows };
  return { name, index: position.index, timeMs: position.timeMs, digest, rows, otherEngines };
};

const readPosition = (path: string): Position => {
  using engine = openEngine(path, { readonly: true });
  return positionIn(engine);
};

/** Downloads a backup, and checks it as a node checks a snapshot. */
const fetchBase = async (manifest: Manifest, path: string, options: ReplayOptions) => {
  const { store, identities, effects, onProgress } = options;
  async function* download(): AsyncGenerator<Buffer> {
    let done = 0;
    for await (const chunk of store.get(manifest.name)) {
      done += chunk.length;
      onProgress({ phase: 'downloading', done, total: manifest.bytes });
      yield chunk;
    }
  }
  effects.files.remove(path);
  await fetchChunks(download(), manifest, path, effects.files, identities);
  const invalid = (reason: string): CodedError =>
    new CodedError('backup_invalid', `the backup ${manifest.name} is refused: ${reason}`, {
      hint: 'If the database uses extensions, name them with --config.',
    });
  using engine = openEngine(path, { readonly: true });
  applySettings(engine, readerSettings);
  checkSchema(engine, invalid, true);
  if (positionIn(engine).index !== manifest.index) throw invalid('it ends at another entry');
};

/** Returns `RestoredDatabase.otherEngines`. */
const replay = async (
  { run, backup, lastIndex }: RestorePlan,
  dataDirectory: string,
  options: ReplayOptions,
): Promise<readonly string[]> => {
  const otherEngines = new Set<string>();
  const writer = openWriter({ dataDirectory, isRestoring: true, ...options.effects });
  using cleanUp = new DisposableStack();
  cleanUp.defer(() => writer.close());
  for await (const entries of readEntries(options, run.segments, backup.index, lastIndex)) {
    for (const entry of entries) checkEntry(entry);
    for (let at = 0; at < entries.length; at += batchEntriesMax) {
      const batch = writer.apply(
        entries.slice(at, at + batchEntriesMax).map((entry) => ({ ...entry, render: 0 })),
      );
      requireSameOutcomes(batch);
      for (const engine of batch.otherEngines) otherEngines.add(engine);
      if (batch.replaced) writer.reap();
      writer.maintain();
      const [done, total] = [batch.appliedIndex - backup.index, lastIndex - backup.index];
      options.onProgress({ phase: 'replaying', done, total });
    }
  }
  return [...otherEngines];
};

const requireSameOutcomes = ({ mismatches: [index], blocked }: AppliedBatch): void => {
  if (index !== undefined) {
    throw new CodedError('backup_invalid', `entry ${index} has another outcome than it had`, {
      hint: `Restore with --before ${index}, or from a later backup.`,
    });
  }
  if (blocked === undefined) return;
  throw new CodedError('backup_invalid', `entry ${blocked.index} ${blocked.reason}`, {
    hint: `Restore with that version, on the cluster's kind of machine and with its extensions (--config), or with --before ${blocked.index}.`,
  });
};
