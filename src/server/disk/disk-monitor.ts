// Reacts to a full or unresponsive disk: raises alarms and refuses writes. For a full one it also
// suspends the log and frees the reserve file. Each measure is undone when the disk recovers.
// Deleted files suspend the log too, until the node is restarted.
// Whether a fault ends the leadership is decided in cluster/leadership/ranking.ts.

import type { EventEmitter } from 'node:events';
import { join } from 'node:path';
import type { FileSystem, FileSystemSpace } from '#base/io/file-system.ts';
import { StallCounter } from '#base/io/stall-counter.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import { samplesOf } from '#base/telemetry/exposition.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Followers } from '#cluster/leadership/followers.ts';
import type { Leadership } from '#cluster/leadership/leadership.ts';
import { confirmTicks, stallTicks } from '#cluster/leadership/limits.ts';
import { databaseSizes, fileBytes } from '#db/storage/database-files.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { LogEvents } from '#replication/consensus.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import type { DurableLog } from '#replication/raft-log/durable-log.ts';
import type { Sequencer } from '#replication/sequencer.ts';
import {
  type DiskState,
  DiskWatch,
  levelOf,
  pollIntervalMs,
  type Quota,
  ReserveFile,
  reserveBytesOf,
  segmentsAhead,
} from './disk-space.ts';

export interface DiskMonitorOptions {
  readonly files: FileSystem;
  readonly directory: string;
  readonly log: Logger;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly raftLog: Pick<DurableLog, 'hold'>;
  readonly logEvents: EventEmitter<LogEvents>;
  readonly driver: Pick<RaftDriver, 'on' | 'pendingAppend'>;
  readonly sequencer: Pick<Sequencer, 'outcomesUnknown'>;
  readonly leadership: Pick<Leadership, 'isLeader'>;
  readonly followers: Pick<Followers, 'blockingFullVoters' | 'blockingLowVoters'>;
  readonly quota: Pick<Quota, 'poll' | 'writeRefusal'>;
  /** See `MissingFiles.poll`. */
  readonly missingFiles?: { poll(): boolean };
  /** The Raft log grows in steps of this size. */
  readonly segmentBytes: number;
  /** Size of the database's free pages. Undefined, or rejected, without a writer. */
  readonly reusableBytes: () => Promise<number> | undefined;
  /** Calls back once the file system accepts writes. */
  readonly whenWritable: (done: () => void) => void;
}

const levelMessages: Readonly<Record<DiskState['level'], string>> = {
  ok: 'the disk has free space again: writes are accepted',
  low: 'the disk is nearly full: while this node leads, new writes are refused, unless the database has enough free pages',
  critical:
    'disk space is critically low: this node cannot append entries, and leaves the leadership to a voter that can',
};

const stallMessage =
  'the Raft log has been unwritable for several seconds: this node refuses writes, and leaves the leadership to a voter that can write, until the disk recovers. ';
const stallCauses = {
  full: 'The disk has no space for this node: free some, or check its quota',
  unresponsive: 'The disk does not respond: check the kernel log and the health of the disk',
} as const;

const lowSpaceMessage = 'the disk of the leader has too little space left';

const lostFilesMessage = 'files of the leader were deleted; see its alarm files_missing';

const noQuorumMessage = (names: string): string =>
  `the disks of ${names} are full or do not respond, or have lost files, and without them no write is committed`;

const lowVotersMessage = (names: string): string =>
  `the disks of ${names} have too little space left, and without them no write is committed`;

const deletesNote = 'DELETE and DROP are still accepted';

export class DiskMonitor {
  /** The database or the log has been deleted. */
  hasLostFiles = false;
  readonly #options: DiskMonitorOptions;
  readonly #watch: DiskWatch;
  readonly #reserve: ReserveFile;
  /** An append stays pending if the disk hangs or a quota is exhausted. No call fails then. */
  readonly #appendStall = new StallCounter();
  /** Probed separately: on a frozen file system readers hang, so no write reaches the log. */
  readonly #probeStall = new StallCounter();
  /** Measured only while space is low. */
  #reusableBytes = 0;
  #isCounting = false;
  #fullVoters = '';
  #lowVoters = '';
  #isProbing = false;
  /** A log write failed for lack of space, whatever the file system reports as free. */
  #isLogFull = false;
  #timer: NodeJS.Timeout | undefined;
  #filler: NodeJS.Immediate | undefined;

  /** Measures free space, but takes no action before `start`. */
  constructor(options: DiskMonitorOptions) {
    this.#options = options;
    this.#watch = new DiskWatch(options.files, options.directory);
    this.#reserve = new ReserveFile(options.files, options.directory);
    options.logEvents.on('diskFull', (full) => {
      this.#isLogFull = full;
      this.#abandonWritesIfBlocked();
    });
    options.driver.on('role', () => this.#abandonWritesIfBlocked());
  }

  get state(): DiskState {
    return this.#watch.state;
  }

  get reserveBytes(): number {
    return this.#reserve.bytes;
  }

  /** Size of the database's free pages. 0 unless space is low. */
  get reusableBytes(): number {
    return this.#reusableBytes;
  }

  /** The polls for which a write to the disk has been pending. */
  get stalledTicks(): number {
    return Math.max(this.#appendStall.ticks, this.#probeStall.ticks);
  }

  /** Whether disk writes have stopped completing. */
  get isStalled(): boolean {
    return this.stalledTicks >= stallTicks + confirmTicks;
  }

  /** Whether the log lacks space. */
  get isFull(): boolean {
    return this.#isLogFull || this.#watch.state.level === 'critical';
  }

  /** Whether the database may not grow, although the log still has space. */
  get isLow(): boolean {
    return this.#watch.state.level === 'low' && !this.#hasReusableSpace();
  }

  /** Whether this node can append to its log. */
  get canAppend(): boolean {
    return !this.isStalled && !this.hasLostFiles && this.#watch.state.level !== 'critical';
  }

  /** For the ranking. */
  get faults() {
    const { isFull: diskFull, isLow: diskLow, hasLostFiles: filesMissing } = this;
    return { logStalled: this.stalledTicks >= stallTicks, diskFull, diskLow, filesMissing };
  }

  /** Why a write is refused, if it is. `frees`: the write can only free space. */
  writeRefusal(frees: boolean): BackendRefusal | undefined {
    if (this.hasLostFiles) return refused('not_ready', lostFilesMessage);
    if (this.isFull) return refused('disk_full', lowSpaceMessage);
    if (this.#fullVoters !== '') return refused('disk_full', noQuorumMessage(this.#fullVoters));
    if (!frees && this.isLow) return refused('disk_full', `${lowSpaceMessage}; ${deletesNote}`);
    if (!frees && this.#lowVoters !== '')
      return refused('disk_full', `${lowVotersMessage(this.#lowVoters)}; ${deletesNote}`);
    if (!this.isStalled) return frees ? undefined : this.#options.quota.writeRefusal;
    return refused('not_ready', 'the disk of the leader does not respond; try again later');
  }

  start(): void {
    this.#applyLevel();
    void this.#options.quota.poll();
    this.#timer = setInterval(() => this.poll(), pollIntervalMs);
  }

  poll(): void {
    void this.#options.quota.poll();
    if (this.#attempt(() => this.#watch.poll(), 'free disk space cannot be determined'))
      this.#applyLevel();
    this.#fullVoters = this.#options.followers.blockingFullVoters.join(', ');
    this.#lowVoters = this.#options.followers.blockingLowVoters.join(', ');
    this.#updateAlarm();
    void this.#countReusable();
    const isCritical = this.#watch.state.level === 'critical';
    if (isCritical) this.#releaseReserveIfFull();
    this.#checkFiles();
    this.#checkLog(isCritical || this.hasLostFiles);
    this.#abandonWritesIfBlocked();
  }

  stop(): void {
    clearInterval(this.#timer);
    clearImmediate(this.#filler);
    this.#filler = undefined;
    this.#reserve.close();
  }

  #applyLevel(): void {
    const { level, freeBytes, totalBytes } = this.#watch.state;
    const { log, raftLog } = this.#options;
    if (level === 'ok') {
      if (this.#timer !== undefined) log.warn({ freeBytes, totalBytes }, levelMessages.ok);
    } else log.error({ freeBytes, totalBytes, space: level }, levelMessages[level]);
    this.#updateAlarm();
    raftLog.hold(level === 'critical' || this.hasLostFiles);
    if (level === 'ok') this.#fillReserve();
  }

  #updateAlarm(): void {
    const { alarms } = this.#options;
    const problem = this.#describeSpace();
    if (problem === undefined) alarms.clear('disk_full');
    else alarms.raise('disk_full', `${problem}; see "A disk is full" in docs/guides/recovery.md`);
  }

  #describeSpace(): string | undefined {
    const { level } = this.#watch.state;
    if (level !== 'ok') return levelMessages[level];
    if (this.#fullVoters !== '') return noQuorumMessage(this.#fullVoters);
    return this.#lowVoters === '' ? undefined : lowVotersMessage(this.#lowVoters);
  }

  /**
   * Deleting rows does not shrink the file, so free pages count as space. The logs cannot use them,
   * however, and at the critical level all nodes would stop together, permanently.
   */
  #hasReusableSpace(): boolean {
    const { freeBytes, totalBytes } = this.#watch.state;
    const afterLogs = freeBytes - segmentsAhead * this.#options.segmentBytes;
    if (levelOf({ freeBytes: afterLogs, totalBytes }, 'critical') === 'critical') return false;
    return levelOf({ freeBytes: freeBytes + this.#reusableBytes, totalBytes }, 'low') === 'ok';
  }

  async #countReusable(): Promise<void> {
    if (this.#watch.state.level === 'ok') this.#reusableBytes = 0;
    else if (!this.#isCounting) {
      this.#isCounting = true;
      this.#reusableBytes = (await this.#options.reusableBytes()?.catch(() => 0)) ?? 0;
      this.#isCounting = false;
    }
  }

  /**
   * A leader refuses new writes at once, but suspends its log one poll later. Otherwise followers
   * could commit entries that it never applies, and its reads and backups would wait for those.
   */
  #checkFiles(): void {
    const { missingFiles, raftLog, leadership } = this.#options;
    const mayHold = this.hasLostFiles || !leadership.isLeader;
    this.hasLostFiles ||= missingFiles?.poll() === true;
    if (this.hasLostFiles && mayHold) raftLog.hold(true);
  }

  #checkLog(isSuspended: boolean): void {
    const { alarms, driver } = this.#options;
    // A log that is suspended on purpose has not stalled.
    this.#appendStall.tick(isSuspended ? undefined : driver.pendingAppend);
    this.#probeStall.tick(this.#isProbing ? 'pending' : undefined);
    this.#probe();
    if (!this.isStalled) {
      alarms.clear('log_stalled');
      return;
    }
    alarms.raise(
      'log_stalled',
      stallMessage + stallCauses[this.#isLogFull ? 'full' : 'unresponsive'],
    );
  }

  #probe(): void {
    if (this.#isProbing) return;
    this.#isProbing = true;
    this.#options.whenWritable(() => {
      this.#isProbing = false;
    });
  }

  /** The new leader decides the fate of pending writes, and this disk may never record it. */
  #abandonWritesIfBlocked(): void {
    const { leadership, sequencer } = this.#options;
    if (leadership.isLeader || !(this.isFull || this.isStalled || this.hasLostFiles)) return;
    sequencer.outcomesUnknown(Number.POSITIVE_INFINITY);
  }

  #releaseReserveIfFull(): void {
    const { freeBytes } = this.#watch.state;
    if (freeBytes >= reserveBytesOf(this.#watch.state) || !this.#releaseReserve()) return;
    this.#options.log.error('the reserve file was deleted; it is recreated when there is space');
  }

  #releaseReserve(): boolean {
    return this.#attempt(() => this.#reserve.release(), 'the reserve file cannot be deleted');
  }

  /** A failed check is not fatal. If the disk is broken, the Raft log reports it. */
  #attempt(step: () => boolean, failureMessage: string): boolean {
    try {
      return step();
    } catch (error) {
      this.#options.log.warn({ err: error }, failureMessage);
      return false;
    }
  }

  /** Writes the reserve file, syncing each chunk before the next. */
  #fillReserve(): void {
    clearImmediate(this.#filler);
    const filler = setImmediate(() => {
      if (this.#watch.state.level !== 'ok') return;
      try {
        if (!this.#reserve.fillChunk(this.#watch.state)) return;
        void this.#reserve.sync().then(() => {
          if (this.#filler === filler) this.#fillReserve();
        });
      } catch (error) {
        this.#releaseReserve();
        this.#options.log.warn({ err: error }, 'the reserve file could not be created');
      }
    });
    this.#filler = filler;
  }
}

/** Deletes the reserve file if the disk is too full to start. Returns whether it did. */
export const freeReserveForStart = (files: FileSystem, directory: string): boolean => {
  const space = files.space(directory);
  if (space.freeBytes >= reserveBytesOf(space)) return false;
  return new ReserveFile(files, directory).release();
};

/** Total size of the files directly in a directory. */
const directoryBytes = (directory: string, files: FileSystem): number =>
  files.list(directory).reduce((sum, name) => sum + fileBytes(join(directory, name), files), 0);

/** Returns no values if the files cannot be read, as during snapshot installation. */
export const tryMeasure = (
  measure: () => Readonly<Record<string, number>>,
): Readonly<Record<string, number>> => {
  try {
    return measure();
  } catch {
    return {};
  }
};

/** Disk usage metrics, measured on demand. */
export const diskSamples = (
  dataDirectory: string,
  { freeBytes, totalBytes }: FileSystemSpace,
  files: FileSystem,
): readonly Sample[] => {
  const values = {
    stockade_disk_free_bytes: freeBytes,
    stockade_disk_total_bytes: totalBytes,
    ...tryMeasure(() => ({
      stockade_log_bytes: directoryBytes(join(dataDirectory, 'raft'), files),
    })),
    ...tryMeasure(() => {
      const { databaseBytes, logBytes } = databaseSizes(dataDirectory, files);
      return { stockade_database_bytes: databaseBytes, stockade_wal_bytes: logBytes };
    }),
  };
  return samplesOf(values);
};
