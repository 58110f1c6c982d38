// Creates a backup as a SQLite file without the cluster's members and users. Unless it is vacuumed,
// deleted rows may remain in its free space. Runs in a separate process.

import { CodedError, messageOf } from '#base/errors.ts';
import { openUnlinked, type UnlinkedFile } from '#base/io/large-file.ts';
import type { CopyHooks } from '#db/snapshot/copy-database.ts';
import { findPageDamageQuickly } from '#db/snapshot/find-damage.ts';
import { type Engine, noBindings, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { damageAdvice } from '#db/sqlite/damage.ts';
import { openBackupCopy } from './backup-copy.ts';
import { type BackupSource, newBackupPath, removeBackupFile } from './backup-path.ts';
import { compactReplica } from './compact-copy.ts';

/** The free space required, in multiples of the database's size. */
const [plainSpaceFactor, vacuumSpaceFactor] = [1, 2];

const internalTablesSql =
  "SELECT name FROM sqlite_schema WHERE type = 'table' AND substr(lower(name), 1, 10) = '_stockade_'";

/** Uses secure_delete, so that cluster metadata cannot be recovered from a backup. */
const dropInternalTables = (engine: Engine): void => {
  const names = engine.prepare(internalTablesSql).all(noBindings, false);
  engine.execute('PRAGMA secure_delete = ON');
  for (const [name] of names) engine.execute(`DROP TABLE "${String(name)}"`);
};

/** For a backup that finds this damage in its copy. */
export const damagedDatabaseError = (damage: string): CodedError =>
  new CodedError('storage_failed', `the database of this node is damaged: ${damage}`, {
    hint: `Take the backup from another node; ${damageAdvice}`,
  });

/** Corruption would otherwise surface only at restore, or a vacuum would hide it. */
const requireIntact = (engine: Engine): void => {
  const damage = findPageDamageQuickly(engine);
  if (damage !== undefined) throw damagedDatabaseError(damage);
};

interface BackupOptions extends CopyHooks {
  readonly vacuum: boolean;
  /** Removes from the copy what the backup must not contain. Runs before the vacuum. */
  readonly edit: (copy: Engine) => void;
}

/**
 * Writes a backup of the committed state to the new file `path`. The caller removes it on failure.
 *
 * @throws CodedError `disk_full`, `data_directory_foreign`, `storage_failed` for a corrupt
 *   database; SQLite and file system errors
 */
export const writeBackup = async (
  source: BackupSource,
  path: string,
  { vacuum, edit, ...hooks }: BackupOptions,
): Promise<void> => {
  const copyPath = vacuum ? `${path}.copy` : path;
  try {
    const spaceFactor = vacuum ? vacuumSpaceFactor : plainSpaceFactor;
    using engine = await openBackupCopy(source, copyPath, spaceFactor, hooks);
    edit(engine);
    if (vacuum) compactReplica(engine, path);
  } finally {
    if (vacuum) removeBackupFile(copyPath, source.files);
  }
};

const lacksSpace = (error: unknown): boolean =>
  error instanceof CodedError
    ? error.code === 'disk_full'
    : sqlErrorFrom(error)?.code === 'SQLITE_FULL';

const noVacuumHint =
  'Free some space, or pass --no-vacuum (?vacuum=false), which needs half as much, but leaves deleted data in the file.';

/** As {@link writeBackup}, to a temporary file. */
export const createBackup = async (
  source: BackupSource,
  vacuum: boolean,
): Promise<UnlinkedFile> => {
  const path = newBackupPath(source);
  const edit = (copy: Engine): void => {
    dropInternalTables(copy);
    requireIntact(copy);
  };
  try {
    await writeBackup(source, path, { vacuum, edit });
    return openUnlinked(path, source.files);
  } catch (cause) {
    if (!vacuum || !lacksSpace(cause)) throw cause;
    throw new CodedError('disk_full', messageOf(cause), { hint: noVacuumHint, cause });
  } finally {
    removeBackupFile(path, source.files);
  }
};
