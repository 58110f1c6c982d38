// Drives the switch to data format 3. The leader commits it once every member supports it, and each
// node then has its writer erase the database's copy of the members and users.
// replication/configuration-store.ts makes the switch itself.

import type { PeerFormats } from '#cluster/peers/peer-formats.ts';
import type { Raft } from '#raft/raft.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { ConfigurationStore } from '#replication/configuration-store.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { Transport } from '#transport/transport.ts';
import { dataFormat, oldestDataFormat } from '#version.ts';
import type { WriterProcess } from '#workers/writer/writer-process.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';
import type { Members } from './members.ts';
import type { RecordChanges } from './record-changes.ts';

export interface FormatSwitchOptions {
  readonly self: string;
  readonly raft: Pick<Raft, 'softState' | 'termAt'>;
  readonly members: Pick<Members, 'all' | 'latest'>;
  readonly records: Pick<RecordChanges, 'busy' | 'edit'>;
  readonly configurations: Pick<ConfigurationStore, 'isSwitched'>;
  readonly formats: Pick<PeerFormats, 'isSupportedBy'>;
  readonly transport: Pick<Transport, 'isUp'>;
  readonly feed: Pick<ApplyFeed, 'on' | 'appliedIndex'>;
  readonly supervisor: Pick<WriterSupervisor, 'current'>;
  readonly log: Pick<Logger, 'info' | 'warn'>;
}

/** The section `store.format` of `/status`. */
export interface FormatStatus {
  /** The format of this node's data directory. */
  readonly version: number;
  /** The newest format of this release. */
  readonly supported: number;
  /** The members that delay the switch, because they run an older release or are unreachable. */
  readonly waiting_for: readonly string[];
  /** Whether the files of the database were found free of members and users. */
  readonly database_cleared: boolean;
}

export class FormatSwitch {
  readonly #options: FormatSwitchOptions;
  /** The last writer that has confirmed the erasure. A new one may have opened an older file. */
  #clearedBy: WriterProcess | undefined;
  #isErasing = false;

  constructor(options: FormatSwitchOptions) {
    this.#options = options;
    options.feed.on('opened', () => void this.#erase());
  }

  status(): FormatStatus {
    const { configurations, supervisor } = this.#options;
    const { isSwitched } = configurations;
    return {
      version: isSwitched ? dataFormat : oldestDataFormat,
      supported: dataFormat,
      waiting_for: isSwitched ? [] : this.#delayingMembers(),
      database_cleared: supervisor.current !== undefined && supervisor.current === this.#clearedBy,
    };
  }

  /** Call it periodically. */
  poll(): void {
    void this.#erase();
    void this.#propose();
  }

  /** A member that is not connected may have returned to the older release. */
  #delayingMembers(): readonly string[] {
    const { self, members, formats, transport } = this.#options;
    return members.all
      .map(({ name }) => name)
      .filter((name) => name !== self && !(transport.isUp(name) && formats.isSupportedBy(name)));
  }

  async #propose(): Promise<void> {
    const { raft, members, records, feed, log } = this.#options;
    if (members.latest.record.dataFormat === dataFormat) return;
    if (raft.softState.role !== 'leader' || records.busy) return;
    if (this.#delayingMembers().length > 0) return;
    // If this release cannot apply a write of the older one, going back is the only remedy.
    if (raft.termAt(feed.appliedIndex) !== raft.softState.term) return;
    try {
      // The change may have to wait, so the members are checked again.
      await records.edit((record) =>
        this.#delayingMembers().length > 0 ? record : { ...record, dataFormat },
      );
    } catch (error) {
      log.warn({ err: error }, 'the switch of the data format failed; will retry');
    }
  }

  async #erase(): Promise<void> {
    const { configurations, supervisor, log } = this.#options;
    const writer = supervisor.current;
    if (!configurations.isSwitched || this.#isErasing) return;
    if (writer === undefined || writer === this.#clearedBy) return;
    this.#isErasing = true;
    // The supervisor reports a writer that fails, and the next one is asked again.
    const isErased = await writer.calls.eraseConfiguration().catch(() => false);
    this.#isErasing = false;
    if (!isErased) return;
    if (this.#clearedBy === undefined) {
      log.info({ dataFormat }, 'members and users are kept outside the database');
    }
    this.#clearedBy = writer;
  }
}
