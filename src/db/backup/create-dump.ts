// Streams a SQL dump from a copy of the database, so that a slow client does not block checkpoints.
// Runs in a separate process.
import type { Engine } from '#db/sqlite/connection.ts';
import type { FileSystem } from '#io/file-system.ts';
import { openBackupCopy } from './backup-copy.ts';
import { type BackupSource, newBackupPath, removeBackupFile } from './backup-path.ts';
import { dumpSql } from './dump-sql.ts';

/** A dump in progress. */
export interface SqlDump {
  /**
   * The next chunk; undefined at the end.
   *
   * @throws SQLite's error for unreadable rows
   */
  next(): Buffer | undefined;
  /** Removes the copy. Idempotent. */
  close(): void;
}

/** Characters collected for one chunk. */
const chunkCharacters = 256 * 1024;

const nextChunk = (chunks: Iterator<string>): Buffer | undefined => {
  const parts: string[] = [];
  let length = 0;
  while (length < chunkCharacters) {
    const next = chunks.next();
    if (next.done === true) break;
    parts.push(next.value);
    length += next.value.length;
  }
  return parts.length === 0 ? undefined : Buffer.from(parts.join(''));
};

const startDump = (
  engine: Engine,
  path: string,
  tableNames: readonly string[],
  files: FileSystem,
) => {
  const chunks = dumpSql(engine, tableNames);
  let closed = false;
  let firstChunk: Buffer | undefined;
  const dump: SqlDump = {
    next: () => {
      const chunk = firstChunk ?? nextChunk(chunks);
      firstChunk = undefined;
      return chunk;
    },
    close: () => {
      if (closed) return;
      closed = true;
      chunks.return(undefined);
      engine.close();
      removeBackupFile(path, files);
    },
  };
  try {
    // Fail now, while the client can still get an error response.
    firstChunk = nextChunk(chunks);
  } catch (thrown) {
    dump.close();
    throw thrown;
  }
  return dump;
};

/**
 * Starts a dump of the committed state.
 *
 * @param tableNames the tables to dump; empty for all
 * @throws CodedError `bad_request`, `disk_full`, `data_directory_foreign`; SQLite and file system
 *   errors
 */
export const createDump = async (
  source: BackupSource,
  tableNames: readonly string[],
): Promise<SqlDump> => {
  const path = newBackupPath(source);
  try {
    return startDump(await openBackupCopy(source, path, 1), path, tableNames, source.files);
  } catch (thrown) {
    removeBackupFile(path, source.files);
    throw thrown;
  }
};
