// What a node does about a disk that fills up or does not answer: says it loudly, refuses writes,
// holds its log, gives up leadership, frees the reserve; and takes everything back when it is over.

import { join } from 'node:path';
import { databaseSizes, fileBytes } from '#db/storage/database-files.ts';
import type { FileSystem, FileSystemSpace } from '#io/file-system.ts';
import type { DurableLog } from '#log/durable-log.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import {
  type DiskState,
  DiskWatch,
  handOverEveryMs,
  levelOf,
  lookEveryMs,
  type Quota,
  ReserveFile,
  reserveBytesOf,
  segmentsAhead,
  stalledChecks,
} from './disk-space.ts';

/** What the guard works with. */
export interface DiskMonitorOptions {
  readonly files: FileSystem;
  readonly directory: string;
  readonly log: Logger;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly raftLog: Pick<DurableLog, 'hold'>;
  readonly quota: Pick<Quota, 'look' | 'closed'>;
  /** By so much the Raft log grows at a time. */
  readonly segmentBytes: number;
  /** Of the database's free pages. Undefined, or rejected, while there is no writer. */
  readonly reusableBytes: () => Promise<number> | undefined;
  /** The oldest append to the log that is not durable yet; undefined: all are. */
  readonly waitsFor: () => number | undefined;
  /** Calls back when the file system takes changes. */
  readonly whenWritable: (done: () => void) => void;
  /** Asks another node to lead, if this one does. */
  readonly giveUpLeadership: () => void;
}

const words: Readonly<Record<DiskState['level'], string>> = {
  ample: 'the disk has room again: writes are taken',
  low: 'the disk is nearly full: new writes are refused, unless the free pages of the database make up for it',
  critical: 'the disk is full but for a rest: this node appends nothing and does not lead',
};

const stalled =
  'the Raft log cannot be written for seconds: this node takes no writes and another one is asked to lead; it goes on by itself when the disk does. ';
const stalledBecause = {
  full: 'The disk has no room for this node: make some, or look at its quota',
  silent: 'The disk does not answer: look into the kernel log and at its health',
} as const;

const tooLittle = 'the disk of the leader has too little room left';

const noQuorum = (names: string): string =>
  `the disks of ${names} are full or do not answer, and without them no write is committed`;

/** Watches the disk of one node. */
export class DiskMonitor {
  readonly #options: DiskMonitorOptions;
  readonly #watch: DiskWatch;
  readonly #reserve: ReserveFile;
  readonly #stall: LogStall;
  /** Where readers hang in a frozen file system no write gets as far as the log. */
  readonly #frozen = new LogStall(() => (this.#isProbing ? this.#probes : undefined));
  #probes = 0;
  /** Known only while the disk is short of room. */
  #reusableBytes = 0;
  #isCounting = false;
  /** This node leads, and without these voters, whose logs take nothing, it has no quorum. */
  #fullVoters = '';
  #isProbing = false;
  /** The log was refused room, whatever the file system says that there is. */
  #isLogFull = false;
  #timer: NodeJS.Timeout | undefined;
  #filler: NodeJS.Immediate | undefined;
  /** Looks since a hand-over was tried last. */
  #looksSinceHandOver = 0;

  /** Looks once; what is to be done about it is done by `start`. */
  constructor(options: DiskMonitorOptions) {
    this.#options = options;
    this.#watch = new DiskWatch(options.files, options.directory);
    this.#reserve = new ReserveFile(options.files, options.directory);
    this.#stall = new LogStall(options.waitsFor);
  }

  /** What the last look saw. */
  get state(): DiskState {
    return this.#watch.state;
  }

  /** Bytes of the reserve. */
  get reserveBytes(): number {
    return this.#reserve.bytes;
  }

  /** Bytes of the database's free pages; 0 while the disk has room. */
  get reusableBytes(): number {
    return this.#reusableBytes;
  }

  /** Whether the log does not get to the disk. */
  get isStalled(): boolean {
    return this.#stall.isStalled || this.#frozen.isStalled;
  }

  /** Whether what is new gets into the log here. */
  get appends(): boolean {
    return !this.isStalled && this.#watch.state.level !== 'critical';
  }

  /** Whether appends wait for the disk and nobody knows how long. */
  get holdsUp(): boolean {
    return this.#isLogFull || this.isStalled;
  }

  /** Why no proposal is taken, of those that only make room (`frees`) or any other. */
  closed(frees: boolean): BackendRefusal | undefined {
    const { level } = this.#watch.state;
    if (this.#isLogFull || level === 'critical') return refused('disk_full', tooLittle);
    if (this.#fullVoters !== '') return refused('disk_full', noQuorum(this.#fullVoters));
    if (level === 'low' && !frees && !this.#hasRoomWithin()) {
      return refused('disk_full', `${tooLittle}; DELETE and DROP are still accepted`);
    }
    if (!this.isStalled) return frees ? undefined : this.#options.quota.closed;
    return refused('not_ready', 'the disk of the leader does not answer; try again later');
  }

  /** The disk has no room for the log, or has room again; reads go on in between. */
  logIsFull(full: boolean): void {
    this.#isLogFull = full;
    const what = full ? 'the disk is full: writes wait, new ones are refused' : 'the disk has room';
    this.#options.log.warn(what);
    if (full) this.#handOver();
  }

  /** The voters whose logs take nothing, where that leaves this leader no quorum; else none. */
  votersAreFull(names: readonly string[]): void {
    if (names.join(', ') === this.#fullVoters) return;
    this.#fullVoters = names.join(', ');
    this.#alarm();
  }

  /** Begins to look; what the first look saw is acted on at once. */
  start(): void {
    this.#act();
    void this.#options.quota.look();
    this.#timer = setInterval(() => this.look(), lookEveryMs);
  }

  /** Looks now. */
  look(): void {
    void this.#options.quota.look();
    if (this.#tried(() => this.#watch.look(), 'the room on the disk cannot be looked at'))
      this.#act();
    void this.#countReusable();
    const isCritical = this.#watch.state.level === 'critical';
    if (isCritical) this.#releaseWhenNothingIsLeft();
    this.#lookAtLog(isCritical);
    if (!isCritical && !this.holdsUp) return;
    this.#looksSinceHandOver += 1;
    if (this.#looksSinceHandOver * lookEveryMs >= handOverEveryMs) this.#handOver();
  }

  /** Looks no more. */
  stop(): void {
    clearInterval(this.#timer);
    clearImmediate(this.#filler);
    this.#filler = undefined;
    this.#reserve.close();
  }

  #act(): void {
    const { level, freeBytes, totalBytes } = this.#watch.state;
    const { log, raftLog } = this.#options;
    if (level === 'ample') {
      if (this.#timer !== undefined) log.warn({ freeBytes, totalBytes }, words.ample);
    } else log.error({ freeBytes, totalBytes, room: level }, words[level]);
    this.#alarm();
    raftLog.hold(level === 'critical');
    if (level === 'critical') this.#handOver();
    if (level === 'ample') this.#fill();
  }

  #alarm(): void {
    const { level } = this.#watch.state;
    const { alarms } = this.#options;
    if (level === 'ample' && this.#fullVoters === '') {
      alarms.clear('disk_full');
      return;
    }
    const what = level === 'ample' ? noQuorum(this.#fullVoters) : words[level];
    alarms.raise('disk_full', `${what}; see "A disk is full" in docs/DISASTERS.md`);
  }

  /**
   * A database that has filled its disk gives nothing back when its rows are deleted. Its free
   * pages are no room for the logs: at critical all nodes would stop together, for good.
   */
  #hasRoomWithin(): boolean {
    const { freeBytes, totalBytes } = this.#watch.state;
    const behindLogs = freeBytes - segmentsAhead * this.#options.segmentBytes;
    if (levelOf({ freeBytes: behindLogs, totalBytes }, 'critical') === 'critical') return false;
    return levelOf({ freeBytes: freeBytes + this.#reusableBytes, totalBytes }, 'low') === 'ample';
  }

  async #countReusable(): Promise<void> {
    if (this.#watch.state.level === 'ample') this.#reusableBytes = 0;
    else if (!this.#isCounting) {
      this.#isCounting = true;
      this.#reusableBytes = (await this.#options.reusableBytes()?.catch(() => 0)) ?? 0;
      this.#isCounting = false;
    }
  }

  #lookAtLog(held: boolean): void {
    const { alarms } = this.#options;
    const before = this.isStalled;
    this.#stall.look(held);
    this.#frozen.look(false);
    this.#probe();
    if (!this.isStalled) {
      alarms.clear('log_stalled');
      return;
    }
    alarms.raise('log_stalled', stalled + stalledBecause[this.#isLogFull ? 'full' : 'silent']);
    if (!before) this.#handOver();
  }

  #probe(): void {
    if (this.#isProbing) return;
    [this.#isProbing, this.#probes] = [true, this.#probes + 1];
    this.#options.whenWritable(() => {
      this.#isProbing = false;
    });
  }

  #handOver(): void {
    this.#looksSinceHandOver = 0;
    this.#options.giveUpLeadership();
  }

  #releaseWhenNothingIsLeft(): void {
    const { freeBytes } = this.#watch.state;
    if (freeBytes >= reserveBytesOf(this.#watch.state) || !this.#release()) return;
    this.#options.log.error(
      'the reserve on the disk was freed; it is made again when there is room',
    );
  }

  #release(): boolean {
    return this.#tried(() => this.#reserve.release(), 'the reserve on the disk cannot be freed');
  }

  /** A node does not end because its disk cannot be looked at; the log will say if it is broken. */
  #tried(step: () => boolean, otherwise: string): boolean {
    try {
      return step();
    } catch (error) {
      this.#options.log.warn({ err: error }, otherwise);
      return false;
    }
  }

  /** Makes the reserve, each chunk when the one before is on the disk. */
  #fill(): void {
    clearImmediate(this.#filler);
    const filler = setImmediate(() => {
      if (this.#watch.state.level !== 'ample') return;
      try {
        if (!this.#reserve.fillChunk(this.#watch.state)) return;
        void this.#reserve.written().then(() => {
          if (this.#filler === filler) this.#fill();
        });
      } catch (error) {
        this.#release();
        this.#options.log.warn({ err: error }, 'the reserve on the disk could not be made');
      }
    });
    this.#filler = filler;
  }
}

/** Before anything is opened: on a disk without any room the reserve is what a start lives on. */
export const freeReserveForStart = (files: FileSystem, directory: string): boolean => {
  const space = files.space(directory);
  if (space.freeBytes >= reserveBytesOf(space)) return false;
  return new ReserveFile(files, directory).release();
};

// An append to the Raft log that is not on the disk for seconds: the disk does not answer, or has
// no room for this user although it has some. Nothing fails then, and heartbeats need no disk: a
// leader would keep its leadership, and no write of the cluster would end.

/** Looks at the log of one node, whenever the disk is looked at. */
export class LogStall {
  readonly #waitsFor: () => number | undefined;
  #oldest: number | undefined;
  /** Looks in a row that found the same append: after a machine has stood still there was one. */
  #looks = 0;

  /** `waitsFor`: the number of the oldest append that is not durable, undefined when all are. */
  constructor(waitsFor: () => number | undefined) {
    this.#waitsFor = waitsFor;
  }

  /** Whether the last looks found an append that waits for too long. */
  get isStalled(): boolean {
    return this.#looks > stalledChecks;
  }

  /** Looks; what is held back on purpose (`held`) waits for nobody. */
  look(held: boolean): void {
    const oldest = held ? undefined : this.#waitsFor();
    this.#looks = oldest === undefined ? 0 : oldest === this.#oldest ? this.#looks + 1 : 1;
    this.#oldest = oldest;
  }
}

// What lies on the disk of a node, looked at when somebody asks.

/** Bytes of all files right in a directory; 0 for one that is gone meanwhile. */
const bytesIn = (directory: string, files: FileSystem): number =>
  files.list(directory).reduce((sum, name) => sum + fileBytes(join(directory, name), files), 0);

/** A directory that cannot be looked at (a snapshot takes the database's place) is left out. */
export const looked = (
  look: () => Readonly<Record<string, number>>,
): Readonly<Record<string, number>> => {
  try {
    return look();
  } catch {
    return {};
  }
};

/** @param dataDirectory the node's data directory */
export const diskSamples = (
  dataDirectory: string,
  { freeBytes, totalBytes }: FileSystemSpace,
  files: FileSystem,
): readonly Sample[] => {
  const numbers = {
    stockade_disk_free_bytes: freeBytes,
    stockade_disk_total_bytes: totalBytes,
    ...looked(() => ({ stockade_log_bytes: bytesIn(join(dataDirectory, 'raft'), files) })),
    ...looked(() => {
      const { databaseBytes, logBytes } = databaseSizes(dataDirectory, files);
      return { stockade_database_bytes: databaseBytes, stockade_wal_bytes: logBytes };
    }),
  };
  return Object.entries(numbers).map(([name, value]) => ({ name, labels: {}, value }));
};
