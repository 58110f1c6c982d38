// A machine's disk: the node's small files, its log and database, and the space that they leave.
// The log is a model here. The other modes of the simulator run the real one.
import type { EventEmitter } from 'node:events';
import type { FileSystemSpace } from '#base/io/file-system.ts';
import type { Entry, LogIndex } from '#raft/types.ts';
import type { LogEvents } from '#replication/consensus.ts';
import type { DurableLog, LogAppend, RecoveredLog } from '#replication/raft-log/durable-log.ts';
import { createMemoryDisk, emptyContents, lastIndexOf, termsOf } from '#test/raft/memory-disk.ts';
import { SimulatedDisk } from '#test/replication/raft-log/simulated-disk.ts';
import type { Machine } from './machine.ts';
import type { World } from './world.ts';

/** The levels are shares of the disk, so a small one serves as well. */
export const diskBytes = 100_000;
/** The levels that docs/guides/recovery.md states. A node leaves each 5% above it. */
export const [lowBytes, criticalBytes] = [diskBytes / 10, diskBytes / 40];

/** What an INSERT adds, and a DELETE frees. It takes some 40 to get from low to critical. */
const rowBytes = 200;

export const commands = { insert: Buffer.from('INSERT'), delete: Buffer.from('DELETE') };

export interface Database {
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly usedBytes: number;
  /** As in SQLite, a DELETE does not shrink the file. */
  readonly fileBytes: number;
}

export const applyEntry = (database: Database, { index, term, data }: Entry): Database => {
  const rows = Number(data === commands.insert) - Number(data === commands.delete);
  const usedBytes = Math.max(0, database.usedBytes + rows * rowBytes);
  const fileBytes = Math.max(database.fileBytes, usedBytes);
  return { appliedIndex: index, appliedTerm: term, usedBytes, fileBytes };
};

export class Volume extends SimulatedDisk {
  readonly log = createMemoryDisk(emptyContents());
  database: Database = { appliedIndex: 0, appliedTerm: 0, usedBytes: 0, fileBytes: 0 };
  /** The database as a power failure leaves it. */
  checkpoint = this.database;
  /** Received snapshots, by index. */
  readonly snapshots = new Map<number, Database>();
  /** The files of other programs. */
  otherBytes = Number.NEGATIVE_INFINITY;
  isHung = false;

  get freeBytes(): number {
    return Math.min(diskBytes, Math.max(0, diskBytes - this.otherBytes - this.database.fileBytes));
  }

  get reusableBytes(): number {
    return this.database.fileBytes - this.database.usedBytes;
  }

  /** Lets other programs take all but `freeBytes`. */
  leave(freeBytes: number): void {
    this.otherBytes = diskBytes - this.database.fileBytes - freeBytes;
  }

  override space(): FileSystemSpace {
    return { freeBytes: this.freeBytes, totalBytes: diskBytes };
  }
}

/** Writes in batches, and waits while the disk hangs or is full, as the real log does. */
export class ModelLog implements DurableLog {
  readonly recovered: RecoveredLog;
  readonly #world: World;
  readonly #machine: Machine;
  readonly #events: EventEmitter<LogEvents>;
  #state: 'idle' | 'syncing' | 'full' = 'idle';
  #isHeld = false;

  constructor(world: World, machine: Machine, events: EventEmitter<LogEvents>) {
    this.#world = world;
    this.#machine = machine;
    this.#events = events;
    const { durable } = machine.volume.log;
    this.recovered = {
      ...durable,
      terms: termsOf(durable),
      lastIndex: lastIndexOf(durable),
      recentEntries: durable.entries.slice(-10),
      configurationEntries: durable.entries.filter(({ kind }) => kind === 'configuration'),
    };
  }

  append(sequence: number, append: LogAppend): void {
    this.#machine.volume.log.write({ sequence, ...append });
    this.#submit();
  }

  async read(from: LogIndex, bytesMax: number): Promise<readonly Entry[]> {
    const { log } = this.#machine.volume;
    return from > log.written.compactedIndex ? log.read(from, bytesMax) : [];
  }

  compact(index: LogIndex): void {
    this.#machine.volume.log.compact(index);
  }

  hold(isHeld: boolean): void {
    this.#isHeld = isHeld;
    this.#submit();
  }

  seal(): Promise<LogIndex> {
    return Promise.reject(new Error('a purge is not simulated'));
  }

  findMissingFile(): undefined {}

  close(): Promise<void> {
    return Promise.resolve();
  }

  #submit(): void {
    const count = this.#machine.volume.log.unsynced.length;
    if (this.#isHeld || this.#state !== 'idle' || count === 0) return;
    this.#state = 'syncing';
    const { random, scheduler } = this.#world;
    const startMs = scheduler.nowMs;
    setTimeout(() => this.#sync(count, startMs), random.below(random.chance(0.02) ? 100 : 5));
  }

  #sync(count: number, startMs: number): void {
    const { scheduler, checks } = this.#world;
    const { id, volume } = this.#machine;
    if (volume.isHung) {
      setTimeout(() => this.#sync(count, startMs), 250);
      return;
    }
    const isFull = volume.freeBytes === 0;
    if (isFull !== (this.#state === 'full')) this.#events.emit('diskFull', isFull);
    if (isFull) {
      this.#state = 'full';
      setTimeout(() => this.#sync(count, scheduler.nowMs), 1000);
      return;
    }
    const { durable, unsynced } = volume.log;
    const [before, batches] = [durable.hardState, unsynced.slice(0, count)];
    volume.log.syncNext(count);
    checks.onSynced(id, before, durable);
    this.#state = 'idle';
    this.#submit();
    this.#events.emit('synced', 1000 * (scheduler.nowMs - startMs));
    for (const { sequence } of batches) this.#events.emit('durable', sequence);
  }
}
