// Asynchronous file operations: streams, small text files and fsync.
import { randomBytes } from 'node:crypto';
import { createReadStream, createWriteStream, rmdir } from 'node:fs';
import {
  appendFile,
  chmod,
  open,
  readFile,
  realpath,
  rename,
  rm,
  stat,
  writeFile,
} from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';

const privateMode = 0o600;

/** Syncs a file or directory without blocking this thread. Errors are the operating system's. */
export const syncPath = async (path: string): Promise<void> => {
  const opened = await open(path, 'r');
  try {
    await opened.sync();
  } finally {
    await opened.close();
  }
};

/**
 * Calls `done` once the file system accepts writes, without changing anything. A frozen file system
 * blocks even the removal of a nonexistent path.
 */
export const whenWritable = (directory: string, done: () => void): void =>
  rmdir(join(directory, 'nothing of this name'), () => done());

/**
 * Saves a stream atomically and durably with mode 0600. On failure, removes the temporary file and
 * rethrows.
 */
export const saveStream = async (
  path: string,
  source: Readable,
  onBytes: (bytes: number) => void = () => undefined,
): Promise<void> => {
  const temporary = `${path}.${randomBytes(6).toString('hex')}.part`;
  try {
    const target = createWriteStream(temporary, { flags: 'wx', mode: privateMode, flush: true });
    source.on('data', (chunk: Buffer) => onBytes(chunk.length));
    await pipeline(source, target);
    await rename(temporary, path);
    await syncPath(dirname(path));
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
};

/** A file as a stream, and its size. Errors are the operating system's. */
export const openStream = async (
  path: string,
): Promise<{ readonly stream: Readable; readonly bytes: number }> => {
  const { size } = await stat(path);
  return { stream: createReadStream(path), bytes: size };
};

/**
 * The first byte of the file whose name is that of `path` and `suffix`, beside where links lead. 0
 * where there is none; 1 where it has one that may not be read.
 */
export const firstByteBeside = async (path: string, suffix: string): Promise<number> => {
  const beside = (await realpath(path).catch(() => path)) + suffix;
  const status = await stat(beside).catch(() => undefined);
  if (status?.isFile() !== true || status.size === 0) return 0;
  const file = await open(beside, 'r').catch(() => undefined);
  try {
    return (await file?.read(Buffer.alloc(1), 0, 1, 0))?.buffer[0] ?? 1;
  } finally {
    await file?.close();
  }
};

/** The whole text. Errors are the operating system's; RangeError beyond `bytesMax`. */
export const readTextFile = async (path: string, bytesMax: number): Promise<string> => {
  const { size } = await stat(path);
  if (size > bytesMax) throw new RangeError(`${path} is larger than ${bytesMax} bytes`);
  return readFile(path, 'utf8');
};

/** Replaces a text that only its owner may read (0600). */
export const writePrivateText = async (path: string, text: string): Promise<void> => {
  await writeFile(path, text, { mode: privateMode });
  // The mode above counts for new files only.
  await chmod(path, privateMode);
};

/** Appends to a file, which is made (0600) if it is not there. */
export const appendText = (path: string, text: string): Promise<void> =>
  appendFile(path, text, { mode: privateMode });
