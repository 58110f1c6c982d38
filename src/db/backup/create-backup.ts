// Creates a backup as a SQLite file without the cluster's members and users. Unless it is vacuumed,
// deleted rows may remain in free pages. Runs in a separate process.

import { findPageDamageQuickly } from '#db/snapshot/find-damage.ts';
import { type Engine, noBindings } from '#db/sqlite/connection.ts';
import { damageAdvice } from '#db/sqlite/damage.ts';
import { configurationKey } from '#db/storage/position.ts';
import { CodedError } from '#errors.ts';
import type { OpenFile } from '#io/file-system.ts';
import { dropFile } from '#io/large-file.ts';
import { openBackupCopy } from './backup-copy.ts';
import { type BackupSource, newBackupPath, removeBackupFile } from './backup-path.ts';
import { compactReplica } from './compact-copy.ts';

/** An unlinked backup file, which disappears when it is closed or the process exits. */
export interface CreatedBackup {
  readonly bytes: number;
  /** Reads from `position` and returns the number of bytes read. */
  read(into: Uint8Array, position: number): number;
  close(): void;
}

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

/** Clears the whole table, because its pages may hold stale copies of the row. */
const eraseConfiguration = (engine: Engine): void =>
  engine.execute(`PRAGMA secure_delete = ON;
    CREATE TEMP TABLE kept AS SELECT * FROM main._stockade_values WHERE name <> '${configurationKey}';
    DELETE FROM main._stockade_values;
    INSERT INTO main._stockade_values SELECT * FROM temp.kept;
    DROP TABLE temp.kept`);

/** Pages are copied verbatim, so corruption would otherwise surface only at restore. */
const requireIntact = (engine: Engine): void => {
  const damage = findPageDamageQuickly(engine);
  if (damage === undefined) return;
  throw new CodedError('storage_failed', `the database of this node is damaged: ${damage}`, {
    hint: `Take the backup from another node; ${damageAdvice}`,
  });
};

/**
 * Creates a backup of the committed state.
 *
 * @param inspect runs before the copy, in the same read transaction; it may throw to cancel
 * @param forReplay keep the internal state that is needed to apply later log entries
 * @throws CodedError `disk_full`, `data_directory_foreign`, `storage_failed` for a corrupt
 *   database; SQLite and file system errors
 */
export const createBackup = async (
  source: BackupSource,
  vacuum: boolean,
  inspect?: (snapshot: Engine) => void,
  forReplay = false,
): Promise<CreatedBackup> => {
  const copyPath = newBackupPath(source);
  const resultPath = vacuum ? newBackupPath(source) : copyPath;
  const { files } = source;
  let file: OpenFile;
  try {
    const engine = await openBackupCopy(
      source,
      copyPath,
      vacuum ? vacuumSpaceFactor : plainSpaceFactor,
      inspect,
    );
    try {
      if (forReplay) eraseConfiguration(engine);
      else dropInternalTables(engine);
      if (vacuum) compactReplica(engine, resultPath);
      else requireIntact(engine);
    } finally {
      engine.close();
    }
    file = files.open(resultPath, 'write');
  } finally {
    for (const path of new Set([copyPath, resultPath])) removeBackupFile(path, files);
  }
  return {
    bytes: file.status().bytes,
    read: (into, position) => file.read(into, position),
    close: () => dropFile(file),
  };
};
