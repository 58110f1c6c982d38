// Streams backups from and to a server, with progress reports.

import { resolve } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { requireCompleteFile } from '#backup/incomplete-database.ts';
import { inform } from '#command-line/process-io.ts';
import { CodedError } from '#errors.ts';
import { openStream, saveStream } from '#io/file-streams.ts';
import { systemErrorCode, systemFiles } from '#io/file-system.ts';
import { type ApiClient, workTimeoutMs } from './api-client.ts';

const progressIntervalMs = 1000;

const mib = 1024 * 1024;

const formatBytes = (bytes: number): string =>
  bytes < mib ? `${bytes} bytes` : `${(bytes / mib).toFixed(1)} MiB`;

/** Converts a system error about `path` to a CodedError. Other errors are returned unchanged. */
const fileError = (path: string, error: unknown): unknown =>
  systemErrorCode(error) === undefined || error instanceof CodedError
    ? error
    : new CodedError('storage_failed', `${path}: ${(error as Error).message}`, {
        hint: 'Check the path and its permissions; nothing was changed there.',
        cause: error,
      });

/**
 * Downloads the API path `path` to `file`.
 *
 * @throws CodedError, leaving no partial file
 */
export const saveBackup = async (client: ApiClient, path: string, file: string): Promise<void> => {
  const response = await client.openSuccessful({ path, timeoutMs: workTimeoutMs });
  if (file === '-') {
    await pipeline(response.body, process.stdout, { end: false }).catch((error: unknown) => {
      // The reader closed the pipe, as `head` does.
      if (systemErrorCode(error) !== 'EPIPE') throw fileError('the backup', error);
    });
    return;
  }
  const target = resolve(file);
  let savedBytes = 0;
  using _progress = setInterval(
    () => inform(`backup: ${formatBytes(savedBytes)}`),
    progressIntervalMs,
  );
  try {
    await saveStream(target, response.body, (bytes) => {
      savedBytes += bytes;
    });
  } catch (error) {
    throw fileError(target, error);
  }
  inform(`${formatBytes(savedBytes)} saved to ${target}`);
};

/** Copies a file atomically. @throws CodedError, leaving no partial file */
export const saveFile = async (source: string, target: string): Promise<void> =>
  saveStream(target, (await openStream(source)).stream).catch((error: unknown) => {
    throw fileError(target, error);
  });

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
    response = await client.request({ method: 'POST', path, body, type, timeoutMs: 0 });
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
    hint: 'SQL text adds to the database. To replace the database with a dump: stockade restore FILE --force --replace',
  });
};
