// Computes the position and content hash that describe a backup, and verifies backup files.

import { CodedError } from '#base/errors.ts';
import { disableUnlistedRanks, refuseUnlistedNames } from '#db/authorizer/extension-rules.ts';
import { hashContent } from '#db/reader/content-hash.ts';
import { findPageDamage, findPageDamageInCopy } from '#db/snapshot/find-damage.ts';
import { type Engine, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { objectsOf } from '#db/sqlite/schema-objects.ts';
import { type Position, PositionStore } from '#db/storage/position.ts';

/** The content hash of a backup. It excludes the statistics of ANALYZE. */
export interface FileContent {
  /** Hexadecimal. */
  readonly digest: string;
  readonly rows: number;
}

/** The applied position in the connection's read transaction. */
export const positionIn = (snapshot: Engine): Position => new PositionStore(snapshot).read();

const invalidBackupError = (reason: string, cause?: unknown): CodedError =>
  new CodedError('backup_invalid', `the file is not a valid database: ${reason}`, {
    hint: 'Use another backup, and keep this one for diagnosis.',
    ...(cause === undefined ? {} : { cause }),
  });

/** `own`: this process has just made the backup, from the cluster's database. */
type BackupAuthor = 'own' | 'unknown';

/** Reading a table can call what its definition names, so this comes before any other check. */
const requireListedNames = (engine: Engine): void => {
  for (const { name, sql } of objectsOf(engine)) {
    const refusal = refuseUnlistedNames(sql);
    if (refusal === undefined) continue;
    throw new CodedError('backup_invalid', `the backup's ${name} is refused: ${refusal.reason}`, {
      hint: 'It may be forged: use another backup. If the cluster did have this object, list the name for this restore.',
    });
  }
};

const checkPages = (engine: Engine, copyPath: string | undefined): void => {
  engine.execute('PRAGMA query_only = ON');
  engine.execute('PRAGMA cell_size_check = ON');
  // The schema is not authorized, so it may call nothing. A vector index loads only before this.
  engine.execute('SELECT count(*) FROM sqlite_schema; PRAGMA trusted_schema = OFF');
  // The writable connection would change the header of a file in WAL mode.
  const mayOpenWritable = copyPath !== undefined && engine.value('PRAGMA journal_mode') !== 'wal';
  const damage = mayOpenWritable ? findPageDamageInCopy(engine, copyPath) : findPageDamage(engine);
  if (damage !== undefined) throw invalidBackupError(damage);
};

/**
 * Opens a database file, checks its structure and hashes its content.
 *
 * @param isPrivateCopy it may be opened for writing, so that no virtual column need be computed
 * @throws CodedError `backup_invalid`
 */
export const verifyBackupFile = (
  path: string,
  isPrivateCopy = false,
  author: BackupAuthor = 'unknown',
): FileContent =>
  withBackupFile(path, author, (engine) => {
    checkPages(engine, isPrivateCopy ? path : undefined);
    const { digest, rows } = hashContent(engine, false);
    return { digest, rows };
  });

/** As {@link verifyBackupFile} of a private copy, without the slow hash. */
export const checkBackupFile = (path: string): void =>
  withBackupFile(path, 'unknown', (engine) => checkPages(engine, path));

const withBackupFile = <Result>(
  path: string,
  author: BackupAuthor,
  work: (engine: Engine) => Result,
): Result => {
  try {
    using engine = openEngine(path, { readonly: true });
    if (author === 'unknown') {
      requireListedNames(engine);
      disableUnlistedRanks(engine);
    }
    return work(engine);
  } catch (thrown) {
    if (thrown instanceof CodedError && thrown.code === 'backup_invalid') throw thrown;
    const error = thrown instanceof CodedError ? thrown : sqlErrorFrom(thrown);
    if (error === undefined) throw thrown;
    throw invalidBackupError(error.message, thrown);
  }
};
