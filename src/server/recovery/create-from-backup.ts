// Creates a cluster from a backup, for `backup.auto.rebuild` and `restore.auto`. Its first entry is
// a snapshot, which Raft sends to the other members:
//
// 1. The creator fetches and checks the backup, and stores it as a generation that is not in use.
// 2. It stores the first configuration, and records the snapshot in its log. That record is the
//    commit point. A start that finds an empty log begins again with step 1.
// 3. The start goes on like that of a follower which has stopped while it installed a snapshot.
//
// A node with an empty log votes but cannot campaign, so every leader has the data. And a node
// acknowledges entry 2 only when it has the snapshot, so nothing commits before a majority does.

import { join } from 'node:path';
import type { BackupOrigin, RestoreFileInfo } from '#backup/restore/fetch-main.ts';
import { startFetchJob } from '#backup/restore/fetch-process.ts';
import { describeOtherEngines } from '#backup/restore/other-engines.ts';
import { ProgressReporter } from '#backup/restore/progress-reporter.ts';
import type { StoreSettings } from '#backup/store/backup-store.ts';
import { backupFrom } from '#backup/store/object-names.ts';
import { readStoreSettings } from '#backup/store/open-store.ts';
import { CodedError, toCodedError } from '#base/errors.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { type FileReader, removeDurably } from '#base/io/file-system.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import { chosenSettings } from '#config/recorded-settings.ts';
import { describeRebuiltIndexes } from '#db/sqlite/damage.ts';
import { buildGeneration, snapshotGeneration } from '#db/storage/generations.ts';
import type { OpenWriter } from '#db/workers/writer/writer-main.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import type { ArchiveOrigin, DeniedRecord, MemberRecord } from '#protocol/member.ts';
import { commitFirstSnapshot, hasEmptyLog } from '#replication/consensus.ts';
import { backupStoreOf, startsFromBackup } from './rebuild.ts';

const progressIntervalMs = 5000;
const clusterIdBytes = 4;
const missingDenials =
  'the backup comes without a deny list: if this cluster trusts a CA of the old one, repeat its denials with stockade deny';

export interface CreationOptions {
  readonly config: NodeConfig;
  readonly identity: DirectoryIdentity;
  /** The initial members, if this node was chosen to create the cluster. */
  readonly members: readonly MemberRecord[] | undefined;
  readonly database: Pick<OpenWriter, 'appliedIndex' | 'schemaIndex'>;
  readonly supervisor: Pick<WriterSupervisor, 'removeLeftovers'>;
  readonly storeFile: FileReader;
  readonly effects: NodeEffects;
  readonly log: Logger;
}

/** What a new cluster begins with. */
interface Beginning {
  readonly origin?: ArchiveOrigin;
  /** Set if the generation of the first snapshot has been stored. */
  readonly backup?: RestoreFileInfo | undefined;
  readonly denied?: readonly DeniedRecord[];
}

/** A stored generation, and the deny list that the cluster inherits with it. */
interface Restored {
  readonly backup: RestoreFileInfo;
  readonly denied: readonly DeniedRecord[];
}

/**
 * Does nothing unless this start creates a cluster, and the settings name a backup. It changes
 * identity.json. If there is no data to restore, the log stays empty, and the caller puts the
 * returned origin into an ordinary first entry.
 *
 * @throws CodedError if the backup is unusable; nothing was created
 */
export const createFromBackup = async (
  options: CreationOptions,
): Promise<ArchiveOrigin | undefined> => {
  const { config, identity, members, database, supervisor, effects, log } = options;
  if (!startsFromBackup(config)) return undefined;
  const mayCreate = members !== undefined && database.appliedIndex === 0;
  const creates = mayCreate && (await hasEmptyLog(options));
  refuseUnfinishedRestore(options, creates);
  if (!creates) return undefined;
  // An earlier attempt may have left copies of the database.
  await supervisor.removeLeftovers(true);
  const begin = config.backup.auto.rebuild ? beginRebuild : beginRestore;
  const { backup, ...record } = await begin(options);
  if (backup === undefined) return record.origin;
  await commitFirstSnapshot({ config, identity, effects }, { members, ...record }, backup.settings);
  log.info(backup, 'the cluster was initialized from a backup');
  return undefined;
};

/** Up to release 1.5, this file marked a cluster that had yet to get its backup through the log. */
const refuseUnfinishedRestore = (options: CreationOptions, creates: boolean): void => {
  const { config, database, effects } = options;
  const marker = join(config.node.data, 'restore-pending');
  if (effects.files.status(marker) === undefined) return;
  if (!creates && database.schemaIndex === 0) {
    throw new CodedError('config_invalid', 'an earlier release has not finished restore.auto', {
      hint: 'Let that release finish it, or start all nodes with empty data directories.',
    });
  }
  removeDurably(marker, effects.files);
};

const beginRestore = async (options: CreationOptions): Promise<Beginning> => {
  const { config, effects, log } = options;
  const { file = '', store, name, cluster, to, before, onFailure } = config.restore.auto;
  const target = { name, cluster, to, before: before || undefined };
  let restored: Restored;
  try {
    const origin: BackupOrigin =
      store === undefined
        ? { kind: 'file', path: file }
        : { kind: 'store', store: readStoreSettings(store, effects.files), target };
    restored = await storeGeneration(options, origin);
  } catch (error) {
    if (!(error instanceof CodedError) || onFailure === 'refuse') throw error;
    log.error({ err: error }, 'the backup could not be restored: starting with an empty database');
    return {};
  }
  requireChosenForeignKeys(config, restored.backup);
  return restored;
};

/** A file's application may or may not expect foreign keys, and the choice is final. */
const requireChosenForeignKeys = (config: NodeConfig, backup: RestoreFileInfo): void => {
  if ((backup.settings ?? chosenSettings(config).foreignKeys) !== undefined) return;
  throw new CodedError(
    'config_invalid',
    `${backup.name} does not record whether foreign keys are enforced, and db.foreignKeys is not set`,
    {
      hint: 'Set db.foreignKeys to true or false, as the application expects, and start again. It cannot be changed later.',
    },
  );
};

/** Takes the newest state of the node's own store, and announces the new cluster there. */
const beginRebuild = async (options: CreationOptions): Promise<Beginning> => {
  const { config, storeFile, effects, log } = options;
  const store = (): StoreSettings => readStoreSettings(backupStoreOf(config), storeFile);
  using job = startFetchJob({ waiting: (message) => log.warn(message) });
  const predecessor = await job.calls.findPredecessor({ store: store() });
  // The ID in the certificates may also be that of the predecessor, or of a copy.
  const cluster = Buffer.from(effects.random.bytes(clusterIdBytes)).toString('hex');
  let restored: Restored | undefined;
  if (predecessor === undefined) log.info({ cluster }, 'the store is empty: starting without data');
  else {
    log.info({ cluster, predecessor }, 'rebuilding the cluster from its store');
    const { index, ...history } = predecessor;
    const target = { ...history, before: index + 1 };
    const origin: BackupOrigin = { kind: 'store', store: store(), target };
    restored = await storeGeneration(options, origin).catch(refuseRebuild);
  }
  await job.calls.announce({ store: store(), cluster });
  return {
    ...restored,
    origin: { cluster, isStarting: true, ...(predecessor && { predecessor }) },
  };
};

const refuseRebuild = (thrown: unknown): never => {
  const { code, message, details } = toCodedError(thrown);
  throw new CodedError(code, `the newest state in the store cannot be restored: ${message}`, {
    hint: `If that cannot be repaired, start with an empty store and use stockade restore. ${details.hint ?? ''}`,
  });
};

/** @throws CodedError `store_failed`, `backup_invalid`, `not_found`, `disk_full`, `bad_request` */
const storeGeneration = async (
  { config, identity, effects: { files }, log }: CreationOptions,
  origin: BackupOrigin,
): Promise<Restored> => {
  const directory = config.node.data;
  using progress = new ProgressReporter(progressIntervalMs, (line) =>
    log.info(`restoring: ${line}`),
  );
  using job = startFetchJob({
    progress: progress.update,
    waiting: (message) => log.warn(message),
    outdated: (reason) => log.warn(reason),
  });
  const owner = { cluster: identity.cluster, ...chosenSettings(config) };
  const { path, objections, ...backup } = await job.calls.fetch({ directory, origin, owner });
  const { name, otherEngines = [], rebuiltTables } = backup;
  log.info({ name }, 'fetched and verified the backup to restore');
  if (otherEngines.length > 0) log.warn(describeOtherEngines(otherEngines));
  if (rebuiltTables.length > 0) log.warn(describeRebuiltIndexes(rebuiltTables));
  for (const objection of objections) log.warn(objection);
  const cluster = backupFrom(name)?.cluster ?? '';
  const denied =
    origin.kind === 'store'
      ? await job.calls.readDenials({ store: origin.store, cluster })
      : undefined;
  if (denied === undefined) log.warn(missingDenials);
  else log.info({ denied: denied.length }, 'the deny list was taken from the store');
  buildGeneration(directory, snapshotGeneration(1, 1), files, (to) => files.rename(path, to));
  return { backup, denied: denied ?? [] };
};
