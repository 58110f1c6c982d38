// What a follower knows of the archive. It asks its leader every second. If no report comes, it
// raises an alarm, and leaves a marker for the commands that read only the store.
import { EventEmitter } from 'node:events';
import type { BackupContext } from '#backup/backup-context.ts';
import { shortClusterId } from '#backup/store/object-names.ts';
import {
  type ArchiveStatus,
  type PeerCalls,
  peerCalls,
  type StoreFindings,
} from '#cluster/peers/peer-calls.ts';
import type { Raft } from '#raft/raft.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import { startArchiveJob } from './archive-process.ts';

const intervalMs = 1000;
const callMsMax = 5000;
/** An older report says nothing about the present. */
const reportAgeMsMax = 60_000;
const markMsMax = 120_000;
const markRetry = { firstMs: 60_000, maxMs: 3_600_000 };

export interface LeaderReportsOptions extends BackupContext {
  /** Whether this node is a voter of a cluster that has its data, and so should be archived. */
  readonly expectsReports: () => boolean;
  readonly raft: Pick<Raft, 'softState'>;
  readonly feed: Pick<ApplyFeed, 'settledIndex'>;
  readonly calls: Pick<PeerCalls, 'tryCall'>;
}

/** Emits `report` for each one that arrives. */
export class LeaderReports extends EventEmitter<{ report: [findings: StoreFindings] }> {
  readonly #options: LeaderReportsOptions;
  #last: { readonly status: ArchiveStatus; readonly atMs: number } | undefined;
  /** The monotonic time since which a report is expected, and none has come. */
  #waitingSinceMs: number | undefined;
  /** `marked`: the store says that reports are overdue. */
  #state: 'waiting' | 'overdue' | 'marked' = 'waiting';

  constructor(options: LeaderReportsOptions) {
    super();
    this.#options = options;
    const { tasks, mayRun, raft } = options;
    tasks.add({
      mayRun: () => !mayRun(),
      run: (signal) => this.#ask(signal),
      failure: "the leader's status of the archive is unknown",
      alarms: ['archive_unknown'],
      onYield: () => {
        this.#waitingSinceMs = undefined;
        this.#state = 'waiting';
      },
    });
    tasks.add({
      mayRun: () => this.#state === 'overdue',
      // A node that is cut off knows nothing about the archive.
      isReady: () => raft.softState.leader !== undefined,
      run: (signal) => this.#mark(signal),
      timeoutMs: markMsMax,
      retry: markRetry,
      failure: 'the store cannot be marked as out of date',
    });
  }

  /** The last report, of any age. */
  get last(): ArchiveStatus | undefined {
    return this.#last?.status;
  }

  /** The last report, unless it is too old. */
  get current(): ArchiveStatus | undefined {
    if (this.#last === undefined) return undefined;
    const ageMs = this.#options.clock.monotonicMs() - this.#last.atMs;
    return ageMs < reportAgeMsMax ? this.#last.status : undefined;
  }

  /** A leader that steps down passes its own status, which is newer than any that it has heard. */
  remember(status: ArchiveStatus): void {
    this.#last = { status, atMs: this.#options.clock.monotonicMs() };
  }

  async #ask(signal: AbortSignal): Promise<number> {
    const { calls, raft, expectsReports, alarms, clock } = this.#options;
    const { leader } = raft.softState;
    const reply = await calls.tryCall(leader, peerCalls.archiveStatus, null, callMsMax);
    if (signal.aborted) return intervalMs;
    // A leader that has not reached the store yet knows less than this node may.
    const isReport = reply !== undefined && reply.timeline > 0;
    if (isReport) {
      const { findings, ...status } = reply;
      this.remember(status);
      this.emit('report', findings);
    }
    const nowMs = clock.monotonicMs();
    if (isReport || !expectsReports()) this.#waitingSinceMs = nowMs;
    this.#waitingSinceMs ??= nowMs;
    if (nowMs - this.#waitingSinceMs < reportAgeMsMax) {
      this.#state = 'waiting';
      alarms.clear('archive_unknown');
    } else {
      if (this.#state === 'waiting') this.#state = 'overdue';
      alarms.raise('archive_unknown', describeSilence(leader));
    }
    return intervalMs;
  }

  async #mark(signal: AbortSignal): Promise<number> {
    const { store, identity, feed } = this.#options;
    const settings = store();
    const cluster = shortClusterId(identity().cluster);
    const job = startArchiveJob(signal);
    try {
      await job.calls.open({ settings, cluster });
      await job.calls.mark({ kind: 'unarchived', cluster, index: feed.settledIndex });
    } finally {
      job.release();
    }
    if (this.#state === 'overdue') this.#state = 'marked';
    return 0;
  }
}

const describeSilence = (leader: string | undefined): string =>
  leader === undefined
    ? 'no leader has reported on the archive for a minute, so a restore may lack the newest writes. Check the other voters with stockade nodes.'
    : `the leader ${leader} has not reported on the archive for a minute, so new writes may not be backed up. Check that ${leader} has the backup.auto settings and reaches the store, or choose another leader with stockade transfer.`;
