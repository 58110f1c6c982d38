// Sends the leader's committed entries to the store, about once a second, through a child process.
//
// The store is the only durable record of how far the archive has come. So a leader works in
// sessions: it lists the store, chooses a timeline (forks/choose-timeline.ts), and appends to that
// timeline until anything fails. The next session starts from a new listing, which is also how the
// archive recovers from lost objects, new settings and a change of leader. The invariants:
//
// - Only applied entries are stored, so the late upload of a deposed leader does no harm.
// - A leader leaves no hole in its timeline. Followers keep the entries that they would have to
//   store, and a leader that lacks them begins a new timeline.
// - A backup is stored only after its entries, so the segments show whose history it belongs to.
import { EventEmitter } from 'node:events';
import { isDeepStrictEqual } from 'node:util';
import {
  chooseTimeline,
  hasUnmarkedRival,
  isMarked,
  type OwnHistory,
} from '#backup/forks/choose-timeline.ts';
import { type Origin, originOfSegment } from '#backup/forks/compare-log.ts';
import type { KnownEnd } from '#backup/forks/survey.ts';
import { describeStore, type StoreSettings } from '#backup/store/backup-store.ts';
import { backupsBeyond, type Range } from '#backup/store/catalog.ts';
import { type Segment, shortClusterId } from '#backup/store/object-names.ts';
import type { Expectation, Inspection } from '#backup/watch/inspect-store.ts';
import { CodedError, toCodedError } from '#base/errors.ts';
import { formatTime } from '#base/io/time-text.ts';
import { pollUntil } from '#base/io/timers.ts';
import type { Job } from '#base/ipc/job.ts';
import { type Sample, samplesOf } from '#base/telemetry/exposition.ts';
import {
  type ArchiveStatus,
  type PeerCalls,
  peerCalls,
  type StoreFindings,
} from '#cluster/peers/peer-calls.ts';
import { epochOf } from '#config/data-directory/epoch.ts';
import type { Raft } from '#raft/raft.ts';
import { type Entry, logIndex } from '#raft/types.ts';
import type { LeaderTask } from '#replication/leader-tasks.ts';
import type { DurableLog } from '#replication/raft-log/durable-log.ts';
import type { ReadRounds } from '#replication/read-rounds.ts';
import type { ArchiveService } from './archive-service.ts';
import { LeaderReports, type LeaderReportsOptions } from './leader-reports.ts';
import { firstSegmentOf } from './segments.ts';

/** The time between uploads. */
const intervalMs = 1000;
const retry = { firstMs: intervalMs, maxMs: 15_000 };
/** A store that is slow, or does not respond, raises the alarm at this lag. */
const lagMsMax = 60_000;
/** How long a stopping leader waits for its last entries to be stored. */
const flushMsMax = 3000;
/** How long a backup waits for its entries to be stored, as behind the backlog of an outage. */
const backlogMsMax = 10 * 60_000;
const uploadBytesMax = 4 * 1024 * 1024;
/** Bounds the status. `stockade backups` shows all ranges. */
const rangesMax = 1000;
/** The status omits ranges that were not seen this recently. */
const rangesAgeMsMax = 180_000;
/** The barriers of strong reads wait for a write, up to this many, which every log has to keep. */
const waitingBarriersMax = 50_000;
const scanBytesMax = 64 * 1024;
/** How many entries a new timeline reaches back for its first write. Each is a read of the log. */
const lookBackMax = 256;

type ArchiveJob = Pick<Job<ArchiveService>, 'calls' | 'release'>;

export interface ArchiverOptions extends LeaderReportsOptions {
  /** Starts the process of a session. */
  readonly startJob: () => ArchiveJob;
  /** The last entry that `stockade recover` replaced in this node's log, or 0. */
  readonly neutralizedIndex: number;
  /** Whether the log may grow for the sake of the archive. */
  readonly hasDiskSpace: () => boolean;
  readonly raft: Pick<Raft, 'cachedEntries' | 'softState' | 'commitIndex'>;
  readonly raftLog: Pick<DurableLog, 'read'>;
  readonly rounds: Pick<ReadRounds, 'request'>;
  readonly calls: Pick<PeerCalls, 'serve' | 'tryCall'>;
}

/** The section `archive` of `/status`. Without a recent report, the position is the last known. */
export type ArchiveSection =
  | (ArchiveStatus & { readonly state: 'current' })
  | (Omit<ArchiveStatus, 'lag_entries' | 'lag_seconds'> & {
      readonly state: 'unknown';
      readonly lag_entries: null;
      readonly lag_seconds: null;
    });

/** A leader's connection to the store. It ends with the first failure. */
interface Session {
  readonly job: ArchiveJob;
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
 * Emits `started` when a session has found or begun its timeline, `forked` when it has marked a
 * fork, and `moved` when the store file names another location.
 */
export class Archiver extends EventEmitter<{ started: []; forked: []; moved: [] }> {
  /** The leader's watch and drills write them. Followers copy them, for the next leader. */
  findings: StoreFindings = { damage: [] };
  readonly #options: ArchiverOptions;
  readonly #task: LeaderTask;
  readonly #reports: LeaderReports;
  #session: Session | undefined;
  /** The last segment that this node has seen as the leader. */
  #last: Segment | undefined;
  #seen: SeenRanges | undefined;
  /** The store of the last session. */
  #location: string | undefined;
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
    this.#reports = new LeaderReports(options);
    this.#reports.on('report', (findings) => {
      // A leader that has just restarted knows of no drill.
      this.findings = { ...this.findings, ...findings };
      this.#last = undefined;
      this.#seen = undefined;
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
        if (this.#last !== undefined) this.#reports.remember(this.#ownStatus());
        this.#endSession();
        this.#behindSinceMs = undefined;
      },
    });
    options.calls.serve(peerCalls.archiveStatus, () => {
      if (!mayRun()) throw new CodedError('not_leader', 'this node does not archive');
      return { ...this.#ownStatus(), findings: this.findings };
    });
  }

  /** The timeline that this node is writing, if it is. */
  get timeline(): number | undefined {
    return this.#session?.last?.timeline;
  }

  /** Whether anything was seen recently that can be restored. */
  get hasRanges(): boolean {
    return this.#describeRanges().length > 0;
  }

  /** For the log compactor. The last archived entry is kept too, for `originOf` to compare. */
  get heldIndex(): number | undefined {
    return this.#options.hasDiskSpace() ? Math.max(0, this.#archivedIndex - 1) : undefined;
  }

  /** The section of `/status`. */
  status(): ArchiveSection {
    const status = this.#options.mayRun() ? this.#ownStatus() : this.#reports.current;
    if (status !== undefined) return { state: 'current', ...status };
    return {
      state: 'unknown',
      timeline: this.#knownEnd?.timeline ?? 0,
      archived_index: this.#archivedIndex,
      lag_entries: null,
      lag_seconds: null,
      ranges: [],
    };
  }

  /** For `/metrics`. */
  samples(): readonly Sample[] {
    const { state, lag_entries: entries, lag_seconds: seconds } = this.status();
    return samplesOf({
      stockade_archive_unknown: Number(state === 'unknown'),
      stockade_archive_lag_entries: entries ?? undefined,
      stockade_archive_lag_seconds: seconds ?? undefined,
      stockade_archive_gaps_total: this.#gaps,
    });
  }

  /** Compares a segment with this leader's log. */
  originOf(segment: Segment): Promise<Origin> {
    return originOfSegment(segment, this.#ownHistory().log);
  }

  /**
   * Stores the entries up to `index` for a backup, including barriers that could otherwise wait.
   *
   * @throws CodedError `store_failed` if that takes too long, or `signal` aborts
   */
  async archiveThrough(index: number, signal: AbortSignal): Promise<void> {
    const isOver = (): boolean => {
      if (signal.aborted || this.#archivedIndex >= index) return true;
      this.#backupIndex = index;
      this.#skippedIndex = 0;
      // Without a session, the task is waiting to retry a failure.
      if (this.#session !== undefined && !this.#task.isRunning) this.#task.runNow();
      return false;
    };
    await pollUntil(isOver, backlogMsMax, this.#options.clock);
    if (this.#archivedIndex >= index) return;
    throw new CodedError(
      'store_failed',
      `the archive has not reached the backup's entry ${index}`,
      {
        hint: 'See the alarm archive_failed.',
      },
    );
  }

  /** For SIGHUP. The next session has a new process, which reads all files of secrets again. */
  reconnect(): void {
    this.#endSession();
    this.#task.runBy(0);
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
   * continue meanwhile. Returns undefined if the session or its timeline has ended.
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
    const hasRival = await hasUnmarkedRival(result.survey, last.timeline, this.#ownHistory());
    if (this.#session !== session || this.timeline !== last.timeline) return undefined;
    if (hasRival) {
      // The next session marks the fork, once it has confirmed that this node still leads.
      this.#endSession();
      return undefined;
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
    return this.#last?.lastIndex ?? this.#reports.last?.archived_index ?? 0;
  }

  get #knownEnd(): KnownEnd | undefined {
    const timeline = this.#last?.timeline ?? this.#reports.last?.timeline;
    return timeline === undefined ? undefined : { timeline, index: this.#archivedIndex };
  }

  get #cluster(): string {
    return shortClusterId(this.#options.identity().cluster);
  }

  /** No entry up to this one is waiting to be stored. */
  get #doneIndex(): number {
    return Math.max(this.#archivedIndex, this.#skippedIndex);
  }

  #isRecent(monotonicMs: number): boolean {
    return this.#options.clock.monotonicMs() - monotonicMs < rangesAgeMsMax;
  }

  #ownStatus(): ArchiveStatus {
    const { feed, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    return {
      timeline: this.#knownEnd?.timeline ?? 0,
      archived_index: this.#archivedIndex,
      lag_entries: Math.max(0, feed.settledIndex - this.#doneIndex),
      lag_seconds: Math.round(nowMs - (this.#behindSinceMs ?? nowMs)) / 1000,
      ranges: this.#describeRanges(),
    };
  }

  /** The range that reached the end of the archive has grown since the store was listed. */
  #describeRanges(): ArchiveStatus['ranges'] {
    const [last, seen] = [this.#last, this.#seen];
    if (last === undefined) return this.#reports.current?.ranges ?? [];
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
        if (await session.job.calls.isClaimLost()) await this.#findTimeline(session);
        if (this.#doneIndex >= index) break;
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
    const session: Session = { job: this.#options.startJob(), settings };
    this.#session = session;
    this.#useLocation(describeStore(settings));
    await session.job.calls.open({ settings, cluster: this.#cluster });
    await this.#findTimeline(session);
    return session;
  }

  /** Continues or begins a timeline, and marks those that compete with it. */
  async #findTimeline(session: Session): Promise<void> {
    const { calls } = session.job;
    const previous = session.last?.timeline;
    // In this order, another writer either notices the claim, or has its segments listed.
    await calls.takeClaim();
    const survey = await calls.survey({ known: this.#knownEnd }).catch((error: unknown) => {
      this.#seen = undefined;
      throw error;
    });
    await this.#confirmLeadership();
    const choice = await chooseTimeline(survey, this.#ownHistory());
    const { timeline, rivals } = choice;
    const forks = rivals
      .map((rival) => ({ earlier: Math.min(rival, timeline), later: Math.max(rival, timeline) }))
      .filter(({ earlier, later }) => !isMarked(survey, earlier, later));
    for (const fork of forks) await calls.mark({ kind: 'fork', cluster: this.#cluster, ...fork });
    this.#skippedIndex = 0;
    if (choice.kind === 'continue') {
      session.last = choice.last;
      this.#last = choice.last;
    } else await this.#beginTimeline(session, timeline, choice.shared);
    if (timeline !== previous) this.emit('started');
    else if (forks.length > 0) this.emit('forked');
  }

  async #confirmLeadership(): Promise<void> {
    const { rounds, feed, clock } = this.#options;
    // A deposed leader would mistake the entries of its successor for another history.
    const confirmed = await rounds.request();
    const isCurrent =
      confirmed.kind === 'index' &&
      (await pollUntil(() => feed.settledIndex >= confirmed.index, intervalMs, clock));
    if (!isCurrent) throw new CodedError('not_leader', 'the leader is not confirmed');
  }

  /** Begins at the last shared entry if the log still has it, so that no moment is lost. */
  async #beginTimeline(
    session: Session,
    timeline: number,
    shared: KnownEnd | undefined,
  ): Promise<void> {
    const { feed, log } = this.#options;
    const { calls } = session.job;
    let fromIndex: number | undefined;
    if (shared !== undefined && shared.index > 0) {
      const { timeline: parent, index } = shared;
      await calls.mark({ kind: 'branch', cluster: this.#cluster, timeline, parent, index });
      fromIndex = (await this.#read(index, 1))[0]?.index;
    }
    const previousEnd = this.#knownEnd?.index;
    const firstIndex = fromIndex ?? feed.settledIndex;
    // A branch has the past of its parent instead.
    const isBeginning = fromIndex === undefined;
    const earlier = isBeginning ? await this.#readBackToWrite(firstIndex) : [];
    await this.#append(session, timeline, firstIndex, isBeginning);
    // These go second: on their own, they could look like the end of another writer's history.
    if (earlier.length > 0) await calls.append({ timeline, entries: earlier, isBeginning });
    if (timeline === 1) return;
    // Another writer may have reacted to the first claim before there was anything to see.
    await calls.takeClaim();
    this.#gaps += 1;
    log.warn(
      { timeline, previousEnd },
      'the log does not continue the archive, which begins a new timeline',
    );
  }

  /**
   * The entries before `firstIndex` that make a timeline begin with a write, or with entry 1. None
   * if they are out of reach. A timeline of barriers cannot be proven to be this cluster's, so an
   * idle cluster would begin another, with another backup, at each start.
   */
  async #readBackToWrite(firstIndex: number): Promise<readonly Entry[]> {
    const { raft, neutralizedIndex } = this.#options;
    const entries: Entry[] = [];
    const limit = Math.max(neutralizedIndex, firstIndex - lookBackMax);
    for (let index = firstIndex; index > limit; index--) {
      const [entry] = await this.#read(index, 1);
      // What precedes a recovery belongs to the earlier timeline.
      if (entry === undefined || epochOf(entry.term) !== epochOf(raft.softState.term)) break;
      if (index < firstIndex) entries.unshift(entry);
      if (entry.kind === 'command' || index === 1) return entries;
    }
    return [];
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

  #ownHistory(): OwnHistory {
    const { raft, neutralizedIndex } = this.#options;
    return {
      known: this.#knownEnd,
      log: {
        lastIndex: raft.commitIndex,
        term: raft.softState.term,
        read: (index, bytesMax) => this.#read(index, bytesMax),
      },
      // The run may have entries that a recovery has replaced, or the old cluster may add some.
      isRecovered: (last, startIndex) =>
        epochOf(last.lastTerm) < epochOf(raft.softState.term) ||
        (neutralizedIndex > 0 && startIndex < neutralizedIndex),
    };
  }

  async #append(
    session: Session,
    timeline: number,
    fromIndex: number,
    isBeginning = false,
  ): Promise<void> {
    // Barriers after the last write would need a second upload, and most of them can wait.
    const entries = firstSegmentOf(await this.#read(fromIndex, uploadBytesMax));
    if (entries.length === 0) {
      throw new CodedError('store_failed', `the log no longer has entry ${fromIndex}`, {
        hint: 'The archive starts again from a new backup.',
      });
    }
    session.last = await session.job.calls.append({ timeline, entries, isBeginning });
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
