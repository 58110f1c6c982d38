// From settings to scheduled backups.

import type { StoreSettings } from '#backup/store/backup-store.ts';
import { readStoreSettings } from '#backup/store/open-store.ts';
import type { NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#data-directory/identity-file.ts';
import type { NodeEffects } from '#io/effects.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Logger } from '#telemetry/logger.ts';
import { version } from '#version.ts';
import { ScheduledBackups } from './scheduled-backups.ts';

/** What they are opened with. */
export interface OpenScheduledOptions {
  readonly config: NodeConfig;
  readonly effects: NodeEffects;
  readonly identity: DirectoryIdentity;
  readonly log: Logger;
  readonly alarms: Alarms;
  readonly mayRun: () => boolean;
  readonly monotonicMs: () => number;
}

/** Undefined: none are configured. @throws CodedError `config_invalid`, `file_permissions` */
export const openScheduledBackups = (
  options: OpenScheduledOptions,
): ScheduledBackups | undefined => {
  const { config, effects, identity, log, alarms, mayRun, monotonicMs } = options;
  if (config.backup === undefined) return undefined;
  const { storeFile, intervalMs, compress, vacuum, readBack, keep } = config.backup;
  const store = (): StoreSettings => readStoreSettings(storeFile, effects.files);
  const { name: node, cluster } = identity;
  return new ScheduledBackups({
    store,
    task: {
      directory: config.node.data,
      ...{ cluster, node, version, compress, vacuum, readBack, keep, intervalMs },
    },
    ...{ alarms, log, mayRun, monotonicMs },
    wallMs: () => effects.clock.wallMs(),
  });
};
