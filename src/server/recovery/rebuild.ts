// Starts a new cluster from the newest state of its own backup store (`backup.auto.rebuild`). The
// node that creates the cluster chooses that state, and puts the choice into the first log entry.
// Any leader can then restore it, and no node accepts a write until the store has a backup of the
// new cluster. A cluster that dies earlier has no data of its own, and the next one ignores it.

import { setTimeout as sleep } from 'node:timers/promises';
import type { BackupOrigin } from '#backup/restore/fetch-main.ts';
import { type RestoreSource, startFetchJob } from '#backup/restore/fetch-process.ts';
import { readStoreSettings } from '#backup/store/open-store.ts';
import { CodedError, describeFailure, toCodedError } from '#base/errors.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { FileReader } from '#base/io/file-system.ts';
import { pollUntil } from '#base/io/timers.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Members } from '#cluster/membership/members.ts';
import type { RecordChanges } from '#cluster/membership/record-changes.ts';
import type { NodeConfig } from '#config/config.ts';
import type { ArchiveOrigin, ArchivePosition } from '#protocol/member.ts';
import { fetchBackup, type RestoreContext, replicateBackup } from './restore-load.ts';

const pollMs = 100;
const retryMs = 2000;
const clusterIdBytes = 4;

interface NodeOptions {
  readonly config: NodeConfig;
  readonly storeFile: FileReader;
  readonly effects: NodeEffects;
  readonly log: Logger;
}

/** What the node that creates a cluster has chosen. */
export interface RebuildPlan {
  readonly origin: ArchiveOrigin;
  /** The predecessor's database, unless the store is empty. */
  readonly source: RestoreSource | undefined;
}

/**
 * Finds, fetches and verifies the newest state, and announces the new cluster in the store.
 *
 * @throws CodedError unless the store is empty or that state is usable; nothing was created
 */
export const planRebuild = async (options: NodeOptions): Promise<RebuildPlan> => {
  const { effects, log } = options;
  const store = storeOf(options);
  using cleanUp = new DisposableStack();
  const job = startFetchJob({ waiting: (message) => log.warn(message) });
  cleanUp.defer(job.release);
  const predecessor = await job.calls.findPredecessor({ store });
  // The ID in the certificates may also be that of the predecessor, or of a copy.
  const cluster = Buffer.from(effects.random.bytes(clusterIdBytes)).toString('hex');
  if (predecessor === undefined) log.info({ cluster }, 'the store is empty: starting without data');
  else log.info({ cluster, predecessor }, 'rebuilding the cluster from its store');
  using onFailure = new DisposableStack();
  const source = predecessor && (await fetchState(options, predecessor).catch(refuseStart));
  onFailure.defer(() => source?.release());
  await job.calls.announce({ store, cluster });
  onFailure.move();
  return { origin: { cluster, isStarting: true, ...(predecessor && { predecessor }) }, source };
};

const refuseStart = (thrown: unknown): never => {
  const { code, message, details } = toCodedError(thrown);
  throw new CodedError(code, `the newest state in the store cannot be restored: ${message}`, {
    hint: `If that cannot be repaired, start with an empty store and use stockade restore. ${details.hint ?? ''}`,
  });
};

const noStoreError = (): CodedError =>
  new CodedError('config_invalid', 'this node has no backup.auto.store', {
    hint: 'Give every voter the same backup settings.',
  });

const storeOf = ({ config, storeFile }: NodeOptions) => {
  const { store } = config.backup.auto;
  if (store === undefined) throw noStoreError();
  return readStoreSettings(store, storeFile);
};

const fetchState = (options: NodeOptions, { cluster, timeline, index }: ArchivePosition) => {
  const target = { cluster, timeline, before: index + 1 };
  const origin: BackupOrigin = { kind: 'store', store: storeOf(options), target };
  return fetchBackup(options.config.node.data, origin, options.log);
};

export interface RebuildOptions extends NodeOptions, RestoreContext {
  readonly source: RestoreSource | undefined;
  readonly members: Pick<Members, 'latest' | 'committed'>;
  readonly records: Pick<RecordChanges, 'edit'>;
  /** Whether the store has this cluster's record and a backup. */
  readonly isRecorded: () => boolean;
  readonly alarms: Alarms;
}

/** Completes a rebuild whenever this node leads. It does nothing in any other cluster. */
export class Rebuild {
  readonly #options: RebuildOptions;
  #source: RestoreSource | undefined;
  #stopped = false;

  constructor(options: RebuildOptions) {
    this.#options = options;
    this.#source = options.source;
  }

  /** The database does not have the predecessor's data yet. */
  get isLoading(): boolean {
    return this.#origin?.predecessor !== undefined && this.#options.feed.schemaIndex === 0;
  }

  /** While this is true, the node is not ready and accepts no writes. */
  get isPending(): boolean {
    const { committed } = this.#options.members;
    return this.isLoading || this.#isStarting || committed.origin?.isStarting === true;
  }

  /** Never rejects. */
  async run(): Promise<void> {
    const { members, leadership, alarms } = this.#options;
    while (!this.#stopped && (this.isPending || members.latest.record.members.length === 0)) {
      try {
        if (leadership.isLeader && this.#isStarting) await this.#step();
        alarms.clear('rebuild_failed');
        await sleep(pollMs);
      } catch (thrown) {
        if (this.#stopped) break;
        const text = `the cluster is not rebuilt yet: ${describeFailure(thrown)}`;
        if (leadership.isLeader) alarms.raise('rebuild_failed', text);
        await sleep(retryMs);
      }
    }
    alarms.clear('rebuild_failed');
    this.#release();
  }

  stop(): void {
    this.#stopped = true;
    this.#release();
  }

  get #origin(): ArchiveOrigin | undefined {
    return this.#options.members.latest.record.origin;
  }

  get #isStarting(): boolean {
    return this.#origin?.isStarting === true;
  }

  async #step(): Promise<void> {
    const { leadership, writes, records, isRecorded, log } = this.#options;
    const predecessor = this.#origin?.predecessor;
    if (predecessor !== undefined && this.isLoading) {
      this.#source ??= await fetchState(this.#options, predecessor);
      // A leader's latest record is never out of date, but its database may be.
      const isWanted = (): boolean => !this.#stopped && leadership.isLeader && this.#isStarting;
      await replicateBackup(this.#source, writes, isWanted, log).catch((error: unknown) => {
        // The process that holds the file has exited.
        if (toCodedError(error).code === 'storage_failed') this.#release();
        throw error;
      });
      this.#release();
      // The reply may come before the database reports the change.
      await pollUntil(() => !this.isLoading || this.#stopped, retryMs, this.#options.effects.clock);
      return;
    }
    // Without a store, the first backup would never come.
    if (this.#options.config.backup.auto.store === undefined) throw noStoreError();
    if (!isRecorded()) return;
    await records.edit(({ origin, ...record }) => ({
      ...record,
      ...(origin && { origin: { ...origin, isStarting: false } }),
    }));
    log.info('the store has a backup of the new cluster, which now accepts writes');
  }

  #release(): void {
    this.#source?.release();
    this.#source = undefined;
  }
}
