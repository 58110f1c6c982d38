// A simulated disk. After a power failure it keeps a random subset of unsynced sectors and a random
// prefix of unsynced directory changes. It also simulates a full disk and failed syncs.
import { dirname } from 'node:path';
import type { FileStatus, FileSystem, FileSystemSpace, OpenFile } from '#base/io/file-system.ts';
import type { Random } from '#base/io/random.ts';

const sectorBytes = 512;

/** Thrown when the power fails during an operation. */
export class PowerCut extends Error {
  override readonly name = 'PowerCut';
}

const systemError = (code: string): Error => Object.assign(new Error(code), { code });

interface FileContent {
  current: Buffer;
  durable: Buffer;
  readonly dirty: Set<number>;
}

type FileTable = Map<string, FileContent>;

const padTo = (bytes: Buffer, length: number): Buffer =>
  length <= bytes.length ? bytes : Buffer.concat([bytes, Buffer.alloc(length - bytes.length)]);

/** `crash` and `cutPower` return the disk as it is after a restart. */
export class SimulatedDisk implements FileSystem {
  readonly #names: FileTable = new Map();
  readonly #durableNames: FileTable = new Map();
  #nameChanges: ((names: FileTable) => void)[] = [];
  readonly #directories = new Set<string>();
  /** Write operations left before the power fails; undefined for never. */
  operationsLeft: number | undefined;
  /** Writes fail with ENOSPC after this many bytes. */
  availableBytes = Number.POSITIVE_INFINITY;
  /** The next sync fails with EIO and, as on Linux, marks unwritten pages as clean. */
  failNextSync = false;
  operations = 0;
  dataSyncs = 0;
  writes = 0;
  bytesRead = 0;

  /** The disk after a process crash. */
  crash(): SimulatedDisk {
    const next = this.#successor();
    for (const [path, content] of this.#names) next.#names.set(path, content);
    for (const [path, content] of this.#durableNames) next.#durableNames.set(path, content);
    next.#nameChanges = [...this.#nameChanges];
    return next;
  }

  /** The disk after a power failure. */
  cutPower(random: Random): SimulatedDisk {
    const next = this.#successor();
    const names = new Map(this.#durableNames);
    const survivingChanges = random.below(this.#nameChanges.length + 1);
    for (const change of this.#nameChanges.slice(0, survivingChanges)) change(names);
    for (const [path, content] of names) {
      const bytes = bytesAfterPowerCut(content, random);
      const fresh = { current: bytes, durable: Buffer.from(bytes), dirty: new Set<number>() };
      next.#names.set(path, fresh);
      next.#durableNames.set(path, fresh);
    }
    return next;
  }

  /** A copy of the durable contents. */
  copy(): SimulatedDisk {
    const next = this.#successor();
    for (const [path, { durable }] of this.#durableNames) next.replace(path, durable);
    return next;
  }

  /** A file's bytes, to inspect or corrupt. Changes are durable. */
  bytesOf(path: string): Buffer {
    const content = this.#content(path);
    content.durable = content.current;
    return content.current;
  }

  /** Replaces a file durably. */
  replace(path: string, bytes: Uint8Array): void {
    const current = Buffer.from(bytes);
    const content = { current, durable: Buffer.from(current), dirty: new Set<number>() };
    this.#names.set(path, content);
    this.#durableNames.set(path, content);
  }

  open(path: string, access: 'read' | 'write'): OpenFile {
    return this.#openFile(this.#content(path), access === 'write');
  }

  create(path: string): OpenFile {
    if (this.#names.has(path)) throw systemError('EEXIST');
    this.#countOperation();
    const content = {
      current: Buffer.alloc(0),
      durable: Buffer.alloc(0),
      dirty: new Set<number>(),
    };
    this.#changeNames((names) => names.set(path, content));
    return this.#openFile(content, true);
  }

  createDirectory(path: string): void {
    this.#directories.add(path);
  }

  status(path: string): FileStatus | undefined {
    const owner = process.geteuid?.() ?? 0;
    if (this.#directories.has(path)) return { kind: 'directory', bytes: 0, mode: 0o700, owner };
    const content = this.#names.get(path);
    if (content === undefined) return undefined;
    return { kind: 'file', bytes: content.current.length, mode: 0o600, owner };
  }

  list(directory: string): readonly string[] {
    return [...this.#names.keys()]
      .filter((path) => dirname(path) === directory)
      .map((path) => path.slice(directory.length + 1))
      .sort();
  }

  rename(from: string, to: string): void {
    const content = this.#content(from);
    this.#countOperation();
    this.#changeNames((names) => {
      names.delete(from);
      names.set(to, content);
    });
  }

  link(from: string, to: string): void {
    const content = this.#content(from);
    if (this.#names.has(to)) throw systemError('EEXIST');
    this.#countOperation();
    this.#changeNames((names) => names.set(to, content));
  }

  remove(path: string): void {
    this.#content(path);
    this.#countOperation();
    this.#changeNames((names) => names.delete(path));
  }

  removeDirectory(path: string): void {
    this.#countOperation();
    this.#directories.delete(path);
  }

  syncDirectory(): void {
    this.#countOperation();
    for (const change of this.#nameChanges) change(this.#durableNames);
    this.#nameChanges = [];
  }

  space(): FileSystemSpace {
    return { freeBytes: this.availableBytes, totalBytes: Number.POSITIVE_INFINITY };
  }

  #successor(): SimulatedDisk {
    const next = new SimulatedDisk();
    for (const directory of this.#directories) next.#directories.add(directory);
    return next;
  }

  #content(path: string): FileContent {
    const content = this.#names.get(path);
    if (content === undefined) throw systemError('ENOENT');
    return content;
  }

  #changeNames(change: (names: FileTable) => void): void {
    change(this.#names);
    this.#nameChanges.push(change);
  }

  /** Counts an operation, and cuts the power if none are left. */
  #countOperation(): void {
    this.operations += 1;
    if (this.operationsLeft === undefined) return;
    if (this.operationsLeft === 0) throw new PowerCut();
    this.operationsLeft -= 1;
  }

  #openFile(content: FileContent, writable: boolean): OpenFile {
    const write = (bytes: Buffer, position: number): void => {
      if (!writable) throw systemError('EBADF');
      this.#countOperation();
      this.writes += 1;
      this.#write(content, bytes, position);
    };
    return {
      status: () => ({
        kind: 'file',
        bytes: content.current.length,
        mode: 0o600,
        owner: process.geteuid?.() ?? 0,
      }),
      read: (into, position) => {
        const chunk = content.current.subarray(position, position + into.length);
        into.set(chunk);
        this.bytesRead += chunk.length;
        return chunk.length;
      },
      write: (parts, position) => write(Buffer.concat(parts), position),
      writeZeros: (bytes, position) => write(Buffer.alloc(bytes), position),
      truncate: () => {
        throw systemError('ENOSYS');
      },
      syncData: () => {
        this.#countOperation();
        this.dataSyncs += 1;
        if (this.failNextSync) {
          this.failNextSync = false;
          content.dirty.clear();
          throw systemError('EIO');
        }
        flushDirtySectors(content);
      },
      close: () => undefined,
      [Symbol.dispose]: () => undefined,
    };
  }

  #write(content: FileContent, bytes: Buffer, position: number): void {
    const written = bytes.subarray(0, Math.min(bytes.length, this.availableBytes));
    this.availableBytes -= written.length;
    // After `bytesOf`, both share one buffer.
    if (content.current === content.durable) content.current = Buffer.from(content.current);
    content.current = padTo(content.current, position + written.length);
    written.copy(content.current, position);
    const last = Math.ceil((position + written.length) / sectorBytes);
    for (let sector = Math.floor(position / sectorBytes); sector < last; sector++) {
      content.dirty.add(sector);
    }
    if (written.length < bytes.length) throw systemError('ENOSPC');
  }
}

/** Makes dirty sectors durable. */
const flushDirtySectors = (content: FileContent): void => {
  content.durable = padTo(content.durable, content.current.length);
  for (const sector of content.dirty) copySector(content.current, content.durable, sector);
  content.dirty.clear();
};

const bytesAfterPowerCut = (content: FileContent, random: Random): Buffer => {
  const isLarger = content.current.length > content.durable.length && random.below(2) === 1;
  const length = isLarger ? content.current.length : content.durable.length;
  const bytes = Buffer.from(padTo(content.durable, length));
  // Usually some sectors survive, and occasionally none or all.
  const keepsAll = random.below(4) === 0;
  for (const sector of content.dirty) {
    if (keepsAll || random.below(2) === 1) copySector(content.current, bytes, sector);
  }
  return bytes;
};

const copySector = (from: Buffer, to: Buffer, sector: number): void => {
  const end = Math.min((sector + 1) * sectorBytes, to.length);
  from.copy(to, sector * sectorBytes, sector * sectorBytes, end);
};
