// Copies of small files in memory. They are made on the thread pool, and then read like the files
// themselves, so a running node makes the same checks, with the same errors, as a starting one.
import { constants } from 'node:fs';
import { access, open, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { invariant } from '#base/invariant.ts';
import {
  type FileReader,
  type FileStatus,
  type ReadableFile,
  statusFrom,
  systemErrorCode,
} from '#base/io/file-system.ts';

/** No reader of a configured file accepts more. */
const fileBytesMax = 1024 * 1024;

type Content =
  | { readonly kind: 'read'; readonly status: FileStatus; readonly bytes: Buffer }
  | { readonly kind: 'failed'; readonly error: unknown };

interface Copy {
  readonly version: string;
  readonly content: Content;
  readonly isReplaceable: boolean;
}

/** Symbolic links are always followed. Each method makes one system call at a time. */
export class FileCopies implements FileReader {
  readonly #copies = new Map<string, Copy>();

  /** Copies a file. If that fails, `open` will throw the system error. */
  async add(path: string): Promise<void> {
    // The version comes first, so that a change during the read makes the copy outdated.
    const version = await versionOf(path);
    const content = await contentOf(path);
    const isReplaceable = await access(dirname(path), constants.W_OK).then(
      () => true,
      () => false,
    );
    this.#copies.set(path, { version, content, isReplaceable });
  }

  get paths(): Iterable<string> {
    return this.#copies.keys();
  }

  /** Whether the metadata of a file has changed since it was copied. */
  async isOutdated(path: string): Promise<boolean> {
    return (await versionOf(path)) !== this.#copyOf(path).version;
  }

  open(path: string): ReadableFile {
    const { content } = this.#copyOf(path);
    if (content.kind === 'failed') throw content.error;
    return {
      status: () => content.status,
      read: (into, position) => content.bytes.copy(into, 0, position),
      [Symbol.dispose]: () => undefined,
    };
  }

  status(path: string): FileStatus | undefined {
    const { content } = this.#copyOf(path);
    if (content.kind === 'read') return content.status;
    if (systemErrorCode(content.error) === 'ENOENT') return undefined;
    throw content.error;
  }

  canReplace(path: string): boolean {
    return this.#copyOf(path).isReplaceable;
  }

  #copyOf(path: string): Copy {
    const copy = this.#copies.get(path);
    invariant(copy !== undefined, 'a file is copied before it is read');
    return copy;
  }
}

/** Uses the time of the last change, which `cp -p` cannot preserve, and which `chmod` also sets. */
const versionOf = (path: string): Promise<string> =>
  stat(path).then(({ ino, size, ctimeMs }) => `${ino} ${size} ${ctimeMs}`, String);

const contentOf = async (path: string): Promise<Content> => {
  try {
    // Opening a named pipe must not block.
    await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
    const status = statusFrom(await file.stat());
    const bytes = Buffer.alloc(status.kind === 'file' ? Math.min(status.bytes, fileBytesMax) : 0);
    let length = 0;
    while (length < bytes.length) {
      const { bytesRead } = await file.read(bytes, length, bytes.length - length, length);
      if (bytesRead === 0) break;
      length += bytesRead;
    }
    return { kind: 'read', status, bytes: bytes.subarray(0, length) };
  } catch (error) {
    return { kind: 'failed', error };
  }
};
