// Builds a node's archiver and its schedule of backups from the configuration.
import type { NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#data-directory/identity-file.ts';
import type { NodeEffects } from '#io/effects.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import { Archiver, type ArchiverOptions } from './archive/archiver.ts';
import { ScheduledBackups } from './scheduled/scheduled-backups.ts';
import { readStoreSettings } from './store/open-store.ts';

export interface BackupsOptions extends Omit<ArchiverOptions, 'cluster' | 'store' | 'clock'> {
  readonly config: NodeConfig;
  readonly identity: DirectoryIdentity;
  readonly feed: ApplyFeed;
  readonly effects: NodeEffects;
}

/** Returns undefined if not configured. @throws CodedError `config_invalid`, `file_permissions` */
export const openBackups = ({ config, identity, effects, ...node }: BackupsOptions) => {
  const { store: path, interval, compress, vacuum, readBack, keep, keepFor } = config.backup.auto;
  if (path === undefined || interval === undefined) return undefined;
  const { files, clock } = effects;
  const { cluster, name } = identity;
  const store = () => readStoreSettings(path, files);
  // An invalid store file stops the start.
  store();
  const archiver = new Archiver({ ...node, cluster, store, clock });
  const task = {
    directory: config.node.data,
    cluster,
    node: name,
    compress,
    vacuum,
    readBack,
    keep: { count: keep, periodMs: keepFor },
    intervalMs: interval,
  };
  const { feed, mayRun, alarms, log } = node;
  const scheduled = new ScheduledBackups({
    store,
    task,
    archiver,
    feed,
    mayRun,
    alarms,
    clock,
    log,
  });
  return {
    archiver,
    scheduled,
    stop: (): void => {
      scheduled.stop();
      archiver.stop();
    },
  };
};
