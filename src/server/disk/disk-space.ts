// Bounds of how a node treats a disk that fills up. Each is the smaller of a share of the disk and
// a number of bytes: a small disk is not taken whole, a large one not kept empty.

import { join } from 'node:path';
import { syncPath } from '#io/file-streams.ts';
import type { FileSystem, FileSystemSpace, OpenFile } from '#io/file-system.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { Logger } from '#telemetry/logger.ts';

const mib = 1024 * 1024;

/** Below it new writes are refused, except those that only make room. */
export const lowBytesMax = 1024 * mib;
export const lowShare = 0.1;

/** Below it the node gives up leadership and appends nothing more to its log. */
export const criticalBytesMax = 256 * mib;
export const criticalShare = 0.025;

/** Room for so many segments above critical: the next, its spare, SQLite's log, one second more. */
export const segmentsAhead = 4;

/** A level is left only with this much more room than where it begins: it does not flutter. */
export const hysteresisShare = 0.05;

/** The room is looked at this often; between two looks a node writes far less than a level. */
export const lookEveryMs = 1000;

/** An append that so many looks behind the first still find on its way to the disk is an alarm. */
export const stalledChecks = 5;

/**
 * While the disk is critical, full or does not answer, a leader looks this often for somebody who
 * takes over.
 */
export const handOverEveryMs = 5000;

/** The reserve: room for a start and a checkpoint when everything else on the disk is taken. */
export const reserveBytesMax = 64 * mib;
export const reserveShare = 0.01;

/** Written at a time, so that making the reserve holds up nothing. */
export const reserveChunkBytes = 1 * mib;

// How much room the disk of the data directory has, in levels. It only looks and tells; what a
// level means for writes and for leadership is the node's business.

/**
 * `ample`: all is well. `low`: no new writes. `critical`: nothing is appended, no leadership.
 */
export type DiskLevel = 'ample' | 'low' | 'critical';

/** What was seen last. */
export interface DiskState extends FileSystemSpace {
  readonly level: DiskLevel;
}

const below = (free: number, total: number, share: number, bytes: number, kept: boolean): boolean =>
  free < Math.min(bytes, total * share) * (kept ? 1 + hysteresisShare : 1);

/** The level of a disk that had `before` until now. */
export const levelOf = (
  { freeBytes, totalBytes }: FileSystemSpace,
  before: DiskLevel,
): DiskLevel => {
  if (below(freeBytes, totalBytes, criticalShare, criticalBytesMax, before === 'critical')) {
    return 'critical';
  }
  return below(freeBytes, totalBytes, lowShare, lowBytesMax, before !== 'ample') ? 'low' : 'ample';
};

/** Looks at one disk. */
export class DiskWatch {
  readonly #files: Pick<FileSystem, 'space'>;
  readonly #directory: string;
  #state: DiskState;

  /** Looks once. `directory` exists. */
  constructor(files: Pick<FileSystem, 'space'>, directory: string) {
    this.#files = files;
    this.#directory = directory;
    const space = files.space(directory);
    this.#state = { ...space, level: levelOf(space, 'ample') };
  }

  /** What the last look saw. */
  get state(): DiskState {
    return this.#state;
  }

  /** Looks again; true when the level is another one than before. */
  look(): boolean {
    const before = this.#state.level;
    const space = this.#files.space(this.#directory);
    this.#state = { ...space, level: levelOf(space, before) };
    return this.#state.level !== before;
  }
}

// A file of zeros that is there to be removed: when the disk has no room at all, its bytes let the
// node start, recover and write back its database. Written in pieces, because it is made while the
// node serves.

/** Its name in the data directory. */
export const reserveFileName = 'reserve';

/** How large the reserve of a disk is. */
export const reserveBytesOf = ({ totalBytes }: Pick<FileSystemSpace, 'totalBytes'>): number =>
  Math.floor(Math.min(reserveBytesMax, totalBytes * reserveShare));

/** The reserve of one data directory. */
export class ReserveFile {
  readonly #files: FileSystem;
  readonly #path: string;
  #filling: { readonly file: OpenFile; bytes: number } | undefined;

  constructor(files: FileSystem, dataDirectory: string) {
    this.#files = files;
    this.#path = join(dataDirectory, reserveFileName);
  }

  /** Bytes that are kept now. */
  get bytes(): number {
    return this.#files.status(this.#path)?.bytes ?? 0;
  }

  /**
   * Writes one piece of it; false when it is whole. Throws what the file system does.
   */
  fillChunk(space: FileSystemSpace): boolean {
    const wanted = reserveBytesOf(space);
    const filling = this.#filling ?? this.#open(wanted);
    if (filling === undefined) return false;
    const bytes = Math.min(reserveChunkBytes, wanted - filling.bytes);
    filling.file.writeZeros(bytes, filling.bytes);
    filling.bytes += bytes;
    if (filling.bytes < wanted) return true;
    this.#close();
    return false;
  }

  /**
   * Resolves when the pieces so far are on the disk, or cannot be. Left to the kernel, all of them
   * would be written at once, in front of some sync of the log.
   */
  written(): Promise<void> {
    return syncPath(this.#path).catch(() => undefined);
  }

  /** Gives the bytes back to the disk; true when there were any. */
  release(): boolean {
    this.#close();
    if (this.#files.status(this.#path) === undefined) return false;
    this.#files.remove(this.#path);
    return true;
  }

  /** Stops filling. */
  close(): void {
    this.#close();
  }

  /** Where filling goes on; undefined when the file is whole. */
  #open(wanted: number): { readonly file: OpenFile; bytes: number } | undefined {
    const status = this.#files.status(this.#path);
    if (status !== undefined && status.kind === 'file' && status.bytes >= wanted) return undefined;
    const file =
      status === undefined ? this.#files.create(this.#path) : this.#files.open(this.#path, 'write');
    this.#filling = { file, bytes: status?.bytes ?? 0 };
    return this.#filling;
  }

  #close(): void {
    this.#filling?.file.close();
    this.#filling = undefined;
  }
}

// The most that the database may hold. It is the leader that refuses, before the log: how many
// pages the same rows take differs between replicas (one may have had no room for a VACUUM), so
// `max_page_count` would fail an entry on some of them only.

/** What a quota works with. */
export interface QuotaOptions {
  /** 0: there is none. */
  readonly bytesMax: number;
  /** Undefined, or rejected, while there is no writer. */
  readonly usedBytes: () => Promise<number> | undefined;
  readonly log: Pick<Logger, 'warn'>;
}

/** The quota of one node. */
export class Quota {
  readonly #options: QuotaOptions;
  #isExceeded = false;
  #isAsking = false;

  constructor(options: QuotaOptions) {
    this.#options = options;
  }

  /** Asks the writer, unless it owes an answer; called once a second. */
  async look(): Promise<void> {
    const { bytesMax, usedBytes, log } = this.#options;
    if (bytesMax === 0 || this.#isAsking) return;
    this.#isAsking = true;
    const used = await usedBytes()?.catch(() => undefined);
    this.#isAsking = false;
    if (used === undefined || used > bytesMax === this.#isExceeded) return;
    this.#isExceeded = used > bytesMax;
    const what = this.#isExceeded ? 'beyond db.quotaBytes: writes are refused' : 'within its quota';
    log.warn({ usedBytes: used, quotaBytes: bytesMax }, `the database is ${what}`);
  }

  /** Why no proposal is taken that does not only make room. */
  get closed(): BackendRefusal | undefined {
    if (!this.#isExceeded) return undefined;
    return refused(
      'disk_full',
      `the database holds more than db.quotaBytes (${this.#options.bytesMax}): raise that, or delete rows`,
    );
  }
}
