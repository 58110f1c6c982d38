// A backup as an SQLite file that any SQLite opens: what users stored, without this program's own
// tables. Rows that were deleted before, of either, may stand in free pages unless it is vacuumed.
// Runs in a process of its own.

import { damagedPagesQuickly } from '#db/snapshot/find-damage.ts';
import { type Engine, noBindings } from '#db/sqlite/connection.ts';
import { damageAdvice } from '#db/sqlite/damage.ts';
import { CodedError } from '#errors.ts';
import type { OpenFile } from '#io/file-system.ts';
import { dropFile } from '#io/large-file.ts';
import { type BackupSource, backupPath, openBackupCopy, removeBackupFile } from './backup-copy.ts';
import { compactCopy } from './compact-copy.ts';

/** A made backup, without a name on the disk: it is gone when it is closed or the process ends. */
export interface MadeBackup {
  readonly bytes: number;
  /** Fills `into` from `position` on; gives how many bytes there were. */
  read(into: Uint8Array, position: number): number;
  close(): void;
}

/** Of the database's size: the copy, and what VACUUM makes of it. */
const [plainTimes, vacuumTimes] = [1, 2];

const ownTablesText =
  "SELECT name FROM sqlite_schema WHERE type = 'table' AND substr(lower(name), 1, 10) = '_stockade_'";

/** Overwrites what it removes: members and positions are nobody's who reads the data. */
const dropOwnTables = (engine: Engine): void => {
  const names = engine.prepare(ownTablesText).all(noBindings, false);
  engine.execute('PRAGMA secure_delete = ON');
  for (const [name] of names) engine.execute(`DROP TABLE "${String(name)}"`);
};

/** Pages are copied as they are: nobody shall find out when the backup is needed. */
const requireSound = (engine: Engine): void => {
  const found = damagedPagesQuickly(engine);
  if (found === undefined) return;
  throw new CodedError('storage_failed', `the database of this node is damaged: ${found}`, {
    hint: `Take the backup from another node; ${damageAdvice}`,
  });
};

/**
 * Makes a backup of what is committed now; with `vacuum` without free pages, as compact as can be.
 * `look` sees the snapshot that it is made of, before anything is written; what it throws ends it.
 *
 * @throws CodedError `disk_full`, `data_directory_foreign`, `storage_failed` for a damaged
 * database;
 *   else errors of SQLite and of the disk
 */
export const makeBackup = async (
  source: BackupSource,
  vacuum: boolean,
  look?: (snapshot: Engine) => void,
): Promise<MadeBackup> => {
  const copy = backupPath(source);
  const compact = vacuum ? backupPath(source) : copy;
  const { files } = source;
  let file: OpenFile;
  try {
    const engine = await openBackupCopy(source, copy, vacuum ? vacuumTimes : plainTimes, look);
    try {
      dropOwnTables(engine);
      if (vacuum) compactCopy(engine, compact);
      else requireSound(engine);
    } finally {
      engine.close();
    }
    file = files.open(compact, 'write');
  } finally {
    for (const path of new Set([copy, compact])) removeBackupFile(path, files);
  }
  return {
    bytes: file.status().bytes,
    read: (into, position) => file.read(into, position),
    close: () => dropFile(file),
  };
};
