// Writes and rotates the files of the audit log. It blocks, so it runs in a worker thread.
//
// A batch of events costs one write and one sync. If another program has changed the file, the
// writer sets it aside and records that in the next line.
import { basename, dirname, join } from 'node:path';
import { messageOf } from '#base/errors.ts';
import type { Clock } from '#base/io/clock.ts';
import { type FileSystem, type OpenFile, systemErrorCode } from '#base/io/file-system.ts';
import { type AuditEvent, isAboutReads, needsNoPermission } from './audit-event.ts';
import { type ChainHead, emptyHead, encodeLine, parseLine } from './chain.ts';

export interface AuditWriterOptions {
  readonly path: string;
  readonly node: string;
  /** The size at which a file is rotated. */
  readonly fileBytes: number;
  /** The number of files to keep, including the current one. */
  readonly filesMax: number;
  readonly files: FileSystem;
  readonly clock: Clock;
}

/** The end of a chain in its current file. */
interface ChainPosition {
  readonly head: ChainHead;
  readonly firstSequence: number;
  readonly bytes: number;
  /** Undefined if there is no current file yet. */
  readonly inode: number | undefined;
  readonly externalChanges: number;
}

/** Lets another writer continue, and detect what was done to the files in between. */
export interface AuditPosition {
  readonly main: ChainPosition;
  readonly overflow: ChainPosition;
  readonly reads: ChainPosition;
}

/** How much of a file's end is searched for its last line. */
const tailBytes = 64 * 1024;

/** The overflow log for denials. */
export const overflowPath = (path: string): string => `${path}.denied`;

/** The log of audited reads. */
export const readsPath = (path: string): string => `${path}.reads`;

/**
 * Writes the audit log. Any client can cause denials, so they must never rotate other events away:
 * once the current file is half full, they go to an overflow log that rotates independently.
 * Reads always go to a log of their own, for the same reason.
 */
export class AuditWriter {
  readonly #main: ChainWriter;
  readonly #overflow: ChainWriter;
  readonly #reads: ChainWriter;
  readonly #overflowFromBytes: number;
  /** Events already in one of those logs, in case the rest of their batch fails and is retried. */
  readonly #diverted = new WeakSet<AuditEvent>();

  constructor(options: AuditWriterOptions, position?: AuditPosition) {
    this.#main = new ChainWriter(options, position?.main);
    this.#overflow = new ChainWriter(
      { ...options, path: overflowPath(options.path), filesMax: 2 },
      position?.overflow,
    );
    this.#reads = new ChainWriter({ ...options, path: readsPath(options.path) }, position?.reads);
    this.#overflowFromBytes = options.fileBytes / 2;
  }

  /** The last durable line of the main log. */
  get head(): ChainHead {
    return this.#main.head;
  }

  get position(): AuditPosition {
    return {
      main: this.#main.position,
      overflow: this.#overflow.position,
      reads: this.#reads.position,
    };
  }

  /** How often another program was found to have removed or changed a file. */
  get externalChanges(): number {
    return (
      this.#main.externalChanges + this.#overflow.externalChanges + this.#reads.externalChanges
    );
  }

  /** Writes and syncs. After a system error, retry with the same event objects. */
  append(events: readonly AuditEvent[]): void {
    this.#divert(events.filter(isAboutReads), this.#reads);
    if (this.#main.size() >= this.#overflowFromBytes)
      this.#divert(events.filter(needsNoPermission), this.#overflow);
    this.#main.append(events.filter((event) => !this.#diverted.has(event)));
  }

  close(): void {
    this.#main.close();
    this.#overflow.close();
    this.#reads.close();
  }

  #divert(events: readonly AuditEvent[], chain: ChainWriter): void {
    chain.append(events.filter((event) => !this.#diverted.has(event)));
    for (const event of events) this.#diverted.add(event);
  }
}

/** Writes one hash chain to a rotating set of files. */
class ChainWriter {
  readonly #options: AuditWriterOptions;
  #file: OpenFile | undefined;
  /** The inode of the previous writer's file, until this one has opened it. */
  #inheritedInode: number | undefined;
  #bytes = 0;
  /** Number of the first line in the open file. */
  #firstSequence = 1;
  #head: ChainHead = emptyHead;
  /** A note about the state of the file, added to the next line. */
  #pendingNote = '';
  externalChanges = 0;

  constructor(options: AuditWriterOptions, position: ChainPosition | undefined) {
    this.#options = options;
    if (position === undefined) return;
    this.#head = position.head;
    this.#firstSequence = position.firstSequence;
    this.#bytes = position.bytes;
    this.#inheritedInode = position.inode;
    this.externalChanges = position.externalChanges;
  }

  get position(): ChainPosition {
    return {
      head: this.#head,
      firstSequence: this.#firstSequence,
      bytes: this.#bytes,
      inode: this.#file?.status().inode ?? this.#inheritedInode,
      externalChanges: this.externalChanges,
    };
  }

  /** The last line that is durable. */
  get head(): ChainHead {
    return this.#head;
  }

  /** Bytes in the current file. */
  size(): number {
    if (this.#inheritedInode === undefined) this.#file ??= this.#open();
    return this.#bytes;
  }

  /** Writes and syncs. If it throws a system error, the whole batch counts as unwritten. */
  append(events: readonly AuditEvent[]): void {
    if (events.length === 0) return;
    this.#detectExternalChange();
    this.#file ??= this.#open();
    if (this.#bytes >= this.#options.fileBytes) this.#rotate();
    const time = new Date(this.#options.clock.wallMs()).toISOString();
    const origin = { node: this.#options.node, time };
    // Old files are removed only after a durable line has announced it.
    const expired = this.#bytes === 0 ? this.#expiredFiles() : { paths: [], retainedFrom: 1 };
    const firstOrigin =
      expired.paths.length === 0 ? origin : { ...origin, retainedFrom: expired.retainedFrom };
    let head = this.#head;
    const texts: string[] = [];
    for (const [at, event] of events.entries()) {
      const annotatedEvent = at === 0 ? this.#withPendingNote(event) : event;
      const line = encodeLine(head, annotatedEvent, at === 0 ? firstOrigin : origin);
      ({ head } = line);
      texts.push(line.text);
    }
    const content = Buffer.from(texts.join(''));
    // An explicit offset overwrites the remains of a failed write.
    this.#file.write([content], this.#bytes);
    this.#file.syncData();
    this.#bytes += content.length;
    this.#head = head;
    this.#pendingNote = '';
    try {
      for (const file of expired.paths) this.#options.files.remove(file);
    } catch {
      // The batch is durable. Removal is retried at the next rotation.
    }
  }

  close(): void {
    this.#file?.close();
    this.#file = undefined;
    this.#inheritedInode = undefined;
  }

  #withPendingNote(event: AuditEvent): AuditEvent {
    if (this.#pendingNote === '') return event;
    const detail =
      event.detail === undefined ? this.#pendingNote : `${event.detail}; ${this.#pendingNote}`;
    return { ...event, detail };
  }

  /** Stops using a file that was removed, replaced or truncated since the last write. */
  #detectExternalChange(): void {
    const { inode, bytes } = this.position;
    if (inode === undefined) return;
    const { path, files } = this.#options;
    const status = files.status(path);
    if (status?.kind === 'file' && status.inode === inode && status.bytes >= bytes) {
      if (this.#file !== undefined) return;
      // The inode of a closed file can be reused, so its content must match too.
      this.#file = files.open(path, 'write');
      const last = readLastLine(this.#file, status.bytes);
      if (status.bytes === 0 || last?.head.hash === this.#head.hash) return;
    }
    this.close();
    this.#pendingNote = status === undefined ? 'the file was removed' : 'the file was changed';
    this.externalChanges += 1;
    if (status !== undefined) files.rename(path, `${path}.changed-${this.#head.sequence}`);
  }

  #open(): OpenFile {
    const { path, files } = this.#options;
    const status = files.status(path);
    if (status === undefined) return this.#create();
    const file = files.open(path, 'write');
    const end = readLastLine(file, status.bytes);
    if (end === undefined) {
      file.close();
      // Keep the file as evidence.
      files.rename(path, `${path}.changed-${this.#head.sequence}`);
      this.#pendingNote = 'the last line of the file was changed';
      this.externalChanges += 1;
      this.#head = this.#lastRotatedHead() ?? this.#head;
      return this.#create();
    }
    // No complete line: the node stopped just after creating the file.
    this.#head = end.bytes === 0 ? (this.#lastRotatedHead() ?? emptyHead) : end.head;
    this.#bytes = end.bytes;
    this.#firstSequence = readFirstSequence(file) ?? this.#head.sequence + 1;
    if (end.bytes === status.bytes) return file;
    // A crash left a partial last line. It is kept unless it is the only content, because that file
    // would get the same name as the next.
    file.close();
    if (end.bytes === 0) files.remove(path);
    else files.rename(path, rotatedPath(path, this.#firstSequence));
    this.#pendingNote = 'the previous write was truncated';
    return this.#create();
  }

  #create(): OpenFile {
    const { path, files } = this.#options;
    if (files.status(dirname(path)) === undefined) {
      files.createDirectory(dirname(path));
      files.syncDirectory(dirname(dirname(path)));
    }
    if (this.#head.sequence === 0) this.#head = this.#lastRotatedHead() ?? emptyHead;
    const file = files.create(path);
    files.syncDirectory(dirname(path));
    this.#bytes = 0;
    this.#firstSequence = this.#head.sequence + 1;
    return file;
  }

  #lastRotatedHead(): ChainHead | undefined {
    const { path, files } = this.#options;
    const newest = rotatedFiles(path, files).at(-1);
    if (newest === undefined) return undefined;
    using file = files.open(newest, 'read');
    return readLastLine(file, file.status().bytes)?.head;
  }

  #rotate(): void {
    const { path, files } = this.#options;
    this.close();
    files.rename(path, rotatedPath(path, this.#firstSequence));
    this.#file = this.#create();
  }

  /** Files beyond the retention count, and the first line that remains without them. */
  #expiredFiles(): { readonly paths: readonly string[]; readonly retainedFrom: number } {
    const { path, files, filesMax } = this.#options;
    const rotatedPaths = rotatedFiles(path, files);
    const paths = rotatedPaths.slice(0, Math.max(0, rotatedPaths.length - (filesMax - 1)));
    const oldest = rotatedPaths[paths.length];
    return {
      paths,
      retainedFrom: oldest === undefined ? this.#firstSequence : firstSequenceOf(oldest),
    };
  }
}

/** The last complete line and its end offset; undefined if it is not a valid audit line. */
const readLastLine = (
  file: OpenFile,
  size: number,
): { readonly head: ChainHead; readonly bytes: number } | undefined => {
  if (size === 0) return { head: emptyHead, bytes: 0 };
  const from = Math.max(0, size - tailBytes);
  const tail = Buffer.alloc(size - from);
  file.read(tail, from);
  const end = tail.lastIndexOf('\n');
  if (end < 0) return from === 0 ? { head: emptyHead, bytes: 0 } : undefined;
  const start = tail.lastIndexOf('\n', end - 1) + 1;
  const parsed = parseLine(tail.subarray(start, end).toString('utf8'));
  return parsed.kind === 'line' ? { head: parsed.head, bytes: from + end + 1 } : undefined;
};

const readFirstSequence = (file: OpenFile): number | undefined => {
  const start = Buffer.alloc(tailBytes);
  const text = start.subarray(0, file.read(start, 0)).toString('utf8');
  const parsed = parseLine(text.slice(0, Math.max(0, text.indexOf('\n'))));
  return parsed.kind === 'line' ? parsed.head.sequence : undefined;
};

/** The system error code, or else the message. */
export const describeWriteError = (error: unknown): string =>
  systemErrorCode(error) ?? messageOf(error);

const sequenceDigits = 15;

/** Rotated files end in the number of their first line, so they sort by age. */
export const rotatedPath = (path: string, firstSequence: number): string =>
  `${path}.${String(firstSequence).padStart(sequenceDigits, '0')}`;

/** The number of a rotated file's first line, taken from its name. */
export const firstSequenceOf = (path: string): number => Number(path.slice(-sequenceDigits));

/** Paths of the rotated files, oldest first. */
export const rotatedFiles = (path: string, files: FileSystem): readonly string[] => {
  const directory = dirname(path);
  const prefix = `${basename(path)}.`;
  const isRotated = (name: string): boolean =>
    name.startsWith(prefix) && /^\d{15}$/.test(name.slice(prefix.length));
  return files
    .list(directory)
    .filter(isRotated)
    .map((name) => join(directory, name));
};

/** Files that the writer set aside because another program changed them. */
export const changedFiles = (path: string, files: FileSystem): readonly string[] =>
  files
    .list(dirname(path))
    .filter((name) => name.startsWith(`${basename(path)}.changed-`))
    .map((name) => join(dirname(path), name));

/** All files of the log, oldest first. */
export const auditFiles = (path: string, files: FileSystem): readonly string[] =>
  files.status(path) === undefined
    ? rotatedFiles(path, files)
    : [...rotatedFiles(path, files), path];
