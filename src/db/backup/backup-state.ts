// What a backup is of, and whether a file holds it: the position and the content hash of a
// snapshot, and the content hash of a database file that came from somewhere.

import { hashContent } from '#db/reader/content-hash.ts';
import { damagedPages, damagedPagesOfCopy } from '#db/snapshot/find-damage.ts';
import { type Engine, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { PositionStore } from '#db/storage/position.ts';
import { CodedError } from '#errors.ts';

/** Content as a backup's description has it: without the statistics of ANALYZE. */
export interface FileContent {
  /** Hexadecimal. */
  readonly digest: string;
  readonly rows: number;
}

/** The state that a backup is taken from. */
export interface TakenState extends FileContent {
  readonly index: number;
  readonly term: number;
}

/** Where the snapshot that is open on this connection stands. */
export const positionIn = (snapshot: Engine): { readonly index: number; readonly term: number } => {
  const { index, term } = new PositionStore(snapshot).read();
  return { index, term };
};

/**
 * The state in the snapshot that is open on this connection. @throws CodedError `storage_failed`
 */
export const takenStateOf = (snapshot: Engine): TakenState => {
  const { digest, rows } = hashContent(snapshot, false);
  return { ...positionIn(snapshot), digest, rows };
};

const refused = (why: string, cause?: unknown): CodedError =>
  new CodedError('backup_invalid', `the file is no sound database: ${why}`, {
    hint: 'Take another backup; keep this one for whoever looks into it.',
    ...(cause === undefined ? {} : { cause }),
  });

const checked = (engine: Engine, copy: string | undefined): FileContent => {
  engine.execute('PRAGMA query_only = ON');
  engine.execute('PRAGMA cell_size_check = ON');
  engine.execute('PRAGMA trusted_schema = OFF');
  // Of a file with a write-ahead log a second connection would change the header.
  const isPlain = copy !== undefined && engine.value('PRAGMA journal_mode') !== 'wal';
  const found = isPlain ? damagedPagesOfCopy(engine, copy) : damagedPages(engine);
  if (found !== undefined) throw refused(found);
  const { digest, rows } = hashContent(engine, false);
  return { digest, rows };
};

/**
 * Opens a database file, checks its structure and hashes its content.
 *
 * @param isOwnCopy it may be opened for writing, so that no virtual column need be computed
 * @throws CodedError `backup_invalid`
 */
export const contentOfFile = (path: string, isOwnCopy = false): FileContent => {
  try {
    const engine = openEngine(path, { readonly: true, busyTimeoutMs: 0 });
    try {
      return checked(engine, isOwnCopy ? path : undefined);
    } finally {
      engine.close();
    }
  } catch (thrown) {
    if (thrown instanceof CodedError && thrown.code === 'backup_invalid') throw thrown;
    const error = thrown instanceof CodedError ? thrown : sqlErrorFrom(thrown);
    if (error === undefined) throw thrown;
    throw refused(error.message, thrown);
  }
};
