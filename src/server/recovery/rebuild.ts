// What is left to do once a cluster has been created from a backup (create-from-backup.ts).
//
// With `backup.auto.rebuild`, no node accepts a write until the store has a backup of the new
// cluster. A cluster that dies earlier has no data of its own, and the next one ignores it.

import { CodedError } from '#base/errors.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { lostCreatorAdvice } from '#cluster/bootstrap/initial-configuration.ts';
import type { Members } from '#cluster/membership/members.ts';
import type { RecordChanges } from '#cluster/membership/record-changes.ts';
import type { NodeConfig } from '#config/config.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { renderBits } from '#protocol/outcome.ts';
import type { Raft } from '#raft/raft.ts';
import { logIndex } from '#raft/types.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { LeaderTasks } from '#replication/leader-tasks.ts';
import type { DurableLog } from '#replication/raft-log/durable-log.ts';
import type { Transport } from '#replication/transport/transport.ts';
import type { WritePath } from '#replication/write-path.ts';

const pollMs = 100;
const retryMs = 2000;
/** Longer than a restart of the creator takes. */
const creatorWaitMs = 10_000;
const scanBytesMax = 64 * 1024;

/** The first entry of a leader. Once it is applied, a majority has what the cluster began with. */
export const confirmingIndex = 2;

/** Whether the settings have a new cluster begin with a backup. */
export const startsFromBackup = ({ backup, restore }: NodeConfig): boolean =>
  backup.auto.rebuild || (restore.auto.file ?? restore.auto.store) !== undefined;

/** The path of the store file. @throws CodedError `config_invalid` */
export const backupStoreOf = ({ backup }: NodeConfig): string => {
  if (backup.auto.store !== undefined) return backup.auto.store;
  throw new CodedError('config_invalid', 'this node has no backup.auto.store', {
    hint: 'Give every voter the same backup settings.',
  });
};

export interface RebuildOptions {
  readonly config: NodeConfig;
  readonly raft: Pick<Raft, 'softState' | 'lastIndex' | 'termAt'>;
  readonly raftLog: Pick<DurableLog, 'read'>;
  readonly feed: Pick<ApplyFeed, 'appliedIndex' | 'schemaIndex'>;
  /** Used directly, because the node may refuse other writes. */
  readonly writes: Pick<WritePath, 'submit'>;
  readonly members: Pick<Members, 'latest' | 'committed'>;
  readonly records: Pick<RecordChanges, 'edit'>;
  readonly transport: Pick<Transport, 'isUp'>;
  /** Whether the store has this cluster's record and a backup. */
  readonly isRecorded: () => boolean;
  readonly tasks: LeaderTasks;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly log: Logger;
}

/** Maintains the alarm `rebuild_failed`. It does nothing in a cluster that began otherwise. */
export class Rebuild {
  readonly #options: RebuildOptions;

  constructor(options: RebuildOptions) {
    const { config, raft, feed, tasks, alarms } = options;
    this.#options = options;
    tasks.add({
      mayRun: () => raft.softState.role === 'leader',
      isReady: () => raft.termAt(feed.appliedIndex) === raft.softState.term,
      run: () => this.#lead(),
      retry: { firstMs: retryMs },
      failure: 'the cluster is not rebuilt yet',
      alarms: ['rebuild_failed'],
    });
    if (!startsFromBackup(config) || raft.lastIndex > 0) return;
    tasks.add({
      mayRun: () => this.#hasLostCreator,
      firstDelayMs: creatorWaitMs,
      run: () => {
        alarms.raise(
          'rebuild_failed',
          `this node has no data yet, and no leader that could send it. Start the node that created the cluster. If that is lost for good, and all other nodes have this alarm, start them again with empty data directories; ${lostCreatorAdvice}`,
        );
        return Infinity;
      },
      failure: 'the creator of the cluster cannot be watched',
      alarms: ['rebuild_failed'],
    });
  }

  /** The database may lack what the cluster began with, or a majority may. */
  get isLoading(): boolean {
    return this.#options.feed.appliedIndex < confirmingIndex || this.#lacksPredecessor;
  }

  /** While this is true, the node is not ready and accepts no writes. */
  get isPending(): boolean {
    const { members, feed } = this.#options;
    if (this.#isStarting || members.committed.origin?.isStarting === true) return true;
    return this.#hasFirstSchema && feed.appliedIndex < confirmingIndex;
  }

  get #isStarting(): boolean {
    return this.#options.members.latest.record.origin?.isStarting === true;
  }

  /** Only a snapshot can bring a schema with entry 1. */
  get #hasFirstSchema(): boolean {
    return this.#options.feed.schemaIndex === 1;
  }

  /** Up to release 1.5, a leader sent the predecessor's data through the log. */
  get #lacksPredecessor(): boolean {
    const { members, feed } = this.#options;
    return members.latest.record.origin?.predecessor !== undefined && feed.schemaIndex === 0;
  }

  get #hasLostCreator(): boolean {
    const { config, raft, transport } = this.#options;
    const { term, leader } = raft.softState;
    // Other nodes may start while the creator still fetches the backup.
    const hasMetCreator = term > 0 || config.cluster.bootstrapExpect > 0;
    return raft.lastIndex === 0 && hasMetCreator && !(leader && transport.isUp(leader));
  }

  /** Returns the delay until the next run. */
  async #lead(): Promise<number> {
    const { config, records, isRecorded, alarms, log } = this.#options;
    if (this.#lacksPredecessor) {
      throw new CodedError(
        'not_ready',
        'an earlier release began it, and has not loaded the data',
        {
          hint: `Let a node of that release lead, or start all nodes with empty data directories; ${lostCreatorAdvice}.`,
        },
      );
    }
    if (this.#hasFirstSchema) await this.#ensureWrite();
    if (this.#isStarting) {
      // Without a store, the first backup would never come.
      backupStoreOf(config);
      if (isRecorded()) {
        await records.edit(({ origin, ...record }) => ({
          ...record,
          ...(origin && { origin: { ...origin, isStarting: false } }),
        }));
        log.info('the store has a backup of the new cluster, which now accepts writes');
      }
    }
    alarms.clear('rebuild_failed');
    return this.#isStarting ? pollMs : Infinity;
  }

  /**
   * Only entry 1 or a write proves that an archive is this cluster's (backup/forks/compare-log.ts).
   * With neither, an idle cluster would begin a timeline, and take a backup, at each start.
   */
  async #ensureWrite(): Promise<void> {
    const { raftLog, feed, writes } = this.#options;
    const entries = await raftLog.read(logIndex(confirmingIndex), scanBytesMax);
    if (entries.length === 0 || entries.some(({ kind }) => kind === 'command')) return;
    const sender = { user: '', requestId: '' };
    const command = encodeCommand({
      ...sender,
      texts: [],
      statements: [],
      transaction: false,
      changesSchema: false,
      schemaIndex: feed.schemaIndex,
    });
    const limits = { long: true, deadlineMs: Number.POSITIVE_INFINITY };
    const reply = await writes.submit({ ...sender, ...limits, command, render: renderBits.wanted });
    if (reply.kind === 'refused') throw new CodedError(reply.code, reply.message);
  }
}
