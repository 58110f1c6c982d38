// Asynchronous file operations: streams, small text files and fsync.
import { constants, createReadStream, rmdir } from 'node:fs';
import { chmod, open, readdir, readFile, realpath, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Readable } from 'node:stream';
import { systemErrorCode } from './file-system.ts';

const privateMode = 0o600;
const streamChunkBytes = 256 * 1024;

/** Syncs a file or directory asynchronously. Rejects with a system error. */
export const syncPath = async (path: string): Promise<void> => {
  await using file = await open(path, 'r');
  await file.sync();
};

/**
 * Calls `done` once the file system accepts writes, without changing anything. A frozen file system
 * blocks even the removal of a nonexistent path.
 */
export const whenWritable = (directory: string, done: () => void): void =>
  rmdir(join(directory, 'no such file'), () => done());

/** Durably removes a file or a directory with all that it holds, if it exists. */
export const removeTree = async (path: string): Promise<void> => {
  await rm(path, { recursive: true, force: true });
  await syncPath(dirname(path));
};

/** The paths of the regular files below a directory. Rejects with a system error. */
export const filesBelow = async (directory: string): Promise<readonly string[]> => {
  const entries = await readdir(directory, { withFileTypes: true }).catch((error: unknown) => {
    if (systemErrorCode(error) === 'ENOENT') return [];
    throw error;
  });
  const paths: string[] = [];
  for (const entry of entries) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) paths.push(...(await filesBelow(path)));
    else if (entry.isFile()) paths.push(path);
  }
  return paths;
};

/** Returns a read stream and the file's size. Rejects with a system error. */
export const openStream = async (
  path: string,
): Promise<{ readonly stream: Readable; readonly bytes: number }> => {
  const { size } = await stat(path);
  return { stream: createReadStream(path, { highWaterMark: streamChunkBytes }), bytes: size };
};

/**
 * Resolves symbolic links in `path`, appends `suffix` and returns that file's first byte: 0 if it
 * is missing or empty, 1 if it is unreadable.
 */
export const firstByteOfSidecar = async (path: string, suffix: string): Promise<number> => {
  const sidecarPath = (await realpath(path).catch(() => path)) + suffix;
  const status = await stat(sidecarPath).catch(() => undefined);
  if (status?.isFile() !== true || status.size === 0) return 0;
  await using file = await open(sidecarPath, 'r').catch(() => undefined);
  return (await file?.read(Buffer.alloc(1), 0, 1, 0))?.buffer[0] ?? 1;
};

/** Reads a text file. Rejects with a system error, or RangeError if it exceeds `bytesMax`. */
export const readTextFile = async (path: string, bytesMax: number): Promise<string> => {
  const { size } = await stat(path);
  if (size > bytesMax) throw new RangeError(`${path} is larger than ${bytesMax} bytes`);
  return readFile(path, 'utf8');
};

/** Writes a text file with mode 0600. */
export const writePrivateText = async (path: string, text: string): Promise<void> => {
  await writeFile(path, text, { mode: privateMode });
  // The mode above applies only to new files.
  await chmod(path, privateMode);
};

/** Appends to a file (`a`) or replaces its content (`w`), creating it with mode 0600 if needed. */
export const writeContent = (path: string, content: string | Buffer, flag: 'a' | 'w') =>
  writeFile(path, content, { mode: privateMode, flag });

/** Writes at the start of a file, which it creates if needed. A crash cannot empty the file. */
export const overwriteFile = (path: string, content: Buffer): Promise<void> => {
  const flag = constants.O_WRONLY | constants.O_CREAT | constants.O_NOFOLLOW;
  return writeFile(path, content, { mode: privateMode, flag });
};

/** Reads a stream to its end, or up to the first chunk that takes it beyond `bytesMax`. */
export const readBounded = async (
  source: AsyncIterable<Buffer>,
  bytesMax: number,
): Promise<Buffer> => {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of source) {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes > bytesMax) break;
  }
  return Buffer.concat(chunks);
};
