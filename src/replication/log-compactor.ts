// Bounds the Raft log by discarding entries that are durable in the database. It retains a trailing
// window for nodes that were briefly away and, up to a larger limit, the entries that an active
// follower, a snapshot transfer or the archive needs.
import type { Settings } from '#config/settings.ts';
import type { DurableLog } from '#log/durable-log.ts';
import type { Raft } from '#raft/raft.ts';
import { type Entry, type LogIndex, logIndex } from '#raft/types.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';
import type { ApplyFeed } from './apply-feed.ts';
import type { ConfigurationStore } from './configuration-store.ts';
import type { RaftDriver } from './raft-driver.ts';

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
      this.#appliedBytes += data.length + entryOverheadBytes;
      this.#entriesSinceCompaction += 1;
      if (kind === 'command') this.#commands += 1;
      this.#bytesSinceCompaction += data.length + entryOverheadBytes;
    }
    this.#compactSuspectEntries(this.#appliedIndex);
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

  async #compact(): Promise<void> {
    if (this.#isQuerying) return;
    this.#isQuerying = true;
    this.#entriesSinceCompaction = 0;
    this.#bytesSinceCompaction = 0;
    const durable = await this.#options.supervisor.durableIndex().catch(() => 0);
    this.#isQuerying = false;
    this.#compactTo(durable, this.#options.settings.trailingEntries);
  }

  #compactTo(durable: number, trailingEntries: number): void {
    const index = Math.min(durable, this.#discardableIndex(trailingEntries));
    if (index <= this.#compactedIndex || !this.#options.configurations.flush()) return;
    this.#compactedIndex = index;
    this.#samples = this.#samples.filter((sample) => sample.index >= index);
    // Tell the core first, so that it does not request entries that are being deleted.
    this.#options.raft.compacted(logIndex(index));
    this.#options.log.compact(logIndex(index));
  }

  /** The highest index that is no longer needed, or exceeds the hard limit. */
  #discardableIndex(trailingEntries: number): number {
    const { raft, settings, holders } = this.#options;
    const windowStartIndex = Math.max(
      this.#appliedIndex - trailingEntries,
      this.#indexBeforeLastBytes(this.#windowBytes()),
    );
    let neededIndex = Math.min(...holders.flatMap(({ heldIndex }) => heldIndex ?? []));
    for (const { match, isActive, needsSnapshot } of raft.followers) {
      if (isActive && !needsSnapshot && match < neededIndex) neededIndex = match;
    }
    return Math.max(
      Math.min(windowStartIndex, neededIndex),
      this.#indexBeforeLastBytes(neededBytesFactor * settings.trailingBytes),
    );
  }

  /** The size limit of the trailing window. */
  #windowBytes(): number {
    const { raft, settings, databaseBytes } = this.#options;
    const { trailingBytes, segmentBytes } = settings;
    const isAlone = raft.softState.role === 'leader' && raft.followers.length === 0;
    // A single node has no followers, and is unavailable while it verifies its log at startup.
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
