// Streams backups from and to a server, with progress reports.

import { resolve } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { requireCompleteFile } from '#backup/incomplete-database.ts';
import { inform, report } from '#command-line/process-io.ts';
import { CodedError } from '#errors.ts';
import { openStream } from '#io/file-streams.ts';
import { systemFiles } from '#io/file-system.ts';
import { checkOutput, fileError, saveOutput, standardOutput } from '#io/save-output.ts';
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

const openInput = async (file: string): Promise<{ stream: Readable; bytes: number }> => {
  if (file === '-') return { stream: process.stdin, bytes: 0 };
  await requireCompleteFile(resolve(file));
  if (systemFiles.status(resolve(file))?.kind === 'directory') {
    throw inputError(`${file} is a directory, not a backup`);
  }
  return openStream(resolve(file)).catch((error: unknown) => {
    throw fileError(resolve(file), error);
  });
};

const inputError = (message: string): CodedError =>
  new CodedError('backup_invalid', message, { hint: 'Nothing was changed. Choose another file.' });

/**
 * Sends a database file or SQL text, gzipped or not, to `/db/load`; `-` is standard input.
 *
 * @param replace a dump replaces the database instead of adding to it
 * @throws CodedError the server's error, or `bad_request` if a statement failed
 */
export const loadFile = async (client: ApiClient, file: string, replace = false): Promise<void> => {
  const { stream, bytes } = await openInput(file);
  let sentBytes = 0;
  async function* chunks(): AsyncGenerator<Buffer> {
    for await (const chunk of stream as AsyncIterable<Buffer>) {
      sentBytes += chunk.length;
      yield chunk;
    }
    // The server would accept it as SQL text without statements.
    if (sentBytes === 0) throw inputError(`${file} is empty`);
  }
  const body = Readable.from(chunks(), { objectMode: false });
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
    const path = replace ? '/db/load?replace' : '/db/load';
    const type = 'application/octet-stream';
    const reply = await client.openSuccessful({ method: 'POST', path, body, type, timeoutMs: 0 });
    response = await text(reply.body);
    const warning = reply.body.headers['x-stockade-warning'];
    if (typeof warning === 'string') report(warning.slice(0, messageCharactersMax));
  } catch (error) {
    if (body.errored instanceof CodedError) throw body.errored;
    const { syscall, path } = (stream.errored ?? {}) as NodeJS.ErrnoException;
    throw syscall === 'open' ? fileError(path ?? file, stream.errored) : error;
  } finally {
    clearInterval(progress);
    body.destroy();
    stream.destroy();
  }
  const failure = findLoadError(response)?.slice(0, messageCharactersMax);
  if (failure === undefined) return;
  throw new CodedError('bad_request', `the load did not complete: ${failure}`, {
    hint: failure.includes('already exists')
      ? 'SQL text adds to the database. To replace the database with a dump: stockade restore FILE --force --replace'
      : 'The transaction with this statement was rolled back, and nothing after it has run.',
  });
};
