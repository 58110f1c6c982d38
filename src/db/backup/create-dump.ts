// Streams a SQL dump from a copy of the database, so that a slow client does not block checkpoints.
// Runs in a separate process.
import { openBackupCopy } from './backup-copy.ts';
import { type BackupSource, newBackupPath, removeBackupFile } from './backup-path.ts';
import { dumpSql } from './dump-sql.ts';

/** A dump in progress. */
export interface SqlDump {
  /** Can be read once. @throws SQLite's error for unreadable rows */
  readonly chunks: Generator<Buffer>;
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

function* chunksFrom(first: Buffer | undefined, texts: Iterator<string>): Generator<Buffer> {
  for (let chunk = first; chunk !== undefined; chunk = nextChunk(texts)) yield chunk;
}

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
  using onFailure = new DisposableStack();
  onFailure.defer(() => removeBackupFile(path, source.files));
  const texts = dumpSql(onFailure.use(await openBackupCopy(source, path, 1)), tableNames);
  onFailure.defer(() => void texts.return(undefined));
  // Fail now, while the client can still get an error response.
  const first = nextChunk(texts);
  const opened = onFailure.move();
  return { chunks: chunksFrom(first, texts), close: () => opened.dispose() };
};
