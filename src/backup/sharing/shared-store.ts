// A voter that follows looks for the leader's objects in its own store: after its start, hourly,
// and when the leader, the timeline or the store file changes. Otherwise a directory that is not
// shared, or missing credentials, would go unnoticed until this voter leads, or until a restore.
import { isDeepStrictEqual } from 'node:util';
import type { BackupContext } from '#backup/backup-context.ts';
import type { StoreSettings } from '#backup/store/backup-store.ts';
import { credentialEnvironment } from '#backup/store/open-store.ts';
import { CodedError } from '#base/errors.ts';
import type { Remote } from '#base/ipc/channel.ts';
import { startJob } from '#base/ipc/job.ts';
import { processEnvironment } from '#config/process-environment.ts';
import type { ArchivePosition } from '#protocol/member.ts';
import type { LeaderTask } from '#replication/leader-tasks.ts';
import type { SharingService } from './sharing-main.ts';
import { storeTrialMsMax, withinTime } from './try-store.ts';

const intervalMs = 3_600_000;
/** How often to see whether something has changed. That makes no request. */
const changesIntervalMs = 60_000;
/** A node that has just started or stepped down has more urgent work. */
const settleMs = 5000;
/** A listing can miss segments that are being merged, so one failure proves nothing. */
const confirmMs = 5000;
/** The time that an operator has to change the store file on all voters. */
const changeMs = 90_000;
const retry = { firstMs: 10_000, maxMs: 60_000 };
const listingMsMax = 120_000;
/** A process that hangs in a dead mount does not exit by itself. */
const cleanUpMs = 2000;

export interface SharedStoreOptions
  extends Pick<BackupContext, 'identity' | 'store' | 'tasks' | 'alarms' | 'clock'> {
  /** Whether this node is a voter, and not the leader. */
  readonly isFollower: () => boolean;
  readonly leader: () => string | undefined;
  /** The leader's last report. Its timeline is 0 until it has reached its store. */
  readonly archive: () => { readonly timeline: number; readonly archived_index: number };
}

/** A look that found the leader's objects. */
interface Success {
  readonly leader: string | undefined;
  readonly timeline: number;
  readonly settings: StoreSettings;
  /** Monotonic. */
  readonly atMs: number;
}

export class SharedStore {
  readonly task: LeaderTask;
  readonly #options: SharedStoreOptions;
  #success: Success | undefined;
  /** While looks fail: the monotonic time from which they raise the alarm. */
  #alarmAtMs: number | undefined;

  constructor(options: SharedStoreOptions) {
    this.#options = options;
    this.task = options.tasks.add({
      mayRun: options.isFollower,
      run: (signal) => this.#run(signal),
      firstDelayMs: settleMs,
      retry,
      failure: 'this voter could not continue the backups as the leader',
      alarms: ['store_not_shared'],
      onYield: () => {
        this.#success = undefined;
        this.#alarmAtMs = undefined;
      },
    });
  }

  /**
   * For `stockade check`, which may lack the node's credentials and is outside its sandbox.
   *
   * @throws CodedError `store_failed`, `disk_full`, `config_invalid`, `timeout`
   */
  async tryNow(): Promise<void> {
    const settings = this.#options.store();
    const archived = this.#archived();
    await inJob(settings, storeTrialMsMax, async (calls) => {
      await calls.requireWritable(settings);
      if (archived !== undefined) await calls.requireArchived({ settings, archived });
    });
  }

  #archived(): ArchivePosition | undefined {
    const { archive, identity } = this.#options;
    const { timeline, archived_index: index } = archive();
    return timeline === 0 ? undefined : { cluster: identity().cluster, timeline, index };
  }

  /** Returns the delay before the next run. */
  async #run(signal: AbortSignal): Promise<number> {
    const { leader, alarms, clock } = this.#options;
    const archived = this.#archived();
    if (archived === undefined) return settleMs;
    try {
      await this.#maybeLook(archived, signal);
    } catch (error) {
      signal.throwIfAborted();
      const hasSharedWithLeader = this.#success !== undefined && this.#success.leader === leader();
      this.#alarmAtMs ??= this.task.startMs + (hasSharedWithLeader ? changeMs : confirmMs);
      const isLasting = this.task.startMs >= this.#alarmAtMs;
      if (isLasting || (error instanceof CodedError && error.code === 'timeout')) throw error;
      return this.#alarmAtMs - clock.monotonicMs();
    }
    this.#alarmAtMs = undefined;
    alarms.clear('store_not_shared');
    return changesIntervalMs;
  }

  async #maybeLook(archived: ArchivePosition, signal: AbortSignal): Promise<void> {
    const { store, leader, clock } = this.#options;
    const settings = store();
    const look = { leader: leader(), timeline: archived.timeline, settings };
    if (this.#success !== undefined && this.#alarmAtMs === undefined) {
      const { atMs, ...last } = this.#success;
      if (clock.monotonicMs() - atMs < intervalMs && isDeepStrictEqual(look, last)) return;
    }
    await inJob(
      settings,
      listingMsMax,
      (calls) => calls.requireArchived({ settings, archived }),
      signal,
    );
    this.#success = { ...look, atMs: clock.monotonicMs() };
  }
}

/** A mount or an S3 client must not block or enlarge the node's own process. */
const inJob = async (
  settings: StoreSettings,
  timeoutMs: number,
  work: (calls: Remote<SharingService>) => Promise<void>,
  signal = new AbortController().signal,
): Promise<void> => {
  using job = startJob<SharingService>(
    new URL('./sharing-main.ts', import.meta.url),
    'stockade-store-check',
    { environment: credentialEnvironment(processEnvironment()), cleanUpMs, signal },
  );
  await withinTime(work(job.calls), timeoutMs, settings);
};
