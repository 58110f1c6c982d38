// An injectable, synchronous file system, for dedicated threads and processes and for startup.
//
// Symbolic links in the last path component are not followed, and modes ignore the umask. Errors
// are Node's; read their code with `systemErrorCode`.
import {
  chmodSync,
  closeSync,
  constants,
  fchmodSync,
  fdatasyncSync,
  fstatSync,
  fsyncSync,
  ftruncateSync,
  linkSync,
  lstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  realpathSync,
  renameSync,
  rmdirSync,
  type Stats,
  statfsSync,
  unlinkSync,
  writevSync,
} from 'node:fs';
import { constants as systemConstants } from 'node:os';
import { basename, dirname, join } from 'node:path';

/** The default file mode: owner only. */
export const privateFileMode = 0o600;
/** The file mode for certificates. */
export const publicFileMode = 0o644;
/** The default directory mode: owner only. */
export const privateDirectoryMode = 0o700;

/** File metadata. */
export interface FileStatus {
  /** `link` is a symbolic link. */
  readonly kind: 'file' | 'directory' | 'link' | 'other';
  readonly bytes: number;
  /** The permission bits, 0 to 0o7777. */
  readonly mode: number;
  /** User id of the owner. */
  readonly owner: number;
  /** Group id, where that is known. */
  readonly group?: number;
  /** Detects a replaced file. Not available on every file system. */
  readonly inode?: number;
  /** The number of hard links, if known. */
  readonly links?: number;
}

/** Space on the file system that holds a path. */
export interface FileSystemSpace {
  /** Space available to an unprivileged process. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/** An open file. Not for use after `close`. */
export interface OpenFile extends Disposable {
  status(): FileStatus;
  /** Reads from `position` until `into` is full or the file ends. Returns the bytes read. */
  read(into: Uint8Array, position: number): number;
  /** Writes the parts consecutively at `position`. An error may leave any prefix written. */
  write(parts: readonly Uint8Array[], position: number): void;
  /** Writes zeros, page by page: see `zeroPages`. After an error any prefix may be written. */
  writeZeros(bytes: number, position: number): void;
  /** Sets the file size. */
  truncate(bytes: number): void;
  /** Makes the content and size durable (fdatasync). */
  syncData(): void;
  close(): void;
}

/** A file that is open for reading. */
export type ReadableFile = Pick<OpenFile, 'status' | 'read' | typeof Symbol.dispose>;

/** The part of a {@link FileSystem} that copies in memory can also provide. */
export interface FileReader {
  open(path: string, access: 'read' | 'read-through-link'): ReadableFile;
  status(path: string): FileStatus | undefined;
}

/** Files and directories of one machine. */
export interface FileSystem {
  /** Opens a file that exists. ELOOP for a symbolic link, except with `read-through-link`. */
  open(path: string, access: 'read' | 'read-through-link' | 'write'): OpenFile;
  /** Creates a file and opens it for reading and writing. EEXIST if the path exists. */
  create(path: string, mode?: number): OpenFile;
  /** Creates a directory, but not its parents. EEXIST if the path exists. Not durable by itself. */
  createDirectory(path: string, mode?: number): void;
  /** Like lstat. Returns undefined if the path does not exist. */
  status(path: string): FileStatus | undefined;
  /** The sorted names of a directory's entries. */
  list(directory: string): readonly string[];
  /** Renames `from`, replacing `to`. Durable only after `syncDirectory`. */
  rename(from: string, to: string): void;
  /** Creates a hard link. EEXIST if `to` exists. */
  link(from: string, to: string): void;
  /** Removes a file; durable after `syncDirectory` only. */
  remove(path: string): void;
  /** Removes an empty directory, or throws ENOTEMPTY. Durable only after `syncDirectory`. */
  removeDirectory(path: string): void;
  /** Makes creations, renames and removals in the directory durable. */
  syncDirectory(directory: string): void;
  space(path: string): FileSystemSpace;
}

/** Node's text for an errno that it has no name for. A message contains it twice. */
const unnamedErrno = /^(?:Unknown system error -(\d+)(?:: )?)+/;

/**
 * Returns a system error's code, such as `ENOSPC`, or undefined for other errors. Also resolves
 * codes that Node reports only by number, such as `EDQUOT` and `ESTALE`.
 */
export const systemErrorCode = (error: unknown): string | undefined => {
  if (!(error instanceof Error && 'code' in error && typeof error.code === 'string')) {
    return undefined;
  }
  const number = Number(unnamedErrno.exec(error.code)?.[1]);
  const entry = Object.entries(systemConstants.errno).find(([, value]) => value === number);
  return entry?.[0] ?? error.code;
};

/** Whether an error means a full disk or an exceeded quota. */
export const isDiskFull = (error: unknown): boolean =>
  ['ENOSPC', 'EDQUOT'].includes(systemErrorCode(error) ?? '');

/** The error's message, with an unnamed errno replaced by its name. */
export const systemErrorText = (error: Error): string => {
  const code = systemErrorCode(error);
  return code === undefined ? error.message : error.message.replace(unnamedErrno, code);
};

const noFollow = constants.O_NOFOLLOW;
const directoryOnly = constants.O_DIRECTORY;

const kindOf = (stats: Stats): FileStatus['kind'] => {
  if (stats.isFile()) return 'file';
  if (stats.isDirectory()) return 'directory';
  return stats.isSymbolicLink() ? 'link' : 'other';
};

/** Converts Node's metadata. */
export const statusFrom = (stats: Stats): FileStatus => ({
  kind: kindOf(stats),
  bytes: stats.size,
  mode: stats.mode & 0o7777,
  owner: stats.uid,
  group: stats.gid,
  inode: stats.ino,
  links: stats.nlink,
});

const writeAll = (descriptor: number, parts: readonly Uint8Array[], position: number): void => {
  let rest = parts.filter((part) => part.length > 0);
  let offset = position;
  while (rest.length > 0) {
    let written = writevSync(descriptor, rest, offset);
    offset += written;
    // A signal or a full disk can cause a short write.
    while (written > 0) {
      const first = rest[0];
      if (first === undefined) break;
      if (written < first.length) {
        rest = [first.subarray(written), ...rest.slice(1)];
        break;
      }
      written -= first.length;
      rest = rest.slice(1);
    }
  }
};

const zeroPage = Buffer.alloc(4096);

/**
 * Zero-fills one page per write. The kernel caches each write as a unit: a later 100-byte write
 * into a 1 MiB unit is accounted and throttled as 1 MiB, and its sync costs a third more CPU
 * (measured on Linux 6.18).
 */
const zeroPages = (descriptor: number, bytes: number, position: number): void => {
  for (let offset = 0; offset < bytes; offset += zeroPage.length) {
    const length = Math.min(zeroPage.length, bytes - offset);
    writeAll(descriptor, [zeroPage.subarray(0, length)], position + offset);
  }
};

const readAll = (descriptor: number, into: Uint8Array, position: number): number => {
  let filled = 0;
  while (filled < into.length) {
    const count = readSync(descriptor, into, filled, into.length - filled, position + filled);
    if (count === 0) break;
    filled += count;
  }
  return filled;
};

/** Opens a file for writing. Unlike an `OpenFile`, a descriptor can be shared between threads. */
export const openDescriptor = (path: string): number => openSync(path, constants.O_RDWR | noFollow);

/** Wraps a descriptor from {@link openDescriptor}. Closing the file closes the descriptor. */
export const openFileOf = (descriptor: number): OpenFile => ({
  status: () => statusFrom(fstatSync(descriptor)),
  read: (into, position) => readAll(descriptor, into, position),
  write: (parts, position) => writeAll(descriptor, parts, position),
  writeZeros: (bytes, position) => zeroPages(descriptor, bytes, position),
  truncate: (bytes) => ftruncateSync(descriptor, bytes),
  syncData: () => fdatasyncSync(descriptor),
  close: () => closeSync(descriptor),
  [Symbol.dispose]: () => closeSync(descriptor),
});

/** A confined process cannot change modes. Its umask leaves a private mode as it is. */
const setMode = (change: () => void): void => {
  try {
    change();
  } catch (error) {
    if (systemErrorCode(error) !== 'ENOSYS') throw error;
  }
};

/** The real file system. */
export const systemFiles: FileSystem = {
  open: (path, access) => {
    if (access === 'read-through-link') {
      // Opening a named pipe must not block.
      return openFileOf(openSync(path, constants.O_RDONLY | constants.O_NONBLOCK));
    }
    const flags = access === 'read' ? constants.O_RDONLY : constants.O_RDWR;
    return openFileOf(openSync(path, flags | noFollow));
  },
  create: (path, mode = privateFileMode) => {
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_EXCL | noFollow;
    const descriptor = openSync(path, flags, mode);
    setMode(() => fchmodSync(descriptor, mode));
    return openFileOf(descriptor);
  },
  createDirectory: (path, mode = privateDirectoryMode) => {
    mkdirSync(path, { mode });
    setMode(() => chmodSync(path, mode));
  },
  status: (path) => {
    const stats = lstatSync(path, { throwIfNoEntry: false });
    return stats === undefined ? undefined : statusFrom(stats);
  },
  list: (directory) => readdirSync(directory).sort(),
  rename: (from, to) => renameSync(from, to),
  link: (from, to) => linkSync(from, to),
  remove: (path) => unlinkSync(path),
  removeDirectory: (path) => rmdirSync(path),
  syncDirectory: (directory) => {
    const descriptor = openSync(directory, constants.O_RDONLY | directoryOnly);
    try {
      fsyncSync(descriptor);
    } finally {
      closeSync(descriptor);
    }
  },
  space: (path) => {
    const { bavail, blocks, bsize } = statfsSync(path);
    return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
  },
};

/** The target of `path` if that is a symbolic link. Only for directories that an operator names. */
export const followLink = (path: string): string => {
  try {
    return lstatSync(path).isSymbolicLink() ? realpathSync(path) : path;
  } catch {
    // The caller reports a missing or inaccessible directory when it uses the path.
    return path;
  }
};

/** An absolute path without symbolic links. Its last parts need not exist. */
export const resolveLinks = (path: string): string => {
  try {
    return realpathSync.native(path);
  } catch {
    return join(resolveLinks(dirname(path)), basename(path));
  }
};

/** A raw descriptor, used as a child's standard output. The caller closes it. */
export interface AppendFile {
  readonly descriptor: number;
  close(): void;
}

/** Opens a file for appending, creating it with mode 0600. ELOOP for a symbolic link. */
export const openAppend = (path: string): AppendFile => {
  const flags = constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT | noFollow;
  const descriptor = openSync(path, flags, privateFileMode);
  fchmodSync(descriptor, privateFileMode);
  return { descriptor, close: () => closeSync(descriptor) };
};

/** Durably creates a directory and its missing parents, with mode 0700. */
export const createDirectories = (directory: string, files: FileSystem): void => {
  if (files.status(directory) !== undefined) return;
  createDirectories(dirname(directory), files);
  files.createDirectory(directory);
  files.syncDirectory(dirname(directory));
};

/** Makes the entries of a directory durable, and those of all directories below it. */
export const syncDirectoryTree = (directory: string, files: FileSystem): void => {
  for (const path of files.list(directory).map((name) => join(directory, name))) {
    if (files.status(path)?.kind === 'directory') syncDirectoryTree(path, files);
  }
  files.syncDirectory(directory);
};

/** Removes `path` recursively, if it exists, without following symbolic links. */
export const removeAll = (path: string, files: FileSystem): void => {
  const status = files.status(path);
  if (status === undefined) return;
  if (status.kind !== 'directory') {
    files.remove(path);
    return;
  }
  for (const name of files.list(path)) removeAll(join(path, name), files);
  files.removeDirectory(path);
};

/** A hijacked child can leave a path that is too long, a name that is not UTF-8, or mode 0. */
const unremovableCodes = ['ENAMETOOLONG', 'ENOTEMPTY', 'EACCES'];

/**
 * As {@link removeAll}, for what a child process has left, which must not stop anything else.
 *
 * @param warn is told if something remains. By default, the parent logs that.
 */
export const removeLeftover = (
  path: string,
  files: FileSystem,
  warn = (message: string): void => void process.stderr.write(`${message}\n`),
): void => {
  try {
    removeAll(path, files);
  } catch (error) {
    const code = systemErrorCode(error) ?? '';
    if (!unremovableCodes.includes(code)) throw error;
    warn(`${path} cannot be removed (${code}); stop the node and remove it with rm -rf`);
  }
};

/**
 * Durably removes the contents of a directory, as {@link removeLeftover} does. Does nothing if
 * `path` is missing or a symbolic link.
 */
export const clearDirectory = (
  path: string,
  files: FileSystem,
  warn?: (message: string) => void,
): void => {
  if (files.status(path)?.kind !== 'directory') return;
  const names = files.list(path);
  for (const name of names) removeLeftover(join(path, name), files, warn);
  if (names.length > 0) files.syncDirectory(path);
};

/** Whether `path` is a regular file with no other name: no link, pipe or device. */
export const isOrdinaryFile = (path: string, files: FileSystem): boolean => {
  const status = files.status(path);
  return status?.kind === 'file' && (status.links ?? 1) === 1;
};

/** Removes a file durably, if it exists. */
export const removeDurably = (path: string, files: FileSystem): void => {
  if (files.status(path) === undefined) return;
  files.remove(path);
  files.syncDirectory(dirname(path));
};

/** The first bytes of a file: all of it, unless it has more than `bytesMax`. */
export const readStart = (
  path: string,
  bytesMax: number,
  files: FileReader,
  access: 'read' | 'read-through-link' = 'read',
): Buffer => {
  using file = files.open(path, access);
  const bytes = Buffer.alloc(Math.min(file.status().bytes, bytesMax));
  return bytes.subarray(0, file.read(bytes, 0));
};
