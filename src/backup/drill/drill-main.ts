// The process that runs one restore drill, at the lowest priority. When its IPC channel closes, it
// removes its files and exits.
import { join } from 'node:path';
import { confinedSqlite } from '#backup/sqlite/sqlite-job.ts';
import type { StoreSettings } from '#backup/store/backup-store.ts';
import { openStore, readIdentities } from '#backup/store/open-store.ts';
import { jobPatienceMs, PatientStore } from '#backup/store/patient-store.ts';
import { systemEffects } from '#base/io/effects.ts';
import { removeAll } from '#base/io/file-system.ts';
import { lowerPriority } from '#base/io/proc.ts';
import { cancellable, serveJob } from '#base/ipc/job.ts';
import { hasDiskSpace } from '#db/snapshot/snapshot-file.ts';
import { type DrillOptions, type DrillResult, type DrillTask, runDrill } from './run-drill.ts';

/** The drill leaves twice the space at which a node refuses writes. */
const reserveShare = 2;

/** Store settings can contain credentials, so they are never command-line arguments. */
interface DrillRequest {
  readonly task: DrillTask;
  readonly store: StoreSettings;
  /** An unused path, for the files of the replay. */
  readonly directory: string;
}

/** What the node serves. */
export type DrillEvents = Pick<DrillOptions, 'isForeign'>;

const { files } = systemEffects;

const run = async (
  { task, store: settings, directory }: DrillRequest,
  signal: AbortSignal,
): Promise<DrillResult> => {
  const { identityFile } = settings;
  // The operator removes the key from a node once the node has restored with it.
  const hasKey = identityFile !== undefined && files.status(identityFile) !== undefined;
  const identities = hasKey ? readIdentities(identityFile, files) : [];
  using cleanUp = new DisposableStack();
  const store = await openStore(settings, files, signal);
  cleanUp.defer(() => store.close());
  files.createDirectory(directory);
  cleanUp.defer(() => removeAll(directory, files));
  return await runDrill(task, {
    store: new PatientStore(store, { limitMs: jobPatienceMs, signal }),
    identities,
    path: join(directory, 'restored.sqlite'),
    effects: systemEffects,
    startSqlite: confinedSqlite(signal),
    hasSpaceFor: (bytes) => hasDiskSpace(directory, bytes, files, reserveShare),
    isForeign: channel.remote<DrillEvents>().isForeign,
    onProgress: () => signal.throwIfAborted(),
  });
};

const service = {
  /** Called once per process. */
  drill: cancellable(run),
};

export type DrillService = typeof service;

lowerPriority();
const channel = serveJob(service);
