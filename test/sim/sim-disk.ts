// A simulated node's disk: the real log on a simulated file system. Every recovery is compared byte
// for byte with an in-memory model.
import { InvariantError } from '#base/invariant.ts';
import type { Random as Bytes } from '#base/io/random.ts';
import { type Entry, indexAfter, type LogIndex } from '#raft/types.ts';
import type { RecoveredLog } from '#replication/raft-log/durable-log.ts';
import { appendRecords, findPendingEntries } from '#replication/raft-log/log-client.ts';
import { encodeBatch, type LogRecord } from '#replication/raft-log/log-record.ts';
import { LogState } from '#replication/raft-log/log-state.ts';
import { SegmentedLog } from '#replication/raft-log/segmented-log.ts';
import { PowerCut, type SimulatedDisk } from '#test/replication/raft-log/simulated-disk.ts';
import {
  copyOf,
  createMemoryDisk,
  type DiskBatch,
  type DiskContents,
  lastIndexOf,
  type MemoryDisk,
  type NodeDisk,
  termOn,
} from '../raft/memory-disk.ts';
import type { Random } from '../raft/random.ts';
import { SimulationFailure } from './checks.ts';
import type { EntryRegistry } from './entry-registry.ts';

/** Options shared by all disks of a run. */
export interface DiskOptions {
  readonly segmentBytes: number;
  readonly recentBytesMax: number;
  readonly random: Random;
  readonly registry: EntryRegistry;
  readonly now: () => number;
}

interface PendingBatch {
  readonly batch: DiskBatch;
  readonly records: readonly LogRecord[];
}

/** Describes a crash. */
export interface DiskCrash {
  /** Writes that become durable without being acknowledged. */
  readonly survivingBatches: number;
  /** The power failed too, so any unsynced data may be lost. */
  readonly isPowerCut: boolean;
}

/** The result of a crash. */
export interface CrashedDisk {
  readonly next: SimDisk;
  /** The power or the disk failed during a write. */
  readonly isTorn: boolean;
  /** Some written data was lost. */
  readonly lostWrites: boolean;
}

const directory = '/raft';

/** Upper bound on disk operations before a power failure during a write or recovery. */
const operationsMax = 8;

const toByteSource = ({ below }: Random): Bytes => ({
  below,
  bytes: (length) => Uint8Array.from({ length }, () => below(256)),
});

/** An open log and its model, for one incarnation of a node. */
export class SimDisk implements NodeDisk {
  readonly files: SimulatedDisk;
  readonly recovered: RecoveredLog;
  readonly #options: DiskOptions;
  readonly #log: SegmentedLog;
  readonly #state: LogState;
  readonly #model: MemoryDisk;
  #pending: PendingBatch[] = [];
  /** Batches whose sync failed. They may or may not be durable. */
  #inDoubtCount = 0;

  /** Opens the log of a disk. */
  constructor(files: SimulatedDisk, options: DiskOptions) {
    this.files = files;
    this.#options = options;
    const { segmentBytes, recentBytesMax, random, registry, now } = options;
    this.#log = new SegmentedLog(
      { directory, segmentBytes, recentBytesMax },
      {
        files,
        random: toByteSource(random),
        clock: { monotonicMs: now, wallMs: now, cpuMs: now },
      },
    );
    const { recovered } = this.#log;
    const canonical = (entries: readonly Entry[]): readonly Entry[] =>
      entries.map((entry) => registry.canonical(entry));
    this.recovered = {
      ...recovered,
      recentEntries: canonical(recovered.recentEntries),
      configurationEntries: canonical(recovered.configurationEntries),
    };
    this.#state = LogState.of(recovered);
    this.#model = createMemoryDisk(this.#contents());
  }

  get durable(): DiskContents {
    return this.#model.durable;
  }

  get written(): DiskContents {
    return this.#model.written;
  }

  get unsynced(): readonly DiskBatch[] {
    return this.#model.unsynced;
  }

  write(batch: DiskBatch): void {
    const entries = batch.entries.map((entry) => this.#options.registry.canonical(entry));
    const canonicalBatch = { ...batch, entries };
    this.#pending.push({
      batch: canonicalBatch,
      records: appendRecords(canonicalBatch, this.#state),
    });
    this.#model.write(canonicalBatch);
  }

  /** Writes the oldest batches with one sync. Throws disk errors. */
  syncNext(count = 1): number | undefined {
    const batches = this.#pending.slice(0, count);
    if (batches.length === 0) return undefined;
    this.#inDoubtCount = batches.length;
    this.#log.append(encodeBatch(batches.flatMap(({ records }) => records)));
    return this.#markSynced(batches.length);
  }

  /** Records that a write was refused by a full disk and stored nothing. */
  onDiskFull(): void {
    this.#inDoubtCount = 0;
  }

  compact(index: LogIndex): void {
    this.#log.compact(index);
    this.#model.compact(index);
  }

  /** Runs the log's idle work. */
  idle(): void {
    this.#log.prepare();
  }

  read(from: LogIndex, bytesMax: number): readonly Entry[] {
    const appends = this.#pending.map(({ batch }) => batch);
    const found = findPendingEntries(appends, from, bytesMax);
    const entries =
      found.kind === 'entries'
        ? found.entries
        : this.#log.read(from, bytesMax).filter(({ index }) => index < found.below);
    return entries.map((entry) => this.#verifyEntry(entry));
  }

  /** Crashes and returns the disk with its log recovered. */
  afterCrash({ survivingBatches, isPowerCut }: DiskCrash): CrashedDisk {
    const written = copyOf(this.written);
    const possible = this.#performLastWrites(survivingBatches);
    const random = toByteSource(this.#options.random);
    let files = isPowerCut ? this.files.cutPower(random) : this.files.crash();
    files.availableBytes = Number.POSITIVE_INFINITY;
    for (;;) {
      // The power may also fail during recovery, a limited number of times.
      const { chance, below } = this.#options.random;
      files.operationsLeft = isPowerCut && chance(0.2) ? below(operationsMax) : undefined;
      try {
        const next = new SimDisk(files, this.#options);
        files.operationsLeft = undefined;
        next.#assertOneOf(possible);
        const isTorn = possible.length > 1;
        return { next, isTorn, lostWrites: !contentsMatch(next.durable, written) };
      } catch (error) {
        if (!(error instanceof PowerCut)) throw failureOf(error);
        files = files.cutPower(random);
      }
    }
  }

  /** Performs the last writes, possibly tearing one, and returns the permitted log contents. */
  #performLastWrites(survivingBatches: number): readonly DiskContents[] {
    if (this.#inDoubtCount > 0) return this.#possibleOutcomes(this.#inDoubtCount);
    this.syncNext(survivingBatches);
    const { chance, below } = this.#options.random;
    if (this.#pending.length === 0 || chance(0.3)) return [this.durable];
    const count = 1 + below(Math.min(3, this.#pending.length));
    this.files.operationsLeft = below(operationsMax);
    try {
      this.syncNext(count);
      return [this.durable];
    } catch (error) {
      if (!(error instanceof PowerCut)) throw error;
      return this.#possibleOutcomes(count);
    } finally {
      this.files.operationsLeft = undefined;
    }
  }

  /** A batch is durable as a whole or not at all. */
  #possibleOutcomes(count: number): readonly DiskContents[] {
    const without = copyOf(this.durable);
    this.#model.syncNext(count);
    return [without, this.durable];
  }

  #markSynced(count: number): number | undefined {
    this.#inDoubtCount = 0;
    this.#pending = this.#pending.slice(count);
    return this.#model.syncNext(count);
  }

  #assertOneOf(possible: readonly DiskContents[]): void {
    if (possible.some((contents) => contentsMatch(this.durable, contents))) return;
    throw new SimulationFailure(
      `the log was recovered as ${describe(this.durable)}, and not as ${possible.map(describe).join(' or ')}`,
    );
  }

  /** An entry that was read must be the one that was written. */
  #verifyEntry(entry: Entry): Entry {
    const canonical = this.#options.registry.canonical(entry);
    if (termOn(this.written, entry.index) === canonical.term) return canonical;
    throw new SimulationFailure(
      `the log reads ${entry.index}/${entry.term}, which it must not hold`,
    );
  }

  #contents(): DiskContents {
    const { hardState, compactedIndex, compactedTerm, lastIndex } = this.recovered;
    const first = indexAfter(compactedIndex);
    const entries =
      lastIndex === compactedIndex ? [] : this.#log.read(first, Number.POSITIVE_INFINITY);
    const canonical = entries.map((entry) => this.#options.registry.canonical(entry));
    return { hardState, compactedIndex, compactedTerm, entries: canonical };
  }
}

/** No simulated fault may damage the log, so recovery must succeed. */
const failureOf = (error: unknown): unknown =>
  error instanceof SimulationFailure || error instanceof InvariantError
    ? error
    : new SimulationFailure(`the log does not open: ${String(error)}`);

/** Compaction removes only whole segments, so earlier entries may remain. */
const contentsMatch = (found: DiskContents, expected: DiskContents): boolean => {
  const { hardState } = found;
  return (
    hardState.term === expected.hardState.term &&
    hardState.votedFor === expected.hardState.votedFor &&
    hardState.commitIndex === expected.hardState.commitIndex &&
    found.compactedIndex <= expected.compactedIndex &&
    lastIndexOf(found) === lastIndexOf(expected) &&
    termOn(found, expected.compactedIndex) === expected.compactedTerm &&
    found.entries
      .slice(expected.compactedIndex - found.compactedIndex)
      .every((entry, position) => entry === expected.entries[position])
  );
};

const describe = (contents: DiskContents): string => {
  const { term, votedFor, commitIndex } = contents.hardState;
  const terms = contents.entries.map((entry) => entry.term).join(' ');
  return `(${term}/${votedFor}/${commitIndex}, after ${contents.compactedIndex}: ${terms})`;
};
