// Bounds the Raft log by discarding entries that are durable in the database. It retains a trailing
// window for nodes that were briefly away and, up to a larger limit, the entries that an active
// follower, a snapshot transfer or the archive needs.
import type { Settings } from '#config/settings.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import type { Raft } from '#raft/raft.ts';
import { type Entry, type LogIndex, logIndex } from '#raft/types.ts';
import type { DurableLog } from '#replication/raft-log/durable-log.ts';
import type { ApplyFeed } from './apply-feed.ts';
import type { ConfigurationStore } from './configuration-store.ts';
import type { RaftDriver } from './raft-driver.ts';

/** Approximate size of an entry's framing and padding on disk. */
const entryOverheadBytes = 64;

/**
 * Entries that are still needed are retained up to this multiple of `trailingBytes`. Without a
 * limit, a slow follower or a failing archive would fill the disk.
 */
const neededBytesFactor = 4;

/**
 * A small database gets a smaller window, or startup would verify more log than data. Beyond this
 * share, a snapshot is as fast as replaying the log.
 */
const databaseShare = 1 / 4;

/** The smallest window, in segments. By default that is a few hundred thousand small writes. */
const segmentsMin = 4;

/** Byte offsets sampled per `trailingBytes`. Bounds memory to a few hundred samples. */
const samplesPerWindow = 64;

/** Minimum entries between compactions, each of which costs a database sync. */
const stepEntriesMin = 1000;

export interface LogCompactorOptions {
  readonly raft: Pick<Raft, 'applied' | 'compacted' | 'followers' | 'softState'>;
  readonly log: Pick<DurableLog, 'compact'>;
  readonly driver: Pick<RaftDriver, 'on'>;
  readonly feed: Pick<ApplyFeed, 'on' | 'settledIndex'>;
  readonly configurations: Pick<ConfigurationStore, 'flush'>;
  readonly supervisor: Pick<WriterSupervisor, 'durableIndex'>;
  readonly settings: Pick<Settings['raft'], 'trailingEntries' | 'trailingBytes' | 'segmentBytes'>;
  /** The size of a snapshot. If it throws, the size is ignored this time. */
  readonly databaseBytes: () => number;
  /** Each needs the entries after its `heldIndex`, for a snapshot or the archive. */
  readonly holders: readonly { readonly heldIndex: number | undefined }[];
  /** Entries up to `suspectIndex` may differ from the cluster's. It is 0 if none do. */
  readonly quarantine: { readonly suspectIndex: number };
}

/** Converts limits in bytes to indexes, without a record of every entry's size. */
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
  #isSyncingDatabase = false;
  /** Commands applied since startup or the last requested snapshot. */
  #commands = 0;

  /**
   * @param compactedIndex the last entry that the log has discarded
   * @param appliedIndex the last entry in the database. The sizes of the entries up to it are not
   *   known, so they do not count against the limits in bytes.
   */
  constructor(options: LogCompactorOptions, compactedIndex: LogIndex, appliedIndex: LogIndex) {
    this.#options = options;
    this.#compactedIndex = compactedIndex;
    this.#appliedIndex = appliedIndex;
    this.#samples = [{ index: appliedIndex, bytes: 0 }];
    const { driver, feed } = options;
    feed.on('applied', (_batch, entries) => this.#applied(entries));
    feed.on('opened', () => this.#compactSuspectEntries(feed.settledIndex));
    driver.on('snapshot', (index) => {
      this.#compactedIndex = index;
      this.#appliedIndex = index;
      this.#samples = [{ index, bytes: this.#appliedBytes }];
    });
  }

  /** The last discarded entry. */
  get compactedIndex(): number {
    return this.#compactedIndex;
  }

  #applied(entries: readonly Entry[]): void {
    const { trailingEntries, trailingBytes, segmentBytes } = this.#options.settings;
    for (const { index, data, kind } of entries) {
      // A restarted writer reports some entries again.
      if (index <= this.#appliedIndex) continue;
      this.#appliedIndex = index;
      const bytes = data.length + entryOverheadBytes;
      this.#appliedBytes += bytes;
      this.#bytesSinceCompaction += bytes;
      this.#entriesSinceCompaction += 1;
      if (kind === 'command') this.#commands += 1;
    }
    this.#compactSuspectEntries(this.#appliedIndex);
    const last = this.#samples.at(-1);
    if (last === undefined || this.#appliedBytes - last.bytes >= trailingBytes / samplesPerWindow) {
      this.#samples.push({ index: this.#appliedIndex, bytes: this.#appliedBytes });
    }
    const stepEntries = Math.max(stepEntriesMin, Math.floor(trailingEntries / 8));
    const isDue =
      this.#entriesSinceCompaction >= stepEntries || this.#bytesSinceCompaction >= segmentBytes;
    if (isDue) void this.#compact();
  }

  /**
   * Stops the core from replicating suspect entries, which could spread this node's divergence. A
   * follower that lacks them gets a snapshot. They stay on disk until the next compaction.
   *
   * @param appliedIndex the entries up to it must be applied, and durable in the log
   */
  #compactSuspectEntries(appliedIndex: number): void {
    const index = logIndex(this.#options.quarantine.suspectIndex);
    if (index <= this.#compactedIndex || index > appliedIndex) return;
    this.#compactedIndex = index;
    this.#options.raft.applied(index);
    this.#options.raft.compacted(index);
  }

  /**
   * Syncs the database and compacts the log now, retaining `trailing` entries (0: the configured
   * number). Returns whether any command was applied since the last call. Rejects without a writer.
   */
  async snapshot(trailing: number): Promise<boolean> {
    const { settings, supervisor } = this.#options;
    const commands = this.#commands;
    this.#compactTo(await supervisor.durableIndex(), trailing || settings.trailingEntries);
    this.#commands = Math.max(0, this.#commands - commands);
    return commands > 0;
  }

  /**
   * Discards the entries up to `index`, without regard to the trailing window. Returns false, and
   * discards nothing, while any of them is needed. Rejects without a writer.
   */
  async discardThrough(index: LogIndex): Promise<boolean> {
    const durable = await this.#options.supervisor.durableIndex();
    if (index > Math.min(durable, this.#appliedIndex, this.#neededIndex())) return false;
    return this.#discard(index);
  }

  async #compact(): Promise<void> {
    if (this.#isSyncingDatabase) return;
    this.#isSyncingDatabase = true;
    this.#entriesSinceCompaction = 0;
    this.#bytesSinceCompaction = 0;
    // Without a writer nothing is known to be durable, so nothing is discarded this time.
    const durable = await this.#options.supervisor.durableIndex().catch(() => 0);
    this.#isSyncingDatabase = false;
    this.#compactTo(durable, this.#options.settings.trailingEntries);
  }

  #compactTo(durable: number, trailingEntries: number): void {
    const index = Math.min(durable, this.#discardableIndex(trailingEntries));
    if (index > this.#compactedIndex) this.#discard(logIndex(index));
  }

  #discard(index: LogIndex): boolean {
    // Until the configuration is in its file, the log has the only copy of the members and users.
    if (!this.#options.configurations.flush()) return false;
    if (index > this.#compactedIndex) {
      this.#compactedIndex = index;
      this.#samples = this.#samples.filter((sample) => sample.index >= index);
      // Tell the core first, so that it does not request entries that are being deleted.
      this.#options.raft.compacted(index);
    }
    this.#options.log.compact(index);
    return true;
  }

  /** A holder or an active follower needs the entries after this one. Infinity if none does. */
  #neededIndex(): number {
    const { raft, holders } = this.#options;
    let index = Math.min(...holders.flatMap(({ heldIndex }) => heldIndex ?? []));
    for (const { match, isActive, needsSnapshot } of raft.followers) {
      if (isActive && !needsSnapshot && match < index) index = match;
    }
    return index;
  }

  /** The highest index that is no longer needed, or exceeds the hard limit. */
  #discardableIndex(trailingEntries: number): number {
    const { settings } = this.#options;
    const windowStartIndex = Math.max(
      this.#appliedIndex - trailingEntries,
      this.#indexBeforeLastBytes(this.#windowBytes()),
    );
    const unneededIndex = Math.min(windowStartIndex, this.#neededIndex());
    const overLimitIndex = this.#indexBeforeLastBytes(neededBytesFactor * settings.trailingBytes);
    return Math.max(unneededIndex, overLimitIndex);
  }

  /** The size limit of the trailing window. */
  #windowBytes(): number {
    const { raft, settings, databaseBytes } = this.#options;
    const { trailingBytes, segmentBytes } = settings;
    const isAlone = raft.softState.role === 'leader' && raft.followers.length === 0;
    // A single node has no follower that could use the window. It verifies its whole log at
    // startup, so a longer one would only prolong the outage of each restart.
    if (isAlone) return Math.min(trailingBytes, segmentBytes);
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
