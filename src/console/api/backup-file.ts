// Moves the whole database between the cluster and the browser.
import { splitScript } from '#db/sql/split-sql.ts';
import { statementRuleOf } from '#db/sql/statement-rules.ts';
import { keywordOf, tokenFrom } from '#db/sql/tokenizer.ts';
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
 * @returns `not-a-dump` for other SQL, which has changed nothing
 * @throws ApiError that says whether the database may have changed
 */
export const restoreBackup = async (file: Blob): Promise<'restored' | 'not-a-dump'> => {
  try {
    await request('/db/load?replace', { method: 'POST', body: file });
    return 'restored';
  } catch (cause) {
    if (!(cause instanceof ApiError)) throw cause;
    const isRefused = cause.code === 'bad_request' && cause.applied === 'no';
    if (isRefused && (await isSqlWithoutBegin(file).catch(() => false))) return 'not-a-dump';
    const outcome =
      cause.applied === 'no'
        ? 'The database was not changed'
        : 'The database may have been replaced, so check it before you try again';
    throw new ApiError(cause.status, `${outcome}: ${cause.message}`, cause);
  }
};

/** A dump has its BEGIN among its first statements. */
const isSqlWithoutBegin = async (file: Blob): Promise<boolean> => {
  const head = file.slice(0, 64 * 1024);
  const isGzipped = (await head.slice(0, 1).text()) === '\x1f';
  const bytes = isGzipped
    ? file.stream().pipeThrough(new DecompressionStream('gzip'))
    : head.stream();
  const reader = bytes.pipeThrough(new TextDecoderStream()).getReader();
  const { value = '' } = await reader.read();
  await reader.cancel();
  const verbs = splitScript(value).map(({ text }) => keywordOf(text, tokenFrom(text, 0)));
  return statementRuleOf(verbs[0] ?? '') !== undefined && !verbs.includes('BEGIN');
};

/** Whether a part of this database may be in a `-wal` file (https://sqlite.org/fileformat.html). */
export const isInWalMode = async (file: Blob): Promise<boolean> => {
  const header = new Uint8Array(await file.slice(0, 19).arrayBuffer());
  const writeVersion = header[18];
  return new TextDecoder().decode(header).startsWith('SQLite format 3') && writeVersion === 2;
};
