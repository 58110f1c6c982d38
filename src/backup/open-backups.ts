// Builds a node's archiver, its watch of the store, and its schedules of backups and drills.
import type { NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#data-directory/identity-file.ts';
import type { NodeEffects } from '#io/effects.ts';
import type { ArchiveOrigin } from '#protocol/member.ts';
import type { Raft } from '#raft/raft.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import { Archiver, type ArchiverOptions } from './archive/archiver.ts';
import { Drills } from './drill/drills.ts';
import type { ArchiveIdentity } from './lineage/records.ts';
import { ScheduledBackups } from './scheduled/scheduled-backups.ts';
import { readStoreSettings } from './store/open-store.ts';
import { StoreWatch } from './watch/store-watch.ts';

export interface BackupsOptions extends Omit<ArchiverOptions, 'cluster' | 'store' | 'clock'> {
  readonly raft: ArchiverOptions['raft'] & Pick<Raft, 'termAt'>;
  readonly config: NodeConfig;
  readonly identity: Pick<DirectoryIdentity, 'cluster' | 'name'>;
  /** From the latest cluster record. */
  readonly origin: () => ArchiveOrigin | undefined;
  readonly feed: Pick<ApplyFeed, 'on' | 'settledIndex'>;
  readonly effects: NodeEffects;
}

/** Returns undefined if not configured. @throws CodedError `config_invalid`, `file_permissions` */
export const openBackups = ({ config, identity, origin, effects, ...node }: BackupsOptions) => {
  const { store: path, interval, compress, vacuum, readBack, keep, keepFor } = config.backup.auto;
  if (path === undefined || interval === undefined) return undefined;
  const { files, clock } = effects;
  // A follower learns its origin from the log, before it can lead.
  const archiveIdentity = (): ArchiveIdentity => {
    const { cluster = identity.cluster, predecessor } = origin() ?? {};
    const keepsRecord = config.backup.auto.rebuild || origin() !== undefined;
    return { cluster, record: keepsRecord ? { predecessor } : undefined };
  };
  const cluster = (): string => archiveIdentity().cluster;
  const store = () => readStoreSettings(path, files);
  // An invalid store file stops the start.
  store();
  const archiver = new Archiver({ ...node, cluster, store, clock });
  const task = {
    directory: config.node.data,
    node: identity.name,
    compress,
    vacuum,
    readBack,
    keep: { count: keep, periodMs: keepFor },
    intervalMs: interval,
  };
  const { raft, feed, mayRun, alarms, log } = node;
  const watch = new StoreWatch({
    archiver,
    identity: archiveIdentity,
    keepForMs: keepFor,
    mayRun,
    alarms,
    clock,
  });
  const scheduled = new ScheduledBackups({
    store,
    task,
    identity: archiveIdentity,
    archiver,
    watch,
    raft,
    feed,
    mayRun,
    alarms,
    clock,
    log,
  });
  const { drillInterval } = config.backup.auto;
  const drills =
    drillInterval === undefined
      ? undefined
      : new Drills({
          cluster,
          dataDirectory: config.node.data,
          intervalMs: drillInterval,
          store,
          archiver,
          watch,
          mayRun,
          alarms,
          effects,
          log,
        });
  return {
    archiver,
    watch,
    /** The sections of `/status`. */
    status: () => ({
      backups: { ...scheduled.status(), ...watch.status(), drill: drills?.status() ?? null },
      archive: archiver.status(),
    }),
    /** For `/metrics`. */
    samples: () => [scheduled, archiver, watch, drills].flatMap((part) => part?.samples() ?? []),
    stop: (): void => {
      drills?.stop();
      watch.stop();
      scheduled.stop();
      archiver.stop();
    },
  };
};
