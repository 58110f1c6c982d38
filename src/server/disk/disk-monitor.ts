// Reacts to a full or unresponsive disk: raises alarms and refuses writes. For a full one it also
// suspends the log, gives up leadership and frees the reserve file. Each measure is undone when the
// disk recovers. Whether a stall ends the leadership is decided in replication/progress.

import type { EventEmitter } from 'node:events';
import { join } from 'node:path';
import type { Leadership } from '#cluster/membership/leadership.ts';
import { databaseSizes, fileBytes } from '#db/storage/database-files.ts';
import type { FileSystem, FileSystemSpace } from '#io/file-system.ts';
import type { DurableLog } from '#log/durable-log.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { LogEvents } from '#replication/consensus.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import type { Sequencer } from '#replication/sequencer.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Sample } from '#telemetry/exposition.ts';
import { samplesOf } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import {
  type DiskState,
  DiskWatch,
  levelOf,
  pollIntervalMs,
  type Quota,
  ReserveFile,
  reserveBytesOf,
  segmentsAhead,
  stallPolls,
  transferIntervalMs,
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
  readonly leadership: Pick<Leadership, 'isLeader' | 'resign'>;
  readonly quota: Pick<Quota, 'poll' | 'writeRefusal'>;
  /** The Raft log grows in steps of this size. */
  readonly segmentBytes: number;
  /** Size of the database's free pages. Undefined, or rejected, without a writer. */
  readonly reusableBytes: () => Promise<number> | undefined;
  /** Calls back once the file system accepts writes. */
  readonly whenWritable: (done: () => void) => void;
}

const levelMessages: Readonly<Record<DiskState['level'], string>> = {
  ok: 'the disk has free space again: writes are accepted',
  low: 'the disk is nearly full: new writes are refused, unless the database has enough free pages',
  critical: 'disk space is critically low: this node cannot append entries or be the leader',
};

const stallMessage =
  'the Raft log has been unwritable for several seconds: this node refuses writes and gives up leadership until the disk recovers. ';
const stallCauses = {
  full: 'The disk has no space for this node: free some, or check its quota',
  unresponsive: 'The disk does not respond: check the kernel log and the health of the disk',
} as const;

const lowSpaceMessage = 'the disk of the leader has too little space left';

const noQuorumMessage = (names: string): string =>
  `the disks of ${names} are full or do not respond, and without them no write is committed`;

export class DiskMonitor {
  readonly #options: DiskMonitorOptions;
  readonly #watch: DiskWatch;
  readonly #reserve: ReserveFile;
  readonly #stall: LogStall;
  /** Probed separately: on a frozen file system readers hang, so no write reaches the log. */
  readonly #probeStall = new LogStall(() => (this.#isProbing ? this.#probes : undefined));
  #probes = 0;
  /** Measured only while space is low. */
  #reusableBytes = 0;
  #isCounting = false;
  /** On the leader: the voters that cannot append, if there is no quorum without them. */
  #fullVoters = '';
  #isProbing = false;
  /** A log write failed for lack of space, whatever the file system reports as free. */
  #isLogFull = false;
  #timer: NodeJS.Timeout | undefined;
  #filler: NodeJS.Immediate | undefined;
  /** Polls since the last attempt to transfer leadership. */
  #pollsSinceTransfer = 0;

  /** Measures free space, but takes no action before `start`. */
  constructor(options: DiskMonitorOptions) {
    this.#options = options;
    this.#watch = new DiskWatch(options.files, options.directory);
    this.#reserve = new ReserveFile(options.files, options.directory);
    this.#stall = new LogStall(() => options.driver.pendingAppend);
    options.logEvents.on('diskFull', (full) => {
      this.#isLogFull = full;
      if (full) this.#transferLeadership();
    });
    options.driver.on('role', ({ role }) => {
      if (role !== 'leader' && this.#isBlocked) this.#abandonWrites();
    });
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

  /** Whether disk writes have stopped completing. */
  get isStalled(): boolean {
    return this.#stall.isStalled || this.#probeStall.isStalled;
  }

  /** For at least how long the oldest pending append has waited. */
  get pendingMs(): number {
    return this.#stall.pendingMs;
  }

  /** Whether this node can append to its log. */
  get canAppend(): boolean {
    return !this.isStalled && this.#watch.state.level !== 'critical';
  }

  /** Whether appends are blocked indefinitely. */
  get #isBlocked(): boolean {
    return this.#isLogFull || this.isStalled;
  }

  /** Why a write is refused, if it is. `frees`: the write can only free space. */
  writeRefusal(frees: boolean): BackendRefusal | undefined {
    const { level } = this.#watch.state;
    if (this.#isLogFull || level === 'critical') return refused('disk_full', lowSpaceMessage);
    if (this.#fullVoters !== '') return refused('disk_full', noQuorumMessage(this.#fullVoters));
    if (level === 'low' && !frees && !this.#hasReusableSpace()) {
      return refused('disk_full', `${lowSpaceMessage}; DELETE and DROP are still accepted`);
    }
    if (!this.isStalled) return frees ? undefined : this.#options.quota.writeRefusal;
    return refused('not_ready', 'the disk of the leader does not respond; try again later');
  }

  /** Reports the voters that cannot append. Empty if the leader has a quorum without them. */
  setFullVoters(names: readonly string[]): void {
    if (names.join(', ') === this.#fullVoters) return;
    this.#fullVoters = names.join(', ');
    this.#updateAlarm();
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
    void this.#countReusable();
    const isCritical = this.#watch.state.level === 'critical';
    if (isCritical) this.#releaseReserveIfFull();
    this.#checkLog(isCritical);
    if (!isCritical && !this.#isLogFull) return;
    this.#pollsSinceTransfer += 1;
    if (this.#pollsSinceTransfer * pollIntervalMs >= transferIntervalMs) this.#transferLeadership();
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
    raftLog.hold(level === 'critical');
    if (level === 'critical') this.#transferLeadership();
    if (level === 'ok') this.#fillReserve();
  }

  #updateAlarm(): void {
    const { level } = this.#watch.state;
    const { alarms } = this.#options;
    if (level === 'ok' && this.#fullVoters === '') {
      alarms.clear('disk_full');
      return;
    }
    const message = level === 'ok' ? noQuorumMessage(this.#fullVoters) : levelMessages[level];
    alarms.raise('disk_full', `${message}; see "A disk is full" in docs/guides/recovery.md`);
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

  #checkLog(isSuspended: boolean): void {
    const { alarms, leadership } = this.#options;
    this.#stall.poll(isSuspended);
    this.#probeStall.poll(false);
    this.#probe();
    if (!this.isStalled) {
      alarms.clear('log_stalled');
      return;
    }
    alarms.raise(
      'log_stalled',
      stallMessage + stallCauses[this.#isLogFull ? 'full' : 'unresponsive'],
    );
    if (!leadership.isLeader) this.#abandonWrites();
  }

  #probe(): void {
    if (this.#isProbing) return;
    [this.#isProbing, this.#probes] = [true, this.#probes + 1];
    this.#options.whenWritable(() => {
      this.#isProbing = false;
    });
  }

  #transferLeadership(): void {
    this.#pollsSinceTransfer = 0;
    const { leadership } = this.#options;
    if (leadership.isLeader) void leadership.resign();
    else this.#abandonWrites();
  }

  /** The new leader decides the fate of pending writes, and this disk may never record it. */
  #abandonWrites(): void {
    this.#options.sequencer.outcomesUnknown(Number.POSITIVE_INFINITY);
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

/**
 * Detects an append that stays pending for seconds, because the disk hangs or a quota is exhausted.
 * No call fails in that case, so nothing else would report it.
 */
class LogStall {
  readonly #pendingAppend: () => number | undefined;
  #oldest: number | undefined;
  /** Consecutive polls that saw the same append. Unlike elapsed time, a pause counts only once. */
  #polls = 0;

  /** @param pendingAppend the number of the oldest append that is not durable, if any */
  constructor(pendingAppend: () => number | undefined) {
    this.#pendingAppend = pendingAppend;
  }

  get isStalled(): boolean {
    return this.#polls > stallPolls;
  }

  get pendingMs(): number {
    return Math.max(0, this.#polls - 1) * pollIntervalMs;
  }

  /** @param isSuspended the log is suspended on purpose, which is not a stall */
  poll(isSuspended: boolean): void {
    const oldest = isSuspended ? undefined : this.#pendingAppend();
    this.#polls = oldest === undefined ? 0 : oldest === this.#oldest ? this.#polls + 1 : 1;
    this.#oldest = oldest;
  }
}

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
