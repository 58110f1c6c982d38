// Builds a node's archiver, its watch of the store, and its schedules of backups and drills.
//
// A store holds backups, which are copies of the database, and segments, which are parts of the
// log. A backup and the segments after it give the database at any later entry. The leader stores
// both (scheduled/, archive/), checks that they are still there (watch/), and tries them (drill/).
// Followers only check that they have the same store (sharing/). Throughout this directory:
//
// - The names of the objects say what can be restored (store/catalog.ts). There is no index that
//   could be out of date, and a node needs no private key to continue or prune its archive.
// - A store has no locks, so a second writer is detected, not prevented: a copy of a node (forks/),
//   or another cluster (lineage/). Nothing expires then, and no restore guesses (restore/).
// - Only child processes reach the store, and only confined ones open a database (sqlite/).

import type { NodeEffects } from '#base/io/effects.ts';
import type { FileReader } from '#base/io/file-system.ts';
import type { NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import type { ArchiveOrigin, DeniedRecord } from '#protocol/member.ts';
import type { Raft } from '#raft/raft.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import { startArchiveJob } from './archive/archive-process.ts';
import { Archiver, type ArchiverOptions } from './archive/archiver.ts';
import { Drills } from './drill/drills.ts';
import type { ArchiveIdentity } from './lineage/records.ts';
import { ScheduledBackups } from './scheduled/scheduled-backups.ts';
import { SharedStore } from './sharing/shared-store.ts';
import type { Retention } from './store/catalog.ts';
import { readNodeStore } from './store/open-store.ts';
import { StoreWatch } from './watch/store-watch.ts';

export interface BackupsOptions
  extends Omit<ArchiverOptions, 'identity' | 'store' | 'startJob' | keyof NodeEffects> {
  readonly raft: ArchiverOptions['raft'] & Pick<Raft, 'termAt'>;
  readonly config: NodeConfig;
  readonly identity: Pick<DirectoryIdentity, 'cluster' | 'name'>;
  /** From the latest cluster record. */
  readonly origin: () => ArchiveOrigin | undefined;
  /** From the committed one. */
  readonly denied: () => readonly DeniedRecord[];
  /** Whether this node is a voter, and not the leader. */
  readonly isFollower: () => boolean;
  readonly feed: Pick<ApplyFeed, 'on' | 'settledIndex' | 'clusterClock'>;
  /** Has the store file, and the CA that it names. */
  readonly storeFile: FileReader;
  readonly effects: NodeEffects;
}

const unsetRetention = ({ givenTexts }: NodeConfig): readonly (keyof Retention)[] => [
  ...('backup.auto.keepFor' in givenTexts ? [] : (['periodMs'] as const)),
  ...('backup.auto.keep' in givenTexts ? [] : (['count'] as const)),
];

/** Returns undefined if not configured. @throws CodedError `config_invalid`, `file_permissions` */
export const openBackups = ({
  config,
  identity,
  origin,
  denied,
  storeFile,
  effects,
  ...node
}: BackupsOptions) => {
  const { store: path, interval, compress, vacuum, readBack, keep, keepFor } = config.backup.auto;
  if (path === undefined || interval === undefined) return undefined;
  const { intervalMax: intervalMaxMs } = config.backup.auto;
  // A follower learns its origin from the log, before it can lead.
  const archiveIdentity = (): ArchiveIdentity => {
    const { cluster = identity.cluster, predecessor } = origin() ?? {};
    const keepsRecord = config.backup.auto.rebuild || origin() !== undefined;
    return { cluster, record: keepsRecord ? { predecessor } : undefined };
  };
  const store = () => readNodeStore(path, config.node, storeFile);
  const context = { ...node, ...effects, identity: archiveIdentity, store };
  const startJob = () => {
    const job = startArchiveJob();
    // If the process has exited, the archiver's first call reports that.
    job.calls.fitCollectionsToBudget(config.node.memoryBytes / 2).catch(() => undefined);
    return job;
  };
  const archiver = new Archiver({ ...context, startJob });
  const task = {
    directory: config.node.data,
    node: identity.name,
    compress,
    vacuum,
    readBack,
    keep: { count: keep, periodMs: keepFor, unset: unsetRetention(config) },
    intervalMs: interval,
    intervalMaxMs,
  };
  const denyList = () => ({ index: node.raft.commitIndex, denied: denied() });
  const watch = new StoreWatch({ ...context, archiver, keepForMs: keepFor, denyList });
  const scheduled = new ScheduledBackups({ ...context, task, archiver, watch });
  const { drillInterval: intervalMs } = config.backup.auto;
  const drills =
    intervalMs === undefined
      ? undefined
      : new Drills({
          ...context,
          dataDirectory: config.node.data,
          intervalMs,
          intervalMaxMs,
          archiver,
          watch,
        });
  const sharing = new SharedStore({
    ...context,
    leader: () => node.raft.softState.leader,
    archive: () => archiver.status(),
  });
  return {
    archiver,
    scheduled,
    sharing,
    watch,
    /** The sections of `/status`. */
    status: () => ({
      backups: { ...scheduled.status(), ...watch.status(), drill: drills?.status() ?? null },
      archive: archiver.status(),
    }),
    /** For `/metrics`. */
    samples: () => [scheduled, archiver, watch, drills].flatMap((part) => part?.samples() ?? []),
  };
};
