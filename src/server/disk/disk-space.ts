// Free-space levels, the reserve file and the database quota. Each threshold is the smaller of a
// share of the disk and a fixed size, so that it suits both small and large disks.

import { join } from 'node:path';
import { syncPath } from '#base/io/file-streams.ts';
import type { FileSystem, FileSystemSpace, OpenFile } from '#base/io/file-system.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';

const mib = 1024 * 1024;

/** Below this, only writes that free space are accepted. */
const lowBytesMax = 1024 * mib;
const lowShare = 0.1;

/** The free bytes below which a disk is low. The rules in config/prometheus repeat the formula. */
export const lowBytesOf = ({ totalBytes }: FileSystemSpace): number =>
  Math.floor(Math.min(lowBytesMax, totalBytes * lowShare));

/** Below this, the node stops appending to its log. */
const criticalBytesMax = 256 * mib;
const criticalShare = 0.025;

/** Segments of headroom above critical: the next, its spare, the WAL and one more second. */
export const segmentsAhead = 4;

/** Leaving a level takes this much more space than entering it, to prevent flapping. */
const hysteresisShare = 0.05;

/** A node writes far less in this interval than the distance between two levels. */
export const pollIntervalMs = 1000;

/** The reserve is enough for a start and a checkpoint on an otherwise full disk. */
const reserveBytesMax = 64 * mib;
const reserveShare = 0.01;

/** Small enough not to block the event loop. */
const reserveChunkBytes = 1 * mib;

/** At `low`, new writes are refused. At `critical`, the node appends nothing. */
export type DiskLevel = 'ok' | 'low' | 'critical';

export interface DiskState extends FileSystemSpace {
  readonly level: DiskLevel;
}

const isBelow = (
  free: number,
  total: number,
  share: number,
  bytes: number,
  wasBelow: boolean,
): boolean => free < Math.min(bytes, total * share) * (wasBelow ? 1 + hysteresisShare : 1);

/** The level for this much free space, given the previous level. */
export const levelOf = (
  { freeBytes, totalBytes }: FileSystemSpace,
  previous: DiskLevel,
): DiskLevel => {
  if (isBelow(freeBytes, totalBytes, criticalShare, criticalBytesMax, previous === 'critical')) {
    return 'critical';
  }
  return isBelow(freeBytes, totalBytes, lowShare, lowBytesMax, previous !== 'ok') ? 'low' : 'ok';
};

/** Tracks the free-space level of a directory's file system. */
export class DiskWatch {
  readonly #files: Pick<FileSystem, 'space'>;
  readonly #directory: string;
  #state: DiskState;

  constructor(files: Pick<FileSystem, 'space'>, directory: string) {
    this.#files = files;
    this.#directory = directory;
    const space = files.space(directory);
    this.#state = { ...space, level: levelOf(space, 'ok') };
  }

  get state(): DiskState {
    return this.#state;
  }

  /** Measures again. Returns whether the level changed. */
  poll(): boolean {
    const previous = this.#state.level;
    const space = this.#files.space(this.#directory);
    this.#state = { ...space, level: levelOf(space, previous) };
    return this.#state.level !== previous;
  }
}

export const reserveFileName = 'reserve';

export const reserveBytesOf = ({ totalBytes }: Pick<FileSystemSpace, 'totalBytes'>): number =>
  Math.floor(Math.min(reserveBytesMax, totalBytes * reserveShare));

/**
 * A file of zeros that is deleted when the disk is full, so that the node can still start, recover
 * and checkpoint. It is written in chunks while the node serves.
 */
export class ReserveFile {
  readonly #files: FileSystem;
  readonly #path: string;
  #filling: { readonly file: OpenFile; bytes: number } | undefined;

  constructor(files: FileSystem, dataDirectory: string) {
    this.#files = files;
    this.#path = join(dataDirectory, reserveFileName);
  }

  get bytes(): number {
    return this.#files.status(this.#path)?.bytes ?? 0;
  }

  /** Writes one chunk. Returns false once the file is complete. Throws file system errors. */
  fillChunk(space: FileSystemSpace): boolean {
    const targetBytes = reserveBytesOf(space);
    const filling = this.#filling ?? this.#open(targetBytes);
    if (filling === undefined) return false;
    const bytes = Math.min(reserveChunkBytes, targetBytes - filling.bytes);
    filling.file.writeZeros(bytes, filling.bytes);
    filling.bytes += bytes;
    if (filling.bytes < targetBytes) return true;
    this.close();
    return false;
  }

  /**
   * Syncs the chunks written so far; never rejects. Otherwise the kernel would flush them all at
   * once and delay a sync of the log.
   */
  sync(): Promise<void> {
    return syncPath(this.#path).catch(() => undefined);
  }

  /** Deletes the file. Returns whether it existed. */
  release(): boolean {
    this.close();
    if (this.#files.status(this.#path) === undefined) return false;
    this.#files.remove(this.#path);
    return true;
  }

  /** Stops filling. */
  close(): void {
    this.#filling?.file.close();
    this.#filling = undefined;
  }

  /** Opens the file to continue filling it. Undefined if it is complete. */
  #open(targetBytes: number): { readonly file: OpenFile; bytes: number } | undefined {
    const status = this.#files.status(this.#path);
    if (status !== undefined && status.kind === 'file' && status.bytes >= targetBytes)
      return undefined;
    const file =
      status === undefined ? this.#files.create(this.#path) : this.#files.open(this.#path, 'write');
    this.#filling = { file, bytes: status?.bytes ?? 0 };
    return this.#filling;
  }
}

export interface QuotaOptions {
  /** 0 disables the quota. */
  readonly bytesMax: number;
  /** Undefined, or rejected, while there is no writer. */
  readonly usedBytes: () => Promise<number> | undefined;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
}

/**
 * Enforces `db.quotaBytes` on the leader, before a write is logged. `max_page_count` would fail an
 * entry on only some replicas, because page counts differ (one may have skipped a VACUUM).
 */
export class Quota {
  readonly #options: QuotaOptions;
  #isExceeded = false;
  #isQuerying = false;

  constructor(options: QuotaOptions) {
    this.#options = options;
  }

  /** Requests the size from the writer, unless a request is pending. Called once a second. */
  async poll(): Promise<void> {
    const { bytesMax, usedBytes, alarms } = this.#options;
    if (bytesMax === 0 || this.#isQuerying) return;
    this.#isQuerying = true;
    const used = await usedBytes()?.catch(() => undefined);
    this.#isQuerying = false;
    if (used === undefined || used > bytesMax === this.#isExceeded) return;
    this.#isExceeded = used > bytesMax;
    if (this.#isExceeded) alarms.raise('quota_exceeded', describeExceeded(bytesMax));
    else alarms.clear('quota_exceeded');
  }

  /** The refusal for writes that may add data, while the quota is exceeded. */
  get writeRefusal(): BackendRefusal | undefined {
    if (!this.#isExceeded) return undefined;
    return refused('disk_full', describeExceeded(this.#options.bytesMax));
  }
}

const describeExceeded = (bytesMax: number): string =>
  `the database holds more than db.quotaBytes (${bytesMax}), so writes that can add data are refused: raise that, or delete rows`;
