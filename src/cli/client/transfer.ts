// Streams backups from and to a server, with progress reports.

import { resolve } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { decompressIfGzip } from '#backup/fetch-backup.ts';
import { requireCompleteFile } from '#backup/incomplete-database.ts';
import { inform, report } from '#base/command-line/process-io.ts';
import { CodedError, type ErrorCode } from '#base/errors.ts';
import { openStream } from '#base/io/file-streams.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { readChunks } from '#base/io/large-file.ts';
import { checkOutput, fileError, saveOutput, standardOutput } from '#base/io/save-output.ts';
import { payloadBytesMax } from '#base/limits.ts';
import { previewOf } from '#base/text/decode.ts';
import { planSteps } from '#cli/backups/script-steps.ts';
import { gunzipBytes, isGzip } from '#db/backup/compression.ts';
import { readScript, type ScriptStatement } from '#db/load/read-script.ts';
import { scanScript } from '#db/load/scan-script.ts';
import { transientLoadErrors } from '#protocol/load-errors.ts';
import { djangoAdvice, type ObjectionKind } from '#protocol/load-objections.ts';
import { type ApiClient, workTimeoutMs } from './api-client.ts';

const progressIntervalMs = 1000;

const mib = 1024 * 1024;

const formatBytes = (bytes: number): string =>
  bytes < mib ? `${bytes} bytes` : `${(bytes / mib).toFixed(1)} MiB`;

/**
 * Downloads the API path `path` to `file`. See `saveOutput` for `file` and `verify`.
 *
 * @throws CodedError, leaving `file` as it was
 */
export const saveBackup = async (
  client: ApiClient,
  path: string,
  file: string,
  verify?: (path: string) => Promise<void>,
): Promise<void> => {
  checkOutput(file);
  const { body } = await client.openSuccessful({ path, timeoutMs: workTimeoutMs });
  if (file === standardOutput) return saveOutput(file, body);
  let savedBytes = 0;
  body.on('data', (chunk: Buffer) => {
    savedBytes += chunk.length;
  });
  using _progress = setInterval(
    () => inform(`${body.readableEnded ? 'checking' : 'backup'}: ${formatBytes(savedBytes)}`),
    progressIntervalMs,
  );
  await saveOutput(file, body, verify);
  inform(`${formatBytes(savedBytes)} saved to ${resolve(file)}`);
};

/** Copies a file with `saveOutput`. @throws CodedError, leaving `target` as it was */
export const saveFile = async (source: string, target: string): Promise<void> =>
  saveOutput(target, (await openStream(source)).stream);

/** Limits the server's message when it is quoted in an error. */
const messageCharactersMax = 500;

/** The error in a 2xx load response: that of the request, or of its first failed statement. */
const findLoadError = (response: string): string | undefined => {
  // The response to a database file may be empty.
  if (!response.trim().startsWith('{')) return undefined;
  const { error, results = [] } = JSON.parse(response) as {
    readonly error?: string;
    readonly results?: readonly { readonly error?: string }[];
  };
  return error ?? results.find((result) => result.error !== undefined)?.error;
};

/** Opens a file, or standard input for `-`, whose size is given as 0. @throws CodedError */
export const openInput = async (file: string): Promise<{ stream: Readable; bytes: number }> => {
  if (file === '-') return { stream: process.stdin, bytes: 0 };
  await requireCompleteFile(resolve(file));
  if (systemFiles.status(resolve(file))?.kind === 'directory') {
    throw inputError(`${file} is a directory, not a backup`);
  }
  return openStream(resolve(file)).catch((error: unknown) => {
    throw fileError(resolve(file), error);
  });
};

/** The statements of a file of SQL text that is not compressed. @throws CodedError */
export function* readScriptFile(path: string): Generator<ScriptStatement> {
  using input = systemFiles.open(path, 'read');
  yield* readScript(readChunks(input, input.status().bytes));
}

/** Compressed input is checked for advice only if it is this short without compression. */
const gunzipBytesMax = 128 * mib;

/** Whether `test` is known to hold for SQL text. `whole` is all of it, if that was kept. */
const holdsFor = (
  file: string,
  whole: Buffer | undefined,
  test: (read: () => Iterable<ScriptStatement>) => boolean,
): boolean => {
  try {
    if (whole === undefined) {
      const isRegular = file !== '-' && systemFiles.status(resolve(file))?.kind === 'file';
      return isRegular && test(() => readScriptFile(resolve(file)));
    }
    const plain = isGzip(whole) ? gunzipBytes(whole, gunzipBytesMax) : whole;
    return test(() => readScript([plain]));
  } catch {
    // The load itself reports what is wrong with the input.
    return false;
  }
};

const isWholeDump = (read: () => Iterable<ScriptStatement>): boolean => {
  const { isDump, commits } = scanScript(read(), () => false);
  return isDump && commits;
};

const replaceHint =
  'SQL text adds to the database. To replace the database with this dump: stockade restore FILE --force --replace';

export const inputError = (message: string): CodedError =>
  new CodedError('backup_invalid', message, { hint: 'Nothing was changed. Choose another file.' });

/** Whether a file with these first bytes has nothing, or only a byte order mark. */
export const isEmptyFile = (start: Buffer): boolean => previewOf(start) === '';

/** What the first bytes of uncompressed input show it to be. Encrypted input is a `file`. */
export const inputKindOf = (start: Buffer): 'file' | 'undo' | 'sql' => {
  const text = previewOf(start.subarray(0, 64)).trimStart();
  if (/^(?:SQLite format|age-encryption\.org\/)/.test(text)) return 'file';
  return text.startsWith('-- Written by stockade undo.') ? 'undo' : 'sql';
};

/** Damaged input counts as a `file`. The server says what is wrong with it. */
const kindOfHead = async (head: readonly Buffer[]) => {
  const [start] = await Readable.from(decompressIfGzip(Readable.from(head)))
    .take(1)
    .toArray()
    .catch(() => []);
  return start instanceof Buffer ? inputKindOf(start) : 'file';
};

/** Longer input is not kept for a second attempt: as SQL text, it would not fit one write. */
const headBytesMax = payloadBytesMax + mib;

/** For each byte of the database and the text, on three nodes that share two cores. */
const lockSecondsPerGb = 200;
/** A table or an index takes about as long as this much data. */
const bytesPerObject = 40_000;

/** Usual for a dump. */
const gzipExpansion = 5;

/** Says how long a load on a copy will stop other writes. */
export const warnOfLock = async (
  client: ApiClient,
  textBytes: number,
  allowsSteps: boolean,
): Promise<void> => {
  const query = encodeURIComponent(
    'SELECT page_count * page_size FROM pragma_page_count, pragma_page_size',
  );
  // The user may lack the permission `query`.
  const response = await client.request({ path: `/db/query?q=${query}` }).catch(() => '');
  const databaseBytes = Number(/"values":\[\[(\d+)/.exec(response)?.[1]);
  const duration = (bytes: number): string => {
    const seconds = Math.ceil((lockSecondsPerGb * bytes) / 1e9);
    return seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} minutes`;
  };
  const estimate = Number.isNaN(databaseBytes)
    ? `${duration(1e9)} for each GB of the database and the text`
    : duration(databaseBytes + textBytes);
  inform(
    `warning: this text runs on a copy of the database. Writes will stop for about ${estimate}.`,
  );
  if (allowsSteps)
    inform(
      'To keep them running, give up all or nothing: stockade restore FILE --force --in-steps',
    );
};

export interface LoadChoices {
  /** A dump replaces the database instead of adding to it. */
  readonly replace?: boolean | undefined;
  readonly allow?: readonly ObjectionKind[] | undefined;
}

/** The API path of a load. `parameter` may be empty. */
export const loadPath = (parameter: string, allow: LoadChoices['allow']): string => {
  const query = [parameter, allow && `allow=${allow.join()}`].filter(Boolean).join('&');
  return query === '' ? '/db/load' : `/db/load?${query}`;
};

/**
 * Sends a database file or SQL text, gzipped or not, to `/db/load`; `-` is standard input. Warns
 * before a load that stops other writes.
 *
 * @throws CodedError the server's error, or `bad_request` if a statement failed
 */
export const loadFile = async (
  client: ApiClient,
  file: string,
  { replace = false, allow }: LoadChoices = {},
): Promise<void> => {
  const { stream, bytes } = await openInput(file);
  const head: Buffer[] = [];
  let headBytes = 0;
  const whole = () => (headBytes > headBytesMax ? undefined : Buffer.concat(head));
  async function* chunks(): AsyncGenerator<Buffer> {
    yield* head;
    if (headBytes > headBytesMax) yield* stream;
  }
  try {
    for await (const chunk of stream.iterator({ destroyOnReturn: false })) {
      head.push(chunk);
      headBytes += chunk.length;
      if (headBytes > headBytesMax) break;
    }
    // The server would accept it as SQL text without statements.
    if (isEmptyFile(Buffer.concat(head, Math.min(headBytes, 64))))
      throw inputError(`${file} is empty`);
    const send = (query: string) => upload(client, loadPath(query, allow), chunks(), bytes);
    const kind = await kindOfHead(head);
    if (replace || kind === 'file') return await send(replace ? 'replace' : '');
    try {
      if (headBytes <= headBytesMax) return await send('plan=write');
    } catch (error) {
      if (!(error instanceof CodedError) || error.code !== 'statement_too_expensive') throw error;
      if (error.details.applied !== 'no') throw error;
      inform(error.message);
    }
    const expansion = isGzip(head[0] ?? Buffer.of()) ? gzipExpansion : 1;
    const objects =
      Buffer.concat(head)
        .toString('latin1')
        .match(/^CREATE /gim)?.length ?? 0;
    const workBytes = expansion * Math.max(bytes, headBytes) + objects * bytesPerObject;
    const allowsSteps =
      kind === 'sql' && holdsFor(file, whole(), (read) => planSteps(read).total > 0);
    await warnOfLock(client, workBytes, allowsSteps);
    await send('plan=copy');
  } catch (error) {
    // These are SQLite's words.
    if (
      error instanceof CodedError &&
      !replace &&
      /\b(?:table|index|view|trigger) .* already exists/.test(error.message) &&
      holdsFor(file, whole(), isWholeDump)
    )
      throw new CodedError(error.code, error.message, { ...error.details, hint: replaceHint });
    if (error instanceof CodedError && /no such function: django_/i.test(error.message))
      throw new CodedError(error.code, error.message, { ...error.details, hint: djangoAdvice });
    const { syscall, path } = (stream.errored ?? {}) as NodeJS.ErrnoException;
    throw syscall === 'open' ? fileError(path ?? file, stream.errored) : error;
  } finally {
    stream.destroy();
  }
};

/** Also if the node is restarting, or another load is running. */
export const isTransientLoadError = (code: ErrorCode): boolean =>
  transientLoadErrors.has(code) || code === 'shutting_down' || code === 'database_locked';

/**
 * Makes one attempt at a load.
 *
 * @param bytes the size for progress reports; 0 if it is not known
 */
export const upload = async (
  client: ApiClient,
  path: string,
  chunks: AsyncIterable<Buffer> | Iterable<Buffer>,
  bytes: number,
): Promise<void> => {
  let sentBytes = 0;
  const body = Readable.from(chunks, { objectMode: false }).map((chunk: Buffer) => {
    sentBytes += chunk.length;
    return chunk;
  });
  const total = bytes > 0 ? ` of ${formatBytes(bytes)}` : '';
  let waitedSeconds = 0;
  const progress = setInterval(() => {
    if (!body.readableEnded) inform(`sent: ${formatBytes(sentBytes)}${total}`);
    else if (waitedSeconds++ % 10 === 0) {
      inform(
        `sent ${formatBytes(sentBytes)}; the cluster is validating and replicating it (${waitedSeconds} s)`,
      );
    }
  }, progressIntervalMs);
  let response: string;
  try {
    const type = 'application/octet-stream';
    const reply = await client.openSuccessful({ method: 'POST', path, body, type, timeoutMs: 0 });
    response = await text(reply.body);
    const warning = reply.body.headers['x-stockade-warning'];
    if (typeof warning === 'string') report(warning);
  } finally {
    clearInterval(progress);
    body.destroy();
  }
  const failure = findLoadError(response)?.slice(0, messageCharactersMax);
  if (failure === undefined) return;
  // Only a VACUUM fails like this.
  throw new CodedError('bad_request', `the load did not complete: ${failure}`, {
    hint: 'Earlier statements may be applied. Check the data before you load the file again.',
  });
};
