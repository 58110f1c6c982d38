// Sends the leader's committed entries to the store, about once a second, through a child process.
// The store is the only record of how far the archive has come. A new leader continues its newest
// timeline if its own log has the last entry there, and otherwise begins the next timeline.
// Followers ask the leader for its status, and keep the entries that they would have to store.
import { EventEmitter } from 'node:events';
import { isDeepStrictEqual } from 'node:util';
import type { BackupContext } from '#backup/backup-context.ts';
import { describeStore, type StoreSettings } from '#backup/store/backup-store.ts';
import { backupsBeyond, type Range } from '#backup/store/catalog.ts';
import { type Segment, shortClusterId } from '#backup/store/object-names.ts';
import { credentialEnvironment } from '#backup/store/open-store.ts';
import type { Expectation, Inspection } from '#backup/watch/inspect-store.ts';
import {
  type ArchiveStatus,
  type PeerCalls,
  peerCalls,
  type StoreFindings,
} from '#cluster/peers/peer-calls.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { epochOf } from '#data-directory/epoch.ts';
import { CodedError, toCodedError } from '#errors.ts';
import { formatTime } from '#io/time-text.ts';
import { pollUntil } from '#io/timers.ts';
import { type Job, startJob } from '#ipc/job.ts';
import type { DurableLog } from '#log/durable-log.ts';
import type { Raft } from '#raft/raft.ts';
import { type Entry, logIndex } from '#raft/types.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { LeaderTask } from '#replication/leader-tasks.ts';
import type { ReadRounds } from '#replication/read-rounds.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { ArchiveService } from './archive-main.ts';
import { archivedDigest } from './segments.ts';

/** The time between uploads, and between a follower's requests for the status. */
const intervalMs = 1000;
const retry = { firstMs: intervalMs, maxMs: 15_000 };
/** A store that is slow, or does not respond, raises the alarm at this lag. */
const lagMsMax = 60_000;
/** How long a stopping leader waits for its last entries to be stored. */
const flushMsMax = 3000;
const uploadBytesMax = 4 * 1024 * 1024;
/** Bounds the status. `stockade backups` shows all ranges. */
const rangesMax = 1000;
/** The status omits ranges that were not seen, or heard from the leader, this recently. */
const rangesAgeMsMax = 180_000;
/** The barriers of strong reads wait for a write, up to this many, which every log has to keep. */
const waitingBarriersMax = 50_000;
const scanBytesMax = 64 * 1024;

export interface ArchiverOptions extends BackupContext {
  /** The last entry that `stockade recover` replaced in this node's log, or 0. */
  readonly neutralizedIndex: number;
  /** Whether the log may grow for the sake of the archive. */
  readonly hasDiskSpace: () => boolean;
  readonly raft: Pick<Raft, 'cachedEntries' | 'softState' | 'commitIndex'>;
  readonly raftLog: Pick<DurableLog, 'read'>;
  readonly feed: Pick<ApplyFeed, 'settledIndex'>;
  readonly rounds: Pick<ReadRounds, 'request'>;
  readonly calls: Pick<PeerCalls, 'serve' | 'tryCall'>;
}

/** A leader's connection to the store. It ends with the first failure. */
interface Session {
  readonly job: Job<ArchiveService>;
  readonly settings: StoreSettings;
  /** Set once the store has a segment of the timeline that this leader writes. */
  last?: Segment;
}

/** An inspection by the archive's process. */
export interface SessionInspection extends Inspection {
  /** Why merged segments cannot be deleted, or empty. */
  readonly removeError: string;
  /** Whether a backup has entries that are not archived yet. */
  readonly isAhead: boolean;
  /** The names of the backups whose position is beyond the committed log. */
  readonly forged: readonly string[];
}

/** The ranges of an inspection, which began at a monotonic time and after the segment `last`. */
interface SeenRanges {
  readonly ranges: readonly Range[];
  readonly last: Segment;
  readonly atMs: number;
}

/**
 * Emits `started` when a session has found or begun its timeline, and `moved` when the store file
 * names another location.
 */
export class Archiver extends EventEmitter<{ started: []; moved: [] }> {
  /** The leader's watch and drills write them. Followers copy them, for the next leader. */
  findings: StoreFindings = { damage: [] };
  readonly #options: ArchiverOptions;
  readonly #task: LeaderTask;
  #session: Session | undefined;
  /** The last segment that this node has seen as the leader. */
  #last: Segment | undefined;
  #seen: SeenRanges | undefined;
  /** The store of the last session. */
  #location: string | undefined;
  /** On a follower, the leader's last status, and the monotonic time of its arrival. */
  #leaderStatus: ArchiveStatus | undefined;
  #leaderStatusMs = 0;
  /** The entries after the last segment and up to this one are barriers that can wait. */
  #skippedIndex = 0;
  /** The last entry in a backup. Barriers up to it cannot wait, or its range would be split. */
  #backupIndex = 0;
  /** The monotonic time since which an entry has been waiting. */
  #behindSinceMs: number | undefined;
  #gaps = 0;

  constructor(options: ArchiverOptions) {
    super();
    this.#options = options;
    const { tasks, mayRun } = options;
    tasks.add({
      mayRun: () => !mayRun(),
      run: (signal) => this.#follow(signal),
      failure: "the leader's status of the archive is unknown",
    });
    tasks.add({
      mayRun,
      isReady: () => this.#isBehind,
      run: () => this.#watchLag(),
      failure: 'the lag of the archive is unknown',
    });
    this.#task = tasks.add({
      mayRun,
      isReady: () => this.#session === undefined || this.#isBehind,
      run: () => this.#lead(),
      retry,
      failure: 'new writes are not archived',
      alarms: ['archive_failed'],
      onYield: () => {
        this.#endSession();
        this.#behindSinceMs = undefined;
      },
    });
    options.calls.serve(peerCalls.archiveStatus, () => ({
      ...this.status(),
      findings: this.findings,
    }));
  }

  /** The timeline that this node is writing, if it is. */
  get timeline(): number | undefined {
    return this.#session?.last?.timeline;
  }

  /** Whether anything was seen recently that can be restored. */
  get hasRanges(): boolean {
    return this.#describeRanges().length > 0;
  }

  /** For the log compactor. The last archived entry is kept too, for `#continues` to compare. */
  get heldIndex(): number | undefined {
    return this.#options.hasDiskSpace() ? Math.max(0, this.#archivedIndex - 1) : undefined;
  }

  /** The section of `/status`. */
  status(): ArchiveStatus {
    const { feed, clock, mayRun } = this.#options;
    if (!mayRun() && this.#leaderStatus !== undefined) {
      return { ...this.#leaderStatus, ranges: this.#leaderRanges() };
    }
    const nowMs = clock.monotonicMs();
    return {
      timeline: this.#last?.timeline ?? this.#leaderStatus?.timeline ?? 0,
      archived_index: this.#archivedIndex,
      lag_entries: Math.max(0, feed.settledIndex - this.#doneIndex),
      lag_seconds: Math.round(nowMs - (this.#behindSinceMs ?? nowMs)) / 1000,
      ranges: this.#describeRanges(),
    };
  }

  /** For `/metrics`. */
  samples(): readonly Sample[] {
    const { lag_entries: entries, lag_seconds: seconds } = this.status();
    return [
      { name: 'stockade_archive_lag_entries', labels: {}, value: entries },
      { name: 'stockade_archive_lag_seconds', labels: {}, value: seconds },
      { name: 'stockade_archive_gaps_total', labels: {}, value: this.#gaps },
    ];
  }

  /** Waits briefly until the store has the entries that are applied now. */
  async flush(): Promise<void> {
    const { feed, clock } = this.#options;
    const index = feed.settledIndex;
    const isDone = (): boolean => {
      if (this.#session === undefined || this.#doneIndex >= index) return true;
      this.#task.runNow();
      return false;
    };
    await pollUntil(isDone, flushMsMax, clock);
  }

  /**
   * Compares the store with what is expected there, and updates the ranges of the status. Uploads
   * continue meanwhile. Returns undefined if the session has ended.
   *
   * @throws CodedError `store_failed`, `format_too_new`, `config_invalid`
   */
  async inspect(expected: Expectation): Promise<SessionInspection | undefined> {
    const { store, raft, clock, log } = this.#options;
    // An idle leader has no other occasion to read the store file.
    if (!isDeepStrictEqual(store(), this.#session?.settings)) this.#endSession();
    const session = this.#session;
    if (session?.last === undefined) return undefined;
    const [last, atMs] = [session.last, clock.monotonicMs()];
    const result = await session.job.calls.inspect({ last, expected }).catch(toCodedError);
    if (this.#session !== session) return undefined;
    if (result instanceof CodedError) {
      this.#seen = undefined;
      // The process may have exited.
      if (result.code === 'storage_failed') this.#endSession();
      throw result;
    }
    this.#seen = { ranges: result.ranges, last, atMs };
    const forged = backupsBeyond(result.backups, last.timeline, raft.commitIndex);
    const newest = result.backups.findLast(({ name }) => !forged.includes(name));
    this.#backupIndex = newest?.timeline === last.timeline ? newest.index : 0;
    if (this.#backupIndex > last.lastIndex) this.#skippedIndex = 0;
    if (!result.hasLastSegment) {
      log.warn({ segment: last.name }, 'the store has lost the newest entries of the archive');
      // The next session stores them again, or begins a new timeline.
      this.#endSession();
    }
    return { ...result, forged, isAhead: this.#backupIndex > last.lastIndex };
  }

  get #isBehind(): boolean {
    return this.#options.feed.settledIndex > this.#doneIndex;
  }

  get #archivedIndex(): number {
    return this.#last?.lastIndex ?? this.#leaderStatus?.archived_index ?? 0;
  }

  /** No entry up to this one is waiting to be stored. */
  get #doneIndex(): number {
    return Math.max(this.#archivedIndex, this.#skippedIndex);
  }

  #isRecent(monotonicMs: number): boolean {
    return this.#options.clock.monotonicMs() - monotonicMs < rangesAgeMsMax;
  }

  #leaderRanges(): ArchiveStatus['ranges'] {
    return this.#isRecent(this.#leaderStatusMs) ? (this.#leaderStatus?.ranges ?? []) : [];
  }

  /** The range that reached the end of the archive has grown since the store was listed. */
  #describeRanges(): ArchiveStatus['ranges'] {
    const [last, seen] = [this.#last, this.#seen];
    if (last === undefined) return this.#leaderRanges();
    if (seen === undefined || !this.#isRecent(seen.atMs)) return [];
    const growing = seen.ranges.findLast(
      ({ timeline, lastIndex }) =>
        timeline === last.timeline &&
        timeline === seen.last.timeline &&
        lastIndex >= seen.last.lastIndex,
    );
    return seen.ranges.slice(-rangesMax).map((range) => {
      const end = range === growing ? last : range;
      return {
        timeline: range.timeline,
        first_index: range.firstIndex,
        last_index: Math.max(range.lastIndex, end.lastIndex),
        from: formatTime(range.fromMs),
        to: formatTime(Math.max(range.toMs, end.toMs)),
      };
    });
  }

  /** A task of its own, because an upload may hang. */
  #watchLag(): number {
    const nowMs = this.#options.clock.monotonicMs();
    this.#behindSinceMs ??= nowMs;
    if (nowMs - this.#behindSinceMs > lagMsMax && this.#task.consecutiveFailures === 0) {
      this.#task.report('the archive is over a minute behind. Check the store.');
    }
    return 0;
  }

  async #follow(signal: AbortSignal): Promise<number> {
    const { calls, raft, clock } = this.#options;
    const { leader } = raft.softState;
    const reply = await calls.tryCall(leader, peerCalls.archiveStatus, null, 5 * intervalMs);
    // A leader that has not reached the store yet knows less than this node may.
    if (reply === undefined || reply.timeline === 0 || signal.aborted) return intervalMs;
    const { findings, ...status } = reply;
    // A leader that has just restarted knows of no drill.
    this.findings = { ...this.findings, ...findings };
    this.#leaderStatus = status;
    this.#leaderStatusMs = clock.monotonicMs();
    this.#last = undefined;
    this.#seen = undefined;
    return intervalMs;
  }

  async #lead(): Promise<number> {
    const { store, feed, alarms, clock } = this.#options;
    let settings: StoreSettings | undefined;
    try {
      settings = store();
      if (!isDeepStrictEqual(settings, this.#session?.settings)) this.#endSession();
      const session = this.#session ?? (await this.#startSession(settings));
      const [index, startMs] = [feed.settledIndex, clock.monotonicMs()];
      while (session.last !== undefined && this.#doneIndex < index) {
        if (await this.#skipBarriers(session, session.last)) continue;
        await this.#append(session, session.last.timeline, session.last.lastIndex + 1);
      }
      this.#behindSinceMs = this.#isBehind ? startMs : undefined;
      alarms.clear('archive_failed');
    } catch (thrown) {
      const wasCancelled = settings !== undefined && this.#session === undefined;
      this.#endSession();
      if (!wasCancelled && toCodedError(thrown).code !== 'not_leader') throw thrown;
    }
    return this.#task.startMs + intervalMs - clock.monotonicMs();
  }

  /** Passes over the next entries if they come from strong reads, and returns whether they do. */
  async #skipBarriers(session: Session, last: Segment): Promise<boolean> {
    const { feed, hasDiskSpace } = this.#options;
    const mayWait =
      hasDiskSpace() &&
      last.lastIndex >= this.#backupIndex &&
      feed.settledIndex - last.lastIndex < waitingBarriersMax;
    if (!mayWait) return false;
    const entries = await this.#read(this.#doneIndex + 1, scanBytesMax);
    const end = entries.at(-1);
    const isStrongRead = ({ kind, data, term }: Entry): boolean =>
      kind === 'barrier' && data.length === 0 && term === last.lastTerm;
    if (end === undefined || !entries.every(isStrongRead) || this.#session !== session)
      return false;
    this.#skippedIndex = end.index;
    return true;
  }

  async #startSession(settings: StoreSettings): Promise<Session> {
    const { identity, rounds, feed, clock, log } = this.#options;
    const job = startJob<ArchiveService>(
      new URL('./archive-main.ts', import.meta.url),
      'stockade-archive',
      { environment: credentialEnvironment(processEnvironment()) },
    );
    const session: Session = { job, settings };
    this.#session = session;
    this.#useLocation(describeStore(settings));
    const opened = job.calls
      .open({ settings, cluster: identity().cluster })
      .catch((error: unknown) => {
        this.#seen = undefined;
        throw error;
      });
    const { timeline, startIndex, lastSegment } = await opened;
    // A deposed leader would mistake the entries of its successor for another history.
    const confirmed = await rounds.request();
    const isCurrent =
      confirmed.kind === 'index' &&
      (await pollUntil(() => feed.settledIndex >= confirmed.index, intervalMs, clock));
    if (!isCurrent) throw new CodedError('not_leader', 'the leader is not confirmed');
    if (lastSegment !== undefined && (await this.#continues(lastSegment, startIndex))) {
      session.last = lastSegment;
      this.#last = lastSegment;
    } else {
      // The store may look empty only because it is not mounted.
      const next = Math.max(timeline, this.status().timeline) + 1;
      await this.#append(session, next, feed.settledIndex);
      if (next > 1) {
        this.#gaps += 1;
        const gap = { timeline: next, previousEnd: lastSegment?.lastIndex };
        log.warn(gap, 'the log does not continue the archive, which begins a new timeline');
      }
    }
    this.emit('started');
    return session;
  }

  /** What was found in one store says nothing about another. */
  #useLocation(location: string): void {
    if (this.#location !== undefined && this.#location !== location) {
      this.findings = { damage: [] };
      this.#seen = undefined;
      this.emit('moved');
    }
    this.#location = location;
  }

  /** Whether this node's log continues the run of segments from `startIndex` up to `last`. */
  async #continues(last: Segment, startIndex: number): Promise<boolean> {
    const { raft, neutralizedIndex } = this.#options;
    // The run may have entries that a recovery has replaced, or the old cluster may still add some.
    const isRecovered =
      epochOf(last.lastTerm) !== epochOf(raft.softState.term) ||
      (neutralizedIndex > 0 && startIndex < neutralizedIndex);
    const [entry] = await this.#read(last.lastIndex, 1);
    return !isRecovered && entry !== undefined && archivedDigest(entry) === last.lastDigest;
  }

  async #append(session: Session, timeline: number, fromIndex: number): Promise<void> {
    const entries = await this.#read(fromIndex, uploadBytesMax);
    if (entries.length === 0) {
      throw new CodedError('store_failed', `the log no longer has entry ${fromIndex}`, {
        hint: 'The archive starts again from a new backup.',
      });
    }
    const cluster = shortClusterId(this.#options.identity().cluster);
    session.last = await session.job.calls.append({ timeline: { cluster, timeline }, entries });
    this.#last = session.last;
  }

  /** Applied entries from `index` on. None if the log does not have it. */
  async #read(index: number, bytesMax: number): Promise<readonly Entry[]> {
    const { raft, raftLog, feed } = this.#options;
    const [from, through] = [logIndex(index), logIndex(feed.settledIndex)];
    const entries =
      raft.cachedEntries(from, through, bytesMax) ?? (await raftLog.read(from, bytesMax));
    return entries.filter((entry) => entry.index <= through);
  }

  #endSession(): void {
    this.#session?.job.release();
    this.#session = undefined;
    this.#skippedIndex = 0;
    this.#backupIndex = 0;
  }
}
