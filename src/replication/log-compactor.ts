// Keeps the Raft log bounded: forgets entries that the database holds durably, less a trailing
// window for nodes that were away for a short time. It never trims beyond what would survive a
// power cut, and what a live follower or a running snapshot still needs stays, within a bound of
// its own.
import type { DurableLog } from '#log/durable-log.ts';
import type { Raft } from '#raft/raft.ts';
import { type Entry, type LogIndex, logIndex } from '#raft/types.ts';

/** What an entry takes on disk besides its data, about: the frame, the record, the padding. */
const entryOverheadBytes = 64;

/** While somebody needs them this many times `trailingBytes` stay: then the disk counts more. */
const neededBytesFactor = 4;

/**
 * Of a small database less stays, or a start would check more log than there is data. Whoever has
 * missed a quarter as many bytes as a snapshot has is served by that as soon.
 */
const databaseShare = 1 / 4;

/** However small the database is, so many segments stay: a few hundred thousand small writes. */
const segmentsMin = 4;

/**
 * A byte count is noted this often per `trailingBytes`: a few hundred numbers, whatever the log.
 */
const notesPerWindow = 64;

/** The database is asked for its durable index at least this rarely: each time costs a sync. */
const stepEntriesMin = 1000;

/** What the compactor works with. */
export interface LogCompactorOptions {
  readonly raft: Pick<Raft, 'applied' | 'compacted' | 'followers'>;
  readonly log: Pick<DurableLog, 'compact'>;
  /** Entries that stay although they are applied and durable. */
  readonly trailingEntries: number;
  /** Most bytes of them. */
  readonly trailingBytes: number;
  /** The log lets go of whole segments only. */
  readonly segmentBytes: number;
  /** What a snapshot would have to carry. When it throws, the size does not count this time. */
  readonly databaseBytes: () => number;
  /** The cluster has no other member. */
  readonly isAlone: () => boolean;
  /** The highest applied index that survives a power cut; rejects when there is no writer now. */
  readonly durableIndex: () => Promise<number>;
  /** Entries behind this one are needed by a snapshot under way; undefined when there is none. */
  readonly heldIndex: () => number | undefined;
  /** Entries up to this one may not be the cluster's; 0: all are. */
  readonly doubtedIndex: () => number;
}

interface Note {
  readonly index: number;
  /** Bytes of all entries up to and including it that were applied since the start. */
  readonly bytes: number;
}

/** Trims the log of one node; told of every applied batch. */
export class LogCompactor {
  readonly #options: LogCompactorOptions;
  /** Ascending; the first one is where counting began or the log was trimmed. */
  #notes: Note[];
  #appliedIndex: number;
  #appliedBytes = 0;
  #compactedIndex: number;
  #sinceEntries = 0;
  #sinceBytes = 0;
  #asking = false;
  /** Commands applied since the last snapshot that somebody asked for, or the start. */
  #commands = 0;

  /** Entries up to `appliedIndex` are applied; those before the start are not counted in bytes. */
  constructor(options: LogCompactorOptions, compactedIndex: LogIndex, appliedIndex: LogIndex) {
    this.#options = options;
    this.#compactedIndex = compactedIndex;
    this.#appliedIndex = appliedIndex;
    this.#notes = [{ index: appliedIndex, bytes: 0 }];
  }

  /** Up to here entries are forgotten, as far as this start knows. */
  get compactedIndex(): number {
    return this.#compactedIndex;
  }

  /** These entries were applied. */
  applied(entries: readonly Entry[]): void {
    const { trailingEntries, trailingBytes, segmentBytes } = this.#options;
    for (const { index, data, kind } of entries) {
      // After a restart of the writer some come a second time.
      if (index <= this.#appliedIndex) continue;
      this.#appliedIndex = index;
      this.#appliedBytes += data.length + entryOverheadBytes;
      this.#sinceEntries += 1;
      if (kind === 'command') this.#commands += 1;
      this.#sinceBytes += data.length + entryOverheadBytes;
    }
    this.forgetDoubted(this.#appliedIndex);
    const last = this.#notes.at(-1);
    if (last === undefined || this.#appliedBytes - last.bytes >= trailingBytes / notesPerWindow) {
      this.#notes.push({ index: this.#appliedIndex, bytes: this.#appliedBytes });
    }
    const stepEntries = Math.max(stepEntriesMin, Math.floor(trailingEntries / 8));
    if (this.#sinceEntries >= stepEntries || this.#sinceBytes >= segmentBytes) void this.#trim();
  }

  /**
   * The core gives doubted entries to nobody: who lacks them gets a snapshot. The disk keeps them
   * until the next trim. Entries up to `appliedIndex` are in the database, and durable in the log.
   */
  forgetDoubted(appliedIndex: number): void {
    const index = logIndex(this.#options.doubtedIndex());
    if (index <= this.#compactedIndex || index > appliedIndex) return;
    this.#compactedIndex = index;
    this.#options.raft.applied(index);
    this.#options.raft.compacted(index);
  }

  /** The log begins again behind `index`: a snapshot was adopted. */
  restarted(index: LogIndex): void {
    this.#compactedIndex = index;
    this.#appliedIndex = index;
    this.#notes = [{ index, bytes: this.#appliedBytes }];
  }

  /**
   * Makes what is applied durable and trims the log now; `trailing`: how many entries stay, 0 for
   * as many as always. Gives whether there was anything new. Rejects while there is no writer.
   */
  async snapshot(trailing: number): Promise<boolean> {
    const { trailingEntries, durableIndex } = this.#options;
    const commands = this.#commands;
    this.#trimTo(await durableIndex(), trailing === 0 ? trailingEntries : trailing);
    this.#commands = Math.max(0, this.#commands - commands);
    return commands > 0;
  }

  async #trim(): Promise<void> {
    if (this.#asking) return;
    this.#asking = true;
    this.#sinceEntries = 0;
    this.#sinceBytes = 0;
    const durable = await this.#options.durableIndex().catch(() => 0);
    this.#asking = false;
    this.#trimTo(durable, this.#options.trailingEntries);
  }

  #trimTo(durable: number, trailingEntries: number): void {
    const index = Math.min(durable, this.#mayGo(trailingEntries));
    if (index <= this.#compactedIndex) return;
    this.#compactedIndex = index;
    this.#notes = this.#notes.filter((note) => note.index >= index);
    // The core first: it must not ask for what is about to go.
    this.#options.raft.compacted(logIndex(index));
    this.#options.log.compact(logIndex(index));
  }

  /** The last entry that nobody needs any more, or that must go all the same. */
  #mayGo(trailingEntries: number): number {
    const { raft, trailingBytes, heldIndex } = this.#options;
    const outside = Math.max(
      this.#appliedIndex - trailingEntries,
      this.#beforeNewest(this.#windowBytes()),
    );
    let needed = heldIndex() ?? Number.POSITIVE_INFINITY;
    for (const { match, isActive, needsSnapshot } of raft.followers) {
      if (isActive && !needsSnapshot && match < needed) needed = match;
    }
    return Math.max(
      Math.min(outside, needed),
      this.#beforeNewest(neededBytesFactor * trailingBytes),
    );
  }

  /** Most bytes of entries that stay although nobody needs them now. */
  #windowBytes(): number {
    const { trailingBytes, segmentBytes, databaseBytes, isAlone } = this.#options;
    // Nobody can have missed anything, and nobody serves while this node checks its log at a start.
    if (isAlone()) return Math.min(trailingBytes, segmentBytes);
    try {
      const share = Math.max(databaseShare * databaseBytes(), segmentsMin * segmentBytes);
      return Math.min(trailingBytes, share);
    } catch {
      return trailingBytes;
    }
  }

  /** The last noted entry behind which at least `bytes` are; 0 when there are fewer. */
  #beforeNewest(bytes: number): number {
    return this.#notes.findLast((note) => this.#appliedBytes - note.bytes >= bytes)?.index ?? 0;
  }
}
