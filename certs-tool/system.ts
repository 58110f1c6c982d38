// The operating system interface of the certificate tool. New files are created exclusively and
// never through a symbolic link. Replacements are atomic. Both are synced before returning.

import {
  closeSync,
  constants,
  fchmodSync,
  fstatSync,
  fsyncSync,
  lstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  renameSync,
  rmSync,
  type Stats,
  statSync,
  writeSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { CodedError } from '#errors.ts';
import type { RandomBytes } from './x509/profile.ts';

export const secretMode = 0o600;
export const publicMode = 0o644;
const directoryMode = 0o700;

/** The side effects available to commands. Tests substitute the clock and randomness. */
export interface Machine {
  readonly files: Files;
  readonly now: () => Date;
  readonly randomBytes: RandomBytes;
  /** Reads standard input to the end. */
  readonly standardInput: () => string;
  readonly isAlive: (pid: number) => boolean;
  readonly pid: number;
}

export interface NewFile {
  readonly path: string;
  readonly text: string;
  readonly mode: number;
}

/** The result of lstat. */
export interface PathStatus {
  readonly kind: 'file' | 'directory' | 'other';
  /** Permission bits. */
  readonly mode: number;
  readonly owner: number;
}

/** File operations on UTF-8 text. I/O errors are thrown as CodedError `storage_failed`. */
export interface Files {
  /** Fails if the file is larger than `bytesMax`. */
  readonly readText: (path: string, bytesMax?: number) => string;
  /** Rejects symbolic links, and files that another user owns or can read. */
  readonly readSecret: (path: string) => string;
  readonly status: (path: string) => PathStatus | undefined;
  /** Follows symbolic links. */
  readonly isDirectory: (path: string) => boolean;
  /** The sorted entries of a directory; empty if it does not exist. */
  readonly listDirectory: (path: string) => string[];
  /**
   * Creates the directory with mode 0700 if it is missing.
   *
   * @throws CodedError `file_permissions` if other users can write to it
   */
  readonly ensureDirectory: (path: string) => void;
  /**
   * Creates all files or none.
   *
   * @throws CodedError `already_exists`
   */
  readonly createAll: (files: readonly NewFile[]) => void;
  readonly replace: (file: NewFile) => void;
  /** Writes all temporary files before renaming any of them, in order. */
  readonly replaceAll: (files: readonly NewFile[]) => void;
  /** Creates the file with mode 0600 if it is missing. */
  readonly appendLine: (path: string, line: string) => void;
  readonly remove: (path: string) => void;
}

/** Enough for an inventory of tens of thousands of certificates. */
const textBytesMax = 8 * 1024 * 1024;

const storageError = (description: string, cause: unknown): CodedError => {
  const code = cause instanceof Error && 'code' in cause ? String(cause.code) : 'unknown';
  const message = code === 'ENOENT' ? 'no such file or directory' : code;
  return new CodedError('storage_failed', `${description}: ${message}`, {
    cause,
    hint: 'check the path, its permissions and the free disk space',
  });
};

const withStorageErrors = <Value>(description: string, action: () => Value): Value => {
  try {
    return action();
  } catch (cause) {
    if (cause instanceof CodedError) throw cause;
    throw storageError(description, cause);
  }
};

const kindOf = (stats: Stats): PathStatus['kind'] => {
  if (stats.isFile()) return 'file';
  return stats.isDirectory() ? 'directory' : 'other';
};

const status = (path: string): PathStatus | undefined => {
  const stats = lstatSync(path, { throwIfNoEntry: false });
  if (stats === undefined) return undefined;
  return { kind: kindOf(stats), mode: stats.mode & 0o777, owner: stats.uid };
};

const readAll = (descriptor: number, path: string, bytesMax: number): string => {
  const stats = fstatSync(descriptor);
  if (!stats.isFile()) throw new CodedError('storage_failed', `${path} is not a regular file`);
  if (stats.size > bytesMax) {
    throw new CodedError('storage_failed', `${path} is larger than ${bytesMax} bytes`);
  }
  const bytes = Buffer.alloc(stats.size);
  let bytesRead = 0;
  while (bytesRead < bytes.length) {
    const count = readSync(descriptor, bytes, bytesRead, bytes.length - bytesRead, null);
    if (count === 0) break;
    bytesRead += count;
  }
  return bytes.subarray(0, bytesRead).toString('utf8');
};

const withFile = <Value>(
  path: string,
  flags: number,
  use: (descriptor: number) => Value,
): Value => {
  const descriptor = openSync(path, flags | constants.O_NOFOLLOW, 0o600);
  try {
    return use(descriptor);
  } finally {
    closeSync(descriptor);
  }
};

const readText = (path: string, bytesMax = textBytesMax): string =>
  withStorageErrors(`${path} cannot be read`, () => {
    const descriptor = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
    try {
      return readAll(descriptor, path, bytesMax);
    } finally {
      closeSync(descriptor);
    }
  });

const secretBytesMax = 64 * 1024;

const readSecret = (path: string): string =>
  withStorageErrors(`${path} cannot be read`, () =>
    withFile(path, constants.O_RDONLY | constants.O_NONBLOCK, (descriptor) => {
      const { mode, uid } = fstatSync(descriptor);
      if ((mode & 0o077) !== 0) {
        throw new CodedError('file_permissions', `${path} is accessible to other users`, {
          hint: `run \`chmod 600 ${path}\`; replace the file if it may have been read`,
        });
      }
      if (uid !== process.geteuid?.() && uid !== 0) {
        throw new CodedError('file_permissions', `${path} belongs to another user`, {
          hint: 'run this as the user who owns the file',
        });
      }
      return readAll(descriptor, path, secretBytesMax);
    }),
  );

const syncDirectory = (path: string): void => {
  const descriptor = openSync(path, constants.O_RDONLY);
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
};

const writeAndSync = (descriptor: number, text: string): void => {
  const bytes = Buffer.from(text);
  let written = 0;
  while (written < bytes.length) written += writeSync(descriptor, bytes, written);
  fsyncSync(descriptor);
};

const create = ({ path, text, mode }: NewFile): void => {
  withFile(path, constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL, (descriptor) => {
    // Restore permission bits that the umask removed.
    fchmodSync(descriptor, mode);
    writeAndSync(descriptor, text);
  });
};

export const alreadyExistsError = (path: string): CodedError =>
  new CodedError('already_exists', `${path} already exists`, {
    hint: 'choose another directory with --out; to replace a certificate, use `stockade-certs renew`',
  });

const createAll = (files: readonly NewFile[]): void => {
  const existing = files.find(({ path }) => status(path) !== undefined);
  if (existing !== undefined) throw alreadyExistsError(existing.path);
  const createdPaths: string[] = [];
  try {
    for (const file of files) {
      create(file);
      createdPaths.push(file.path);
    }
    for (const directory of new Set(files.map(({ path }) => dirname(path))))
      syncDirectory(directory);
  } catch (cause) {
    for (const path of createdPaths) rmSync(path, { force: true });
    const path = files[createdPaths.length]?.path ?? 'a file';
    if (cause instanceof Error && 'code' in cause && cause.code === 'EEXIST')
      throw alreadyExistsError(path);
    throw storageError(`${path} cannot be created`, cause);
  }
};

const temporaryPath = (path: string): string => `${path}.new`;

const replaceAll = (files: readonly NewFile[]): void => {
  const createdPaths: string[] = [];
  const forEachFile = (action: (file: NewFile) => void): void => {
    for (const file of files)
      withStorageErrors(`${file.path} cannot be replaced`, () => action(file));
  };
  try {
    forEachFile(({ path }) => {
      if (status(path)?.kind === 'directory') {
        throw new CodedError('storage_failed', `${path} cannot be replaced: it is a directory`);
      }
      rmSync(temporaryPath(path), { force: true });
    });
    forEachFile(({ path, text, mode }) => {
      create({ path: temporaryPath(path), text, mode });
      createdPaths.push(temporaryPath(path));
    });
  } catch (cause) {
    for (const path of createdPaths) rmSync(path, { force: true });
    throw cause;
  }
  forEachFile(({ path }) => renameSync(temporaryPath(path), path));
  for (const directory of new Set(files.map(({ path }) => dirname(path)))) {
    withStorageErrors(`${directory} cannot be written`, () => syncDirectory(directory));
  }
};

const replace = (file: NewFile): void => replaceAll([file]);

const appendLine = (path: string, line: string): void =>
  withStorageErrors(`${path} cannot be written`, () => {
    const isNew = status(path) === undefined;
    withFile(path, constants.O_WRONLY | constants.O_CREAT | constants.O_APPEND, (descriptor) => {
      writeAndSync(descriptor, `${line}\n`);
    });
    if (isNew) syncDirectory(dirname(path));
  });

const ensureDirectory = (path: string): void =>
  withStorageErrors(`${path} cannot be created`, () => {
    mkdirSync(path, { recursive: true, mode: directoryMode });
    const pathStatus = status(path);
    if (pathStatus?.kind !== 'directory') {
      throw new CodedError('file_permissions', `${path} is not a directory`, {
        hint: 'specify the directory itself, not a symbolic link',
      });
    }
    if ((pathStatus.mode & 0o022) !== 0) {
      throw new CodedError('file_permissions', `${path} is writable by other users`, {
        hint: `run \`chmod go-w ${path}\``,
      });
    }
  });

const isDirectory = (path: string): boolean =>
  withStorageErrors(
    `${path} cannot be read`,
    () => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true,
  );

const listDirectory = (path: string): string[] =>
  withStorageErrors(`${path} cannot be read`, () =>
    status(path) === undefined ? [] : readdirSync(path).sort(),
  );

export const diskFiles: Files = {
  readText,
  readSecret,
  status,
  isDirectory,
  listDirectory,
  ensureDirectory,
  createAll,
  replace,
  replaceAll,
  appendLine,
  remove: (path) =>
    withStorageErrors(`${path} cannot be removed`, () => rmSync(path, { force: true })),
};

export const readStandardInput = (): string => readFileSync(0, 'utf8');

/** Reads the version from the nearest package.json in or above a directory. */
export const programVersion = (directory: string): string => {
  const path = join(directory, 'package.json');
  if (status(path) === undefined) return programVersion(dirname(directory));
  const manifest: unknown = JSON.parse(readText(path));
  const hasVersion = typeof manifest === 'object' && manifest !== null && 'version' in manifest;
  return hasVersion ? String(manifest.version) : 'unknown';
};
