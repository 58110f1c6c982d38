// Sends committed entries to the writer in order, with backpressure, and reports their outcomes.
// Recent entries come from Raft's cache, older ones from the log on disk. A *frame* is the
// consecutive entries of one call to the writer.

import { EventEmitter } from 'node:events';
import type { CodedError } from '#base/errors.ts';
import { invariant, unreachable } from '#base/invariant.ts';
import type { Clock } from '#base/io/clock.ts';
import { writerBytesInFlightMax, writerFramesInFlightMax } from '#base/limits.ts';
import { isNewerSqlite } from '#base/sqlite-versions.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { OpenWriter } from '#db/workers/writer/writer-main.ts';
import { onResult, type WriterProcess } from '#db/workers/writer/writer-process.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import type {
  AppliedBatch,
  BlockedEntry,
  CommittedEntry,
  WriterEngine,
} from '#db/writer/writer.ts';
import { commandKindOf } from '#protocol/command-kind.ts';
import { decodeLoadStep } from '#protocol/load-step.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import { refused } from '#protocol/write-request.ts';
import type { Raft } from '#raft/raft.ts';
import { type Entry, indexAfter, type LogIndex, logIndex } from '#raft/types.ts';
import { type DurableLog, isMissingFileError } from '#replication/raft-log/durable-log.ts';
import { ClusterClock } from './cluster-clock.ts';
import type { ConfigurationStore } from './configuration-store.ts';
import type { RaftDriver } from './raft-driver.ts';
import type { Sequencer } from './sequencer.ts';

type ApplyingWriter = Pick<WriterProcess, 'calls' | 'reject'>;

/** A busy machine hashes, writes and checks a loaded file at about 10 MB/s. */
const installBytesPerMs = 10_000;

const frameEntriesBytesMax = 1024 * 1024;
/** Bounds how long the writer works before it replies. */
const frameEntriesMax = 1024;
/**
 * A new writer receives this many entries one per frame, so that an entry that never finishes can
 * be identified by its index.
 */
const singleEntryFrames = frameEntriesMax;
/** Applying an entry may take this many times the leader's CPU time before it counts as late. */
const slownessFactor = 5;

export interface ApplyFeedOptions {
  readonly raft: Pick<Raft, 'commitIndex' | 'cachedEntries' | 'applied'>;
  readonly raftLog: Pick<DurableLog, 'read'>;
  readonly driver: Pick<RaftDriver, 'on' | 'drain'>;
  readonly configurations: Pick<ConfigurationStore, 'dataForWriter'>;
  readonly supervisor: Pick<WriterSupervisor, 'attach' | 'loaded'>;
  readonly sequencer: Pick<Sequencer, 'renderOf' | 'applied' | 'writerReady' | 'writerLost'>;
  /** The size of the database file, from which the duration of a VACUUM is estimated. */
  readonly databaseBytes: () => number;
  /** The last entry that the log has discarded. */
  readonly compactedIndex: () => number;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly log: Pick<Logger, 'info'>;
}

/**
 * What has happened to the database. The listeners run before the sequencer responds to clients, so
 * the API servers already know the new state when a client reads its own write.
 */
export interface FeedEvents {
  /** A writer has started, possibly on a different database. */
  opened: [database: OpenWriter];
  applied: [batch: AppliedBatch, entries: readonly Entry[]];
  /** `ApplyFeed.engine` has changed. */
  engine: [engine: WriterEngine];
  /** See `ApplyFeed.blocked`. */
  blocked: [];
  /** The writer has exited, other than by a kill of the sequencer. */
  lost: [failure: CodedError | undefined];
  /** The process must exit. */
  error: [error: Error];
}

/** Called when the database contains exactly the entries up to `index`. */
type OnPaused = (index: LogIndex, resume: () => void) => void;

/** The entries that the writer is applying. */
export interface StuckEntries {
  readonly from: LogIndex;
  readonly through: LogIndex;
  /** The entries that can be slow: all but barriers and configurations. */
  readonly suspects: readonly LogIndex[];
}

/**
 * Whether a reply is possible for this frame: a writer applies all of it, or stops just before one
 * of its entries. A hijacked writer could otherwise have the node skip entries or discard them from
 * the log.
 */
const isResultOf = (frame: readonly Entry[], batch: AppliedBatch): boolean => {
  const { appliedIndex, blocked, marks, outcomes, mismatches } = batch;
  const last = frame.at(-1);
  const isAtEnd =
    blocked === undefined
      ? appliedIndex === last?.index && batch.appliedTerm === last.term
      : blocked.index === appliedIndex + 1 && frame.some(({ index }) => index === blocked.index);
  const isApplied = ({ index }: { readonly index: number }): boolean => index <= appliedIndex;
  return (
    isAtEnd &&
    marks.every(isApplied) &&
    outcomes.every(isApplied) &&
    mismatches.every((index) => index <= appliedIndex)
  );
};

export class ApplyFeed extends EventEmitter<FeedEvents> {
  /** The last entry the writer reported as applied. */
  appliedIndex = logIndex(0);
  /** The last applied entry that changed the schema. */
  schemaIndex = 0;
  /** The next entry, if the writer has declined it. Nothing is sent until a new writer starts. */
  blocked: BlockedEntry | undefined;
  /** What executes this node's new entries. Undefined before `start`. */
  engine: WriterEngine | undefined;
  /** Continues from the last command that a writer was sent from the log. */
  readonly clusterClock: ClusterClock;
  readonly #options: ApplyFeedOptions;
  #writer: ApplyingWriter | undefined;
  /** The last entry that was sent to the writer. */
  #sentIndex = logIndex(0);
  /**
   * The highest index that the database can have: the last entry that any writer was sent, or that
   * came with the database at startup or in a snapshot.
   */
  #highestIndex = 0;
  #commitIndex: LogIndex;
  /** Frames in flight, oldest first. */
  #frames: (readonly Entry[])[] = [];
  #bytesInFlight = 0;
  /** Committed entries that the writer holds in its open transaction. */
  #executed: readonly Entry[] | undefined;
  #isReadingLog = false;
  /** Incremented to ignore the replies to all calls so far, such as those of a previous writer. */
  #writerNumber = 0;
  /** The number of entries sent to the current writer. */
  #sentToWriter = 0;
  /** No entry after this one is sent. */
  #pausedAfter: LogIndex | undefined;
  /** The latest request of `pauseAtBarrier`. */
  #pause: { readonly barrier: Buffer; readonly onPaused: OnPaused } | undefined;
  /** When an entry was last applied, or the backlog began. */
  #progressMs: number;

  constructor(options: ApplyFeedOptions) {
    super();
    this.#options = options;
    this.clusterClock = new ClusterClock(() => this.#nowMs(), 0);
    this.#progressMs = this.#nowMs();
    this.#commitIndex = options.raft.commitIndex;
    options.driver.on('loaded', () => this.#pump());
  }

  /** Follows the writer from now on. Call it once, when all listeners have subscribed. */
  start(): void {
    const { supervisor, sequencer } = this.#options;
    supervisor.attach({
      onReady: (writer) => this.#onWriterReady(writer, writer.started),
      bounds: () => ({
        lowest: this.#options.compactedIndex(),
        applied: this.appliedIndex,
        highest: this.#highestIndex,
      }),
      onLost: ({ killed, failure }) => {
        this.detach();
        if (!killed) this.emit('lost', failure);
        sequencer.writerLost(failure && refused(failure.code, failure.message));
      },
      onFatal: (error) => this.emit('error', error),
    });
  }

  /** The last applied entry that is durable in the log. A snapshot may include later ones. */
  get settledIndex(): number {
    return Math.min(this.appliedIndex, this.#commitIndex);
  }

  /** Entries that are committed and not applied. */
  get lagEntries(): number {
    return Math.max(0, this.#commitIndex - this.appliedIndex);
  }

  /** Milliseconds for which committed entries have waited without progress. */
  get stalledMs(): number {
    return this.lagEntries === 0 ? 0 : this.#nowMs() - this.#progressMs;
  }

  /**
   * The CPU time that the entries now being applied took on their leader, in milliseconds.
   * Undefined if one was not executed first (a load, VACUUM), and so may take any time.
   */
  get leaderCpuMs(): number | undefined {
    let sumMs = 0;
    for (const { kind, data } of this.#frames[0] ?? []) {
      const cpuMs = kind === 'command' ? decodeProposal(data).execution?.cpuMs : 0;
      if (cpuMs === undefined) return undefined;
      sumMs += cpuMs;
    }
    return sumMs;
  }

  /** Whether the writer has been sent entries, and has not replied. */
  get isApplying(): boolean {
    return this.#frames.length > 0 && this.#writer !== undefined;
  }

  /** The CPU time that the entries now being applied may take before they count as late. */
  get allowedMs(): number {
    return slownessFactor * (this.leaderCpuMs ?? this.#installMs);
  }

  /** `stalledMs` less `allowedMs`. */
  get overdueMs(): number {
    return Math.max(0, this.stalledMs - this.allowedMs);
  }

  /** The time allowed for a load or for maintenance, which grows with the size of the file. */
  get #installMs(): number {
    let bytes = 0;
    for (const { kind, data } of this.#frames[0] ?? []) {
      if (kind === 'command') bytes += this.#installBytesOf(decodeProposal(data).command);
    }
    return bytes / installBytesPerMs;
  }

  #installBytesOf(command: Uint8Array): number {
    const kind = commandKindOf(command);
    switch (kind) {
      case 'sql':
        return 0;
      case 'load-step': {
        const step = decodeLoadStep(command);
        return step.kind === 'database' ? step.bytes : 0;
      }
      case 'maintenance':
        return this.#databaseBytes;
      default:
        return unreachable(kind);
    }
  }

  get #databaseBytes(): number {
    try {
      return this.#options.databaseBytes();
    } catch {
      // A disk that fails gets no extra time.
      return 0;
    }
  }

  /** The frame that the writer is applying. Undefined if it has nothing to do. */
  get stuckAt(): StuckEntries | undefined {
    if (this.lagEntries === 0 || this.blocked !== undefined) return undefined;
    const from = indexAfter(this.appliedIndex);
    const frame = this.#frames[0] ?? [];
    const suspects = frame.flatMap(({ index, kind }) => (kind === 'command' ? [index] : []));
    return { from, through: frame.at(-1)?.index ?? from, suspects };
  }

  /** Entries up to `index` are committed. */
  committed(index: LogIndex): void {
    // The time in which there was nothing to apply must not count as a stall.
    if (this.lagEntries === 0) this.#progressMs = this.#nowMs();
    if (index > this.#commitIndex) this.#commitIndex = index;
    this.#pump();
  }

  /**
   * These entries are committed. The writer has executed them, and only has to commit them too.
   * Returns whether it has been sent that call, which waits while the feed is paused.
   */
  commitExecuted(entries: readonly Entry[]): boolean {
    invariant(
      entries[0]?.index === this.#sentIndex + 1,
      'a batch must execute on a fully applied log',
    );
    this.#executed = entries;
    const lastIndex = logIndex(this.#sentIndex + entries.length);
    this.committed(lastIndex);
    return this.#sentIndex >= lastIndex;
  }

  /**
   * Pauses after the barrier entry with this data, so that all nodes can hash their databases at
   * the same index. Replaces an earlier request.
   */
  pauseAtBarrier(barrier: Buffer, onPaused: OnPaused): void {
    this.#pause = { barrier, onPaused };
  }

  /** Sends nothing more to the current writer. */
  detach(): void {
    this.#writer = undefined;
    this.#executed = undefined;
  }

  #onWriterReady(writer: ApplyingWriter, database: OpenWriter): void {
    this.#writerNumber += 1;
    this.#writer = writer;
    this.#frames = [];
    this.#sentToWriter = 0;
    this.#bytesInFlight = 0;
    this.#pausedAfter = undefined;
    this.blocked = undefined;
    this.schemaIndex = database.schemaIndex;
    this.appliedIndex = logIndex(database.appliedIndex);
    this.#sentIndex = this.appliedIndex;
    // A hijacked writer may have stored a false cluster time, which this node would spread as the
    // leader. So the stored time is used only if this process has not seen the entry itself.
    if (this.#sentIndex > this.#highestIndex) {
      this.#highestIndex = this.#sentIndex;
      this.clusterClock.continueFrom(database.clusterTimeMs);
    }
    this.#followEngine(database);
    this.emit('opened', database);
    this.#pump();
    this.#options.sequencer.writerReady({ index: this.appliedIndex, term: database.appliedTerm });
  }

  /**
   * The first writer had run no SQL, and so could not be hijacked. A later report is believed only
   * once for each newer SQLite.
   */
  #followEngine({ sqlite, engineId, fingerprint }: WriterEngine): void {
    if (this.engine !== undefined && !isNewerSqlite(sqlite, this.engine.sqlite)) return;
    this.engine = { sqlite, engineId, fingerprint };
    this.emit('engine', this.engine);
  }

  /** Sends entries until the in-flight limits are reached. */
  #pump(): void {
    while (
      this.#writer !== undefined &&
      this.#pausedAfter === undefined &&
      this.#sentIndex < this.#commitIndex &&
      this.#frames.length < writerFramesInFlightMax &&
      this.#bytesInFlight < writerBytesInFlightMax
    ) {
      const from = indexAfter(this.#sentIndex);
      const last = this.#sendsSingly ? from : this.#sentIndex + frameEntriesMax;
      const through = logIndex(Math.min(this.#commitIndex, last));
      const entries =
        this.#executed ?? this.#options.raft.cachedEntries(from, through, frameEntriesBytesMax);
      if (entries === undefined) {
        this.#loadFrom(from);
        return;
      }
      this.#sendFrame(this.#writer, entries);
    }
  }

  /** Sends the entries, or only those up to the barrier at which to pause. */
  #sendFrame(writer: ApplyingWriter, candidates: readonly Entry[]): void {
    const pausePosition = candidates.findIndex(
      ({ kind, data }) => kind === 'barrier' && this.#pause?.barrier.equals(data),
    );
    const entries = pausePosition < 0 ? candidates : candidates.slice(0, pausePosition + 1);
    if (pausePosition >= 0) this.#pausedAfter = candidates[pausePosition]?.index;
    this.#sentToWriter += entries.length;
    const last = entries.at(-1);
    if (last === undefined) return;
    const bytes = entries.reduce((sum, { data }) => sum + data.length, 0);
    this.#sentIndex = last.index;
    this.#highestIndex = Math.max(this.#highestIndex, last.index);
    this.#frames.push(entries);
    this.#bytesInFlight += bytes;
    const writerNumber = this.#writerNumber;
    const done = (batch: AppliedBatch): void => {
      if (writerNumber !== this.#writerNumber) return;
      if (this.#frames[0] !== entries || !isResultOf(entries, batch)) {
        // Later replies may have arrived together with this one, and the kill does not stop them.
        this.#writerNumber += 1;
        writer.reject('a position that does not match the entries that it was sent');
        return;
      }
      this.#frames.shift();
      this.#bytesInFlight -= bytes;
      this.#onApplied(batch, entries);
    };
    this.#followTime(entries, candidates === this.#executed);
    if (candidates === this.#executed) {
      this.#executed = undefined;
      onResult(writer.calls.commit(), done);
      return;
    }
    const { configurations, sequencer } = this.#options;
    const frame = entries.map((entry): CommittedEntry => {
      const { index, term, kind } = entry;
      const data = kind === 'configuration' ? configurations.dataForWriter(entry.data) : entry.data;
      return { index, term, kind, data, render: sequencer.renderOf(entry) };
    });
    onResult(writer.calls.apply(frame), done);
  }

  /** Sets cluster time from the last command, so that it continues if this node becomes leader. */
  #followTime(entries: readonly Entry[], isOwn: boolean): void {
    const last = entries.findLast(({ kind }) => kind === 'command');
    if (last === undefined) return;
    try {
      const { clusterTimeMs } = decodeProposal(last.data);
      if (isOwn) this.clusterClock.noteOwnCommand(clusterTimeMs);
      else this.clusterClock.continueFrom(clusterTimeMs);
    } catch {
      // The writer gets the same entry and reports the error. Throwing here would end the node.
    }
  }

  #onApplied(batch: AppliedBatch, frame: readonly Entry[]): void {
    const { raft, driver, supervisor, sequencer, log } = this.#options;
    const index = logIndex(batch.appliedIndex);
    this.appliedIndex = index;
    this.schemaIndex = batch.schemaIndex;
    this.#progressMs = this.#nowMs();
    this.blocked = batch.blocked;
    if (batch.blocked !== undefined) {
      // The writer ignores the frames that are still in flight, so their replies would fail the
      // check of `isResultOf`.
      this.#writerNumber += 1;
      this.detach();
    }
    if (batch.replaced) {
      const { sqlite } = batch.switchedTo ?? {};
      if (sqlite === undefined) log.info({ index }, 'switched to the loaded database');
      else log.info({ index, sqlite }, 'switched to a newer SQLite');
      supervisor.loaded();
    }
    if (batch.switchedTo !== undefined) this.#followEngine(batch.switchedTo);
    const entries = frame.filter((entry) => entry.index <= index);
    if (entries.length > 0) {
      raft.applied(index);
      this.emit('applied', batch, entries);
      sequencer.applied(entries, batch.outcomes);
      driver.drain();
    }
    if (batch.blocked !== undefined) this.emit('blocked');
    if (index === this.#pausedAfter) this.#reportPause(index);
    this.#pump();
  }

  #nowMs(): number {
    return this.#options.clock.monotonicMs();
  }

  get #sendsSingly(): boolean {
    return this.#sentToWriter < singleEntryFrames;
  }

  /** Ignores the in-flight limits, to avoid reading the same entries from disk twice. */
  #sendLoaded(writer: ApplyingWriter, entries: readonly Entry[]): void {
    let offset = 0;
    while (offset < entries.length && this.#pausedAfter === undefined) {
      const count = this.#sendsSingly ? 1 : entries.length - offset;
      this.#sendFrame(writer, entries.slice(offset, offset + count));
      offset += count;
    }
  }

  #reportPause(index: LogIndex): void {
    this.#pause?.onPaused(index, () => {
      // A new writer may have ended this pause already, and a later one must not be ended by it.
      if (this.#pausedAfter !== index) return;
      this.#pausedAfter = undefined;
      this.#pump();
    });
  }

  #loadFrom(from: LogIndex): void {
    if (this.#isReadingLog) return;
    this.#isReadingLog = true;
    const writerNumber = this.#writerNumber;
    const loading = this.#options.raftLog.read(from, frameEntriesBytesMax).then((entries) => {
      this.#isReadingLog = false;
      const next = indexAfter(this.#sentIndex);
      // During the read, the writer may have been replaced, or these entries may have been sent
      // from Raft's cache. Sending them now would skip or repeat entries.
      const isStillNext = writerNumber === this.#writerNumber && next === from;
      if (isStillNext && this.#writer !== undefined) {
        const committedEntries = entries.filter(
          (entry) => entry.index >= next && entry.index <= this.#commitIndex,
        );
        invariant(
          committedEntries[0]?.index === next,
          'committed entries must stay in the log until they are applied',
        );
        if (this.#executed === undefined) this.#sendLoaded(this.#writer, committedEntries);
      }
      this.#pump();
    });
    loading.catch((error: unknown) => {
      // Nothing more can be applied, and the node keeps serving what it has.
      if (isMissingFileError(error)) return;
      this.#isReadingLog = false;
      this.emit('error', error instanceof Error ? error : new Error(String(error)));
    });
  }
}
