// Saves the output of a command at a path that the user has named, or prints it for `-`. Afterwards
// the path has either the whole output, or what it had before.

import { randomBytes } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { CodedError, messageOf } from '#base/errors.ts';
import { syncPath } from './file-streams.ts';
import { privateFileMode, systemErrorCode, systemFiles } from './file-system.ts';

/** The file name that stands for standard output. */
export const standardOutput = '-';

/**
 * Checks that {@link saveOutput} would accept `file`. Call it before long work, to fail early.
 *
 * @param mayReplace if false, an existing file is refused, with the advice to pass --force
 * @throws CodedError `usage` for anything but a regular file, `already_exists`, `storage_failed`
 */
export const checkOutput = (file: string, { mayReplace = true } = {}): void => {
  if (file === standardOutput) return;
  const path = resolve(file);
  const kind = file.endsWith('/') ? 'directory' : kindOf(path);
  // A rename would replace the link or device itself, and send nothing to where it leads.
  if (kind !== undefined && kind !== 'file') {
    const what = kind === 'directory' ? 'a directory' : 'a link, pipe or device';
    throw new CodedError('usage', `${file} is ${what}, not a regular file`, {
      hint: 'Name a regular file, or - for standard output. Nothing was changed.',
    });
  }
  const journal = [`${path}-wal`, `${path}-journal`].find((other) => kindOf(other) !== undefined);
  if (journal !== undefined) {
    const message = `${journal} exists, and SQLite would apply it to the new file`;
    throw new CodedError('already_exists', message, {
      hint: 'Choose another name, or close that database and move all its files. Nothing was changed.',
    });
  }
  if (kind === undefined || mayReplace) return;
  throw new CodedError('already_exists', `${path} exists`, {
    hint: 'Choose another name, or pass --force.',
  });
};

/**
 * Creates or replaces `file` atomically and durably, with mode 0600.
 *
 * @param verify gets the path of the complete output, and throws to keep it from replacing `file`.
 *   It is not called for standard output.
 * @throws CodedError as {@link checkOutput}, or the error of `source` or `verify`
 */
export const saveOutput = async (
  file: string,
  source: AsyncIterable<Uint8Array | string>,
  verify?: (path: string) => Promise<void>,
): Promise<void> => {
  if (file === standardOutput) return print(source);
  checkOutput(file);
  const path = resolve(file);
  const temporary = `${path}.${randomBytes(6).toString('hex')}.part`;
  try {
    const options = { flags: 'wx', mode: privateFileMode, flush: true };
    await pipeline(source, createWriteStream(temporary, options));
    await verify?.(temporary);
    // A program may have opened the old database during a long download.
    checkOutput(file);
    await rename(temporary, path);
    await syncPath(dirname(path));
  } catch (error) {
    await rm(temporary, { force: true }).catch(() => undefined);
    throw fileError(path, error);
  }
};

/** Converts a system error about `path` to a CodedError. Other errors are returned unchanged. */
export const fileError = (path: string, error: unknown): unknown =>
  systemErrorCode(error) === undefined || error instanceof CodedError
    ? error
    : new CodedError('storage_failed', `${path}: ${messageOf(error)}`, {
        hint: 'Check the path and its permissions; nothing was changed there.',
        cause: error,
      });

const print = (source: AsyncIterable<Uint8Array | string>): Promise<void> =>
  pipeline(source, process.stdout, { end: false }).catch((error: unknown) => {
    // The reader closed the pipe, as `head` does.
    if (systemErrorCode(error) !== 'EPIPE') throw fileError('standard output', error);
  });

const kindOf = (path: string) => {
  try {
    return systemFiles.status(path)?.kind;
  } catch (error) {
    throw fileError(path, error);
  }
};
