// Moves the whole database between the cluster and the browser.
import { ApiError, request } from './session.ts';

/** A download is held in memory, and an upload shows no progress and ends with its tab. */
export const backupBytesMax = 256 * 1024 * 1024;

/**
 * Fetches the database as a SQLite file.
 *
 * @throws Error, also if only a part arrived
 */
export const fetchBackup = async (
  signal: AbortSignal,
  onProgress: (bytes: number) => void,
): Promise<Blob | 'too-large'> => {
  const { body, headers } = await request('/db/backup', { signal, cache: 'no-store' });
  if (body === null) throw new Error('The response has no backup.');
  // A proxy may leave this out, so the bytes are counted too.
  const announcedBytes = Number(headers.get('content-length'));
  const reader = body.getReader();
  const chunks: BlobPart[] = [];
  let bytes = 0;
  while (Math.max(bytes, announcedBytes) <= backupBytesMax) {
    const { done, value } = await reader.read().catch((cause: unknown) => {
      throw new Error('The download was interrupted, and nothing was saved.', { cause });
    });
    if (done) return new Blob(chunks);
    chunks.push(value);
    bytes += value.length;
    onProgress(bytes);
  }
  await reader.cancel();
  return 'too-large';
};

/**
 * Replaces the database with a SQLite file or a dump, gzipped or not.
 *
 * @throws Error that says whether the database may have changed
 */
export const restoreBackup = async (file: Blob): Promise<void> => {
  try {
    await request('/db/load?replace', { method: 'POST', body: file });
  } catch (cause) {
    if (!(cause instanceof ApiError)) throw cause;
    const outcome =
      cause.applied === 'no'
        ? 'The database was not changed'
        : 'The database may have been replaced, so check it before you try again';
    throw new Error(`${outcome}: ${cause.message}`, { cause });
  }
};

/** Whether a part of this database may be in a `-wal` file (https://sqlite.org/fileformat.html). */
export const isInWalMode = async (file: Blob): Promise<boolean> => {
  const header = new Uint8Array(await file.slice(0, 19).arrayBuffer());
  const writeVersion = header[18];
  return new TextDecoder().decode(header).startsWith('SQLite format 3') && writeVersion === 2;
};
