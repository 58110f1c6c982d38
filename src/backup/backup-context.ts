// What the archiver, the watch of the store, and the schedules of backups and drills share.
import type { NodeEffects } from '#base/io/effects.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { LeaderTasks } from '#replication/leader-tasks.ts';
import type { ArchiveIdentity } from './lineage/records.ts';
import type { StoreSettings } from './store/backup-store.ts';

export interface BackupContext extends NodeEffects {
  /** Has the ID in the names of the objects. It is known while `mayRun`. */
  readonly identity: () => ArchiveIdentity;
  /**
   * Called for each use, so that new credentials or recipients need no restart.
   * @throws CodedError `config_invalid`
   */
  readonly store: () => StoreSettings;
  /** Whether this node is the leader and its data can be trusted. */
  readonly mayRun: () => boolean;
  readonly tasks: LeaderTasks;
  readonly alarms: Alarms;
  readonly log: Logger;
}
