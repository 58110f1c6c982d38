// Atomic, durable file writes. The content is synced to a temporary file in the same directory and
// then renamed, so readers and crash recovery see either the old or the new content.
import { basename, dirname, join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { type FileSystem, privateFileMode, systemErrorCode } from './file-system.ts';
import type { Random } from './random.ts';

/** A file to write. */
export interface AtomicWrite {
  readonly path: string;
  readonly content: Uint8Array | string;
  /** Permission bits, 0600 by default. The umask is ignored. */
  readonly mode?: number | undefined;
}

/** Randomness makes temporary file names unpredictable. */
export interface FileEffects {
  readonly files: FileSystem;
  readonly random: Random;
}

const nameBytes = 8;

/** Creates or replaces a file. On a system error, removes the temporary file and rethrows. */
export const writeFileAtomically = (write: AtomicWrite, effects: FileEffects): void => {
  const temporary = writeTemporary(write, effects);
  try {
    effects.files.rename(temporary, write.path);
  } catch (error) {
    effects.files.remove(temporary);
    throw error;
  }
  effects.files.syncDirectory(dirname(write.path));
};

/**
 * Creates a file without overwriting anything.
 *
 * @throws a system error, or CodedError `already_exists` if the path exists
 */
export const writeNewFile = (write: AtomicWrite, effects: FileEffects): void => {
  const { files } = effects;
  const temporary = writeTemporary(write, effects);
  try {
    // Unlike rename, link fails atomically if the name exists. It requires hard link support.
    files.link(temporary, write.path);
  } catch (error) {
    if (systemErrorCode(error) !== 'EEXIST') throw error;
    throw new CodedError('already_exists', `${write.path} exists already and is not overwritten.`, {
      hint: 'Choose another name, or move the existing file.',
      cause: error,
    });
  } finally {
    files.remove(temporary);
  }
  files.syncDirectory(dirname(write.path));
};

/** Where {@link replaceFiles} keeps the new content of `path` until it is renamed. */
export const pendingPathOf = (path: string): string => `${path}.new`;

/**
 * Creates or replaces files that belong together. All are written before the first is renamed, so
 * after a crash each has either its new content or that content in its pending path.
 */
export const replaceFiles = (writes: readonly AtomicWrite[], files: FileSystem): void => {
  const syncDirectories = (): void => {
    for (const directory of new Set(writes.map(({ path }) => dirname(path)))) {
      files.syncDirectory(directory);
    }
  };
  const written: string[] = [];
  try {
    for (const write of writes) {
      const pending = pendingPathOf(write.path);
      if (files.status(pending) !== undefined) files.remove(pending);
      written.push(writeSynced(pending, write, files));
    }
  } catch (error) {
    for (const path of written) files.remove(path);
    throw error;
  }
  syncDirectories();
  for (const { path } of writes) files.rename(pendingPathOf(path), path);
  syncDirectories();
};

/** Writes and syncs a temporary file next to `path`. Returns its path. */
const writeTemporary = (write: AtomicWrite, { files, random }: FileEffects): string => {
  const suffix = Buffer.from(random.bytes(nameBytes)).toString('hex');
  const name = `.${basename(write.path)}.${suffix}.tmp`;
  return writeSynced(join(dirname(write.path), name), write, files);
};

const writeSynced = (
  temporary: string,
  { content, mode = privateFileMode }: AtomicWrite,
  files: FileSystem,
): string => {
  using file = files.create(temporary, mode);
  try {
    file.write([typeof content === 'string' ? Buffer.from(content) : content], 0);
    file.syncData();
  } catch (error) {
    files.remove(temporary);
    throw error;
  }
  return temporary;
};
