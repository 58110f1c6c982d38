// The process that fetches backups and drives the SQLite jobs that replay and verify them. When its
// IPC channel closes, it removes its files and exits.

import { basename } from 'node:path';
import { unpackBackup } from '#backup/fetch-backup.ts';
import { requireCompleteFile } from '#backup/incomplete-database.ts';
import { readDenials } from '#backup/lineage/denials.ts';
import { announceCluster, findPredecessor } from '#backup/lineage/predecessor.ts';
import { tryStore } from '#backup/sharing/try-store.ts';
import { confinedSqlite, type SqliteJob } from '#backup/sqlite/sqlite-job.ts';
import type { BackupStore, StoreSettings } from '#backup/store/backup-store.ts';
import { type Catalog, readCatalog } from '#backup/store/catalog.ts';
import { findUnarchived } from '#backup/store/damage.ts';
import { readIdentities, withPatientStore } from '#backup/store/open-store.ts';
import { commandPatienceMs, type Patience } from '#backup/store/patient-store.ts';
import { runUndo, type UndoChoice } from '#backup/undo/run-undo.ts';
import { CodedError, describeFailure } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import { openStream } from '#base/io/file-streams.ts';
import { cancellable, serveJob, toJobError } from '#base/ipc/job.ts';
import { newBackupPath, removeBackupFile } from '#db/backup/backup-path.ts';
import {
  type ChosenSettings,
  type ClusterSettings,
  settingsOfNewCluster,
} from '#db/storage/cluster-settings.ts';
import { syncFile } from '#db/storage/database-files.ts';
import {
  type ReplayOptions,
  type RestoredDatabase,
  type RestoreProgress,
  restoreTarget,
  restoreUnhashed,
  runPlanned,
} from './replay.ts';
import { describeRanges, type RestoreTarget, selectRuns } from './target.ts';
import { verifyStore } from './verify.ts';

/** Store settings can contain credentials, so they are never command-line arguments. */
export interface StoreOrigin {
  readonly store: StoreSettings;
  readonly target: RestoreTarget;
}

/** The source of a restore: a store or a local file. */
export type BackupOrigin =
  ({ readonly kind: 'store' } & StoreOrigin) | { readonly kind: 'file'; readonly path: string };

/** A fetched and verified backup. */
export interface RestoreFileInfo {
  readonly name: string;
  /** The last entry that was replayed, for a store. */
  readonly index?: number;
  /** For a store; see `RestoredDatabase`. */
  readonly otherEngines?: readonly string[];
  /** The settings of its cluster, if the backup records them. */
  readonly settings?: ClusterSettings | undefined;
  /** The tables whose indexes did not match them, and were rebuilt. */
  readonly rebuiltTables: readonly string[];
}

/** What the parent serves. */
export interface FetchEvents {
  progress(progress: RestoreProgress): void;
  /** One step of `verify` has succeeded, or failed. */
  verified(database: RestoredDatabase): void;
  failed(reason: string): void;
  /** The store is known to lack the cluster's newest writes. */
  outdated(reason: string): void;
  /** A request to the store has failed, and will be repeated. */
  waiting(message: string): void;
}

const { files } = systemEffects;
const patience: Patience = {
  limitMs: commandPatienceMs,
  onWait: (message) => parent.waiting(message),
};
/** The file of `fetch`. It is removed at the exit, unless the node has moved it. */
let preparedPath: string | undefined;

/** `path` is an unused name in a private directory. */
interface ReplayRequest {
  readonly path: string;
  readonly origin: StoreOrigin;
  /** See `ReplayOptions`. */
  readonly triesLoad?: boolean;
  readonly vacuums?: boolean;
}

/** Runs `use` on a store. If it fails, the error says what the store can restore. */
const withCatalog = async <Value>(
  { path, origin, triesLoad = false, vacuums = false }: ReplayRequest,
  signal: AbortSignal,
  use: (catalog: Catalog, target: RestoreTarget, options: ReplayOptions) => Promise<Value>,
): Promise<Value> => {
  const identities = readIdentities(origin.store.identityFile, files);
  const startSqlite = confinedSqlite(signal);
  const onProgress = (progress: RestoreProgress): void => {
    signal.throwIfAborted();
    parent.progress(progress);
  };
  const work = async (store: BackupStore): Promise<Value> => {
    const catalog = await readCatalog(store, origin.target.cluster);
    const options = { store, identities, path, effects: systemEffects, startSqlite, onProgress };
    return use(catalog, origin.target, { ...options, triesLoad, vacuums }).catch(
      (thrown: unknown) => {
        const { code, message, details } = toJobError(thrown);
        const hint = `${details.hint ?? ''} ${describeRanges(catalog)}`.trim();
        throw new CodedError(code, message, { hint });
      },
    );
  };
  return withPatientStore(origin.store, { ...patience, signal }, work);
};

const warnIfOutdated = (catalog: Catalog, target: RestoreTarget): void => {
  const runs = selectRuns(catalog, target);
  for (const { message } of findUnarchived({ ...catalog, runs })) parent.outdated(message);
};

const restore = (request: ReplayRequest, signal: AbortSignal): Promise<RestoredDatabase> =>
  withCatalog(request, signal, (catalog, target, options) => {
    warnIfOutdated(catalog, target);
    return restoreTarget(catalog, target, options);
  });

const undo = (request: ReplayRequest & { readonly choice: UndoChoice }, signal: AbortSignal) =>
  withCatalog(request, signal, (catalog, target, options) => {
    warnIfOutdated(catalog, target);
    return runUndo(catalog, target, request.choice, options);
  });

const verify = (request: ReplayRequest, signal: AbortSignal): Promise<void> =>
  withCatalog(request, signal, async (catalog, target, options) => {
    let faults = 0;
    for await (const result of verifyStore(catalog, target, options)) {
      if (result instanceof CodedError) {
        faults += 1;
        parent.failed(describeFailure(result));
      } else parent.verified(result);
    }
    if (faults > 0) throw new CodedError('backup_invalid', 'the store failed verification');
  });

/** Gives a job its database. `path` is an unused name outside the job's directory. */
const fetchFor = async (
  job: SqliteJob,
  origin: BackupOrigin,
  path: string,
  signal: AbortSignal,
): Promise<Omit<RestoreFileInfo, 'rebuiltTables'>> => {
  if (origin.kind === 'file') {
    await requireCompleteFile(origin.path);
    const { stream } = await openStream(origin.path);
    await unpackBackup(stream, undefined, job.path, files);
    await job.calls.check(job.path);
    return { name: basename(origin.path) };
  }
  const { name, index, otherEngines, settings } = await withCatalog(
    { path, origin },
    signal,
    (catalog, target, options) => {
      warnIfOutdated(catalog, target);
      return runPlanned(catalog, target, options, restoreUnhashed);
    },
  );
  files.rename(path, job.path);
  return { name, index, otherEngines, settings };
};

interface FetchRequest {
  /** The node's data directory. */
  readonly directory: string;
  readonly origin: BackupOrigin;
  /** The new cluster: the ID in its certificates, and what its operator has set. */
  readonly owner: ChosenSettings & { readonly cluster: string };
}

/** Fetches the backup, and leaves the first snapshot of a cluster at `path`, synced. */
const prepareFile = async (
  { directory, origin, owner }: FetchRequest,
  signal: AbortSignal,
): Promise<RestoreFileInfo & { readonly path: string; readonly objections: readonly string[] }> => {
  const path = newBackupPath({ dataDirectory: directory, ...systemEffects });
  preparedPath = path;
  await using converter = confinedSqlite(signal)({ directory: `${path}.convert` });
  const source = await fetchFor(converter, origin, path, signal);
  const converted = await converter.calls.convert(converter.path);
  await converter.moveResult(path);
  // A replay has dropped the record from its file, and reports it in `source`.
  const backup = { ...converted, ...source };
  // The backup may have taken over the process that converted it, so another checks the result.
  await using checker = confinedSqlite(signal)({ directory: `${path}.check` });
  files.rename(path, checker.path);
  const settings = settingsOfNewCluster(owner, backup.settings);
  const objections = await checker.calls.makeFirstSnapshot({
    path: checker.path,
    owner: { ...owner, ...settings },
  });
  await checker.moveResult(path);
  syncFile(path, files);
  return { ...backup, path, objections };
};

const service = {
  /** For a node that creates a cluster with `backup.auto.rebuild`. */
  findPredecessor: ({ store }: { store: StoreSettings }) =>
    withPatientStore(store, patience, (open) => findPredecessor(open, store.kind)),
  announce: ({ store, cluster }: { store: StoreSettings; cluster: string }) =>
    withPatientStore(store, patience, (open) =>
      announceCluster(open, cluster, systemEffects.clock.wallMs()),
    ),

  /** For a node that is about to create an empty cluster. Returns a name, if there is a backup. */
  findNewestBackup: async ({ store }: { store: StoreSettings }) => {
    let name: string | undefined;
    await tryStore(store, async (open) => {
      const { backups } = await readCatalog(open);
      name = backups.toSorted((left, right) => left.createdMs - right.createdMs).at(-1)?.name;
    });
    return name;
  },

  /** For a node that creates a cluster from a backup. */
  fetch: cancellable(prepareFile),
  readDenials: ({ store, cluster }: { store: StoreSettings; cluster: string }) =>
    withPatientStore(store, patience, (open) =>
      readDenials(open, cluster, readIdentities(store.identityFile, files)),
    ),

  /** For commands. */
  restore: cancellable(restore),
  undo: cancellable(undo),
  verify: cancellable(verify),
};

export type FetchService = typeof service;

const channel = serveJob(service, () => preparedPath && removeBackupFile(preparedPath, files));
const parent = channel.notifier<FetchEvents>();
