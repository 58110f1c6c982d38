// Drives the switch to data format 3. The leader commits it, and each node then has its writer
// erase the database's copy of the members and users.
// replication/configuration-store.ts makes the switch itself.

import type { Logger } from '#base/telemetry/logger.ts';
import { dataFormat, oldestDataFormat } from '#base/version.ts';
import type { WriterProcess } from '#db/workers/writer/writer-process.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import type { Raft } from '#raft/raft.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { ConfigurationStore } from '#replication/configuration-store.ts';
import type { LeaderTasks } from '#replication/leader-tasks.ts';
import type { Members } from './members.ts';
import type { RecordChanges } from './record-changes.ts';

const intervalMs = 150;

export interface FormatSwitchOptions {
  readonly raft: Pick<Raft, 'softState' | 'termAt'>;
  readonly members: Pick<Members, 'latest'>;
  readonly records: Pick<RecordChanges, 'busy' | 'edit'>;
  readonly configurations: Pick<ConfigurationStore, 'isSwitched'>;
  readonly tasks: LeaderTasks;
  readonly feed: Pick<ApplyFeed, 'on' | 'appliedIndex'>;
  readonly supervisor: Pick<WriterSupervisor, 'current'>;
  readonly log: Pick<Logger, 'info'>;
}

/** The section `store.format` of `/status`. */
export interface FormatStatus {
  /** The format of this node's data directory. */
  readonly version: number;
  /** The newest format of this release. */
  readonly supported: number;
  /** Whether the files of the database were found free of members and users. */
  readonly database_cleared: boolean;
}

export class FormatSwitch {
  readonly #options: FormatSwitchOptions;
  /** The last writer that has confirmed the erasure. A new one may have opened an older file. */
  #clearedBy: WriterProcess | undefined;

  constructor(options: FormatSwitchOptions) {
    this.#options = options;
    const { tasks, raft, members, records, configurations, supervisor, feed } = options;
    tasks.add({
      mayRun: () =>
        raft.softState.role === 'leader' && members.latest.record.dataFormat !== dataFormat,
      // If this release cannot apply a write of the older one, going back is the only remedy.
      isReady: () => !records.busy && raft.termAt(feed.appliedIndex) === raft.softState.term,
      run: () => this.#propose(),
      failure: 'the switch of the data format failed',
    });
    const erasure = tasks.add({
      isReady: () => configurations.isSwitched && supervisor.current !== this.#clearedBy,
      run: () => this.#erase(),
      failure: 'members and users remain in the database',
    });
    feed.on('opened', () => erasure.runNow());
  }

  status(): FormatStatus {
    const { configurations, supervisor } = this.#options;
    return {
      version: configurations.isSwitched ? dataFormat : oldestDataFormat,
      supported: dataFormat,
      database_cleared: supervisor.current !== undefined && supervisor.current === this.#clearedBy,
    };
  }

  async #propose(): Promise<number> {
    await this.#options.records.edit((record) => ({ ...record, dataFormat }));
    return intervalMs;
  }

  async #erase(): Promise<number> {
    const { supervisor, log } = this.#options;
    const writer = supervisor.current;
    // The supervisor reports a writer that fails, and the next one is asked again.
    if (!(await writer?.calls.eraseConfiguration().catch(() => false))) return intervalMs;
    if (this.#clearedBy === undefined) {
      log.info({ dataFormat }, 'members and users are kept outside the database');
    }
    this.#clearedBy = writer;
    return 0;
  }
}
