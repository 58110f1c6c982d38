// Bounds the Raft log by discarding entries that are durable in the database. It retains a trailing
// window for nodes that were briefly away and, up to a larger limit, the entries that an active
// follower or a snapshot transfer needs.
import type { DurableLog } from '#log/durable-log.ts';
import type { Raft } from '#raft/raft.ts';
import { type Entry, type LogIndex, logIndex } from '#raft/types.ts';

/** Approximate size of an entry's framing and padding on disk. */
const entryOverheadBytes = 64;

/** Entries that are still needed are retained up to this multiple of `trailingBytes`. */
const neededBytesFactor = 4;

/**
 * A small database gets a smaller window, or startup would verify more log than data. Beyond this
 * share, a snapshot is as fast as replaying the log.
 */
const databaseShare = 1 / 4;

/** The minimum window: a few hundred thousand small writes. */
const segmentsMin = 4;

/** Byte offsets sampled per `trailingBytes`. Bounds memory to a few hundred samples. */
const samplesPerWindow = 64;

/** Minimum entries between compactions, each of which costs a database sync. */
const stepEntriesMin = 1000;

export interface LogCompactorOptions {
  readonly raft: Pick<Raft, 'applied' | 'compacted' | 'followers'>;
  readonly log: Pick<DurableLog, 'compact'>;
  /** Applied, durable entries to retain. */
  readonly trailingEntries: number;
  /** Maximum size of those entries. */
  readonly trailingBytes: number;
  /** The log deletes only whole segments. */
  readonly segmentBytes: number;
  /** The size of a snapshot. If it throws, the size is ignored this time. */
  readonly databaseBytes: () => number;
  /** The cluster has no other member. */
  readonly isAlone: () => boolean;
  /** The highest durable applied index. Rejects if no writer is running. */
  readonly durableIndex: () => Promise<number>;
  /** A snapshot in progress needs the entries after this index. Undefined if there is none. */
  readonly heldIndex: () => number | undefined;
  /** Entries up to this index may differ from the cluster's. 0 if none do. */
  readonly suspectIndex: () => number;
}

interface OffsetSample {
  readonly index: number;
  /** The total size of the entries applied since startup, up to and including this one. */
  readonly bytes: number;
}

export class LogCompactor {
  readonly #options: LogCompactorOptions;
  /** In ascending order, from startup or the last compaction. */
  #samples: OffsetSample[];
  #appliedIndex: number;
  #appliedBytes = 0;
  #compactedIndex: number;
  #entriesSinceCompaction = 0;
  #bytesSinceCompaction = 0;
  #isQuerying = false;
  /** Commands applied since startup or the last requested snapshot. */
  #commands = 0;

  /** Entries up to `appliedIndex` are applied; those before the start are not counted in bytes. */
  constructor(options: LogCompactorOptions, compactedIndex: LogIndex, appliedIndex: LogIndex) {
    this.#options = options;
    this.#compactedIndex = compactedIndex;
    this.#appliedIndex = appliedIndex;
    this.#samples = [{ index: appliedIndex, bytes: 0 }];
  }

  /** The last discarded entry. */
  get compactedIndex(): number {
    return this.#compactedIndex;
  }

  applied(entries: readonly Entry[]): void {
    const { trailingEntries, trailingBytes, segmentBytes } = this.#options;
    for (const { index, data, kind } of entries) {
      // A restarted writer reports some entries again.
      if (index <= this.#appliedIndex) continue;
      this.#appliedIndex = index;
      this.#appliedBytes += data.length + entryOverheadBytes;
      this.#entriesSinceCompaction += 1;
      if (kind === 'command') this.#commands += 1;
      this.#bytesSinceCompaction += data.length + entryOverheadBytes;
    }
    this.compactSuspectEntries(this.#appliedIndex);
    const last = this.#samples.at(-1);
    if (last === undefined || this.#appliedBytes - last.bytes >= trailingBytes / samplesPerWindow) {
      this.#samples.push({ index: this.#appliedIndex, bytes: this.#appliedBytes });
    }
    const stepEntries = Math.max(stepEntriesMin, Math.floor(trailingEntries / 8));
    if (this.#entriesSinceCompaction >= stepEntries || this.#bytesSinceCompaction >= segmentBytes)
      void this.#compact();
  }

  /**
   * Stops the core from replicating suspect entries; a follower that lacks them gets a snapshot.
   * They stay on disk until the next compaction. Entries up to `appliedIndex` must be applied, and
   * durable in the log.
   */
  compactSuspectEntries(appliedIndex: number): void {
    const index = logIndex(this.#options.suspectIndex());
    if (index <= this.#compactedIndex || index > appliedIndex) return;
    this.#compactedIndex = index;
    this.#options.raft.applied(index);
    this.#options.raft.compacted(index);
  }

  /** A snapshot was installed: the log restarts after `index`. */
  snapshotInstalled(index: LogIndex): void {
    this.#compactedIndex = index;
    this.#appliedIndex = index;
    this.#samples = [{ index, bytes: this.#appliedBytes }];
  }

  /**
   * Syncs the database and compacts the log now, retaining `trailing` entries (0: the configured
   * number). Returns whether any command was applied since the last call. Rejects without a writer.
   */
  async snapshot(trailing: number): Promise<boolean> {
    const { trailingEntries, durableIndex } = this.#options;
    const commands = this.#commands;
    this.#compactTo(await durableIndex(), trailing === 0 ? trailingEntries : trailing);
    this.#commands = Math.max(0, this.#commands - commands);
    return commands > 0;
  }

  async #compact(): Promise<void> {
    if (this.#isQuerying) return;
    this.#isQuerying = true;
    this.#entriesSinceCompaction = 0;
    this.#bytesSinceCompaction = 0;
    const durable = await this.#options.durableIndex().catch(() => 0);
    this.#isQuerying = false;
    this.#compactTo(durable, this.#options.trailingEntries);
  }

  #compactTo(durable: number, trailingEntries: number): void {
    const index = Math.min(durable, this.#discardableIndex(trailingEntries));
    if (index <= this.#compactedIndex) return;
    this.#compactedIndex = index;
    this.#samples = this.#samples.filter((sample) => sample.index >= index);
    // Tell the core first, so that it does not request entries that are being deleted.
    this.#options.raft.compacted(logIndex(index));
    this.#options.log.compact(logIndex(index));
  }

  /** The highest index that is no longer needed, or exceeds the hard limit. */
  #discardableIndex(trailingEntries: number): number {
    const { raft, trailingBytes, heldIndex } = this.#options;
    const windowStartIndex = Math.max(
      this.#appliedIndex - trailingEntries,
      this.#indexBeforeLastBytes(this.#windowBytes()),
    );
    let neededIndex = heldIndex() ?? Number.POSITIVE_INFINITY;
    for (const { match, isActive, needsSnapshot } of raft.followers) {
      if (isActive && !needsSnapshot && match < neededIndex) neededIndex = match;
    }
    return Math.max(
      Math.min(windowStartIndex, neededIndex),
      this.#indexBeforeLastBytes(neededBytesFactor * trailingBytes),
    );
  }

  /** The size limit of the trailing window. */
  #windowBytes(): number {
    const { trailingBytes, segmentBytes, databaseBytes, isAlone } = this.#options;
    // A single node has no followers, and is unavailable while it verifies its log at startup.
    if (isAlone()) return Math.min(trailingBytes, segmentBytes);
    try {
      const share = Math.max(databaseShare * databaseBytes(), segmentsMin * segmentBytes);
      return Math.min(trailingBytes, share);
    } catch {
      return trailingBytes;
    }
  }

  /** The last sampled index that is followed by at least `bytes`, or 0. */
  #indexBeforeLastBytes(bytes: number): number {
    return (
      this.#samples.findLast((sample) => this.#appliedBytes - sample.bytes >= bytes)?.index ?? 0
    );
  }
}
