// Initializes a new cluster from a backup. The bootstrapping node fetches and verifies it before it
// creates the cluster, then replicates it through the log ahead of any other write. Existing data
// is never overwritten.

import { join } from 'node:path';
import type { BackupOrigin } from '#backup/restore/fetch-main.ts';
import type { RestoreSource } from '#backup/restore/fetch-process.ts';
import { readStoreSettings } from '#backup/store/open-store.ts';
import { CodedError } from '#base/errors.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { removeDurably } from '#base/io/file-system.ts';
import { type FileEffects, writeFileAtomically } from '#base/io/write-file-atomically.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Settings } from '#config/settings.ts';
import { fetchBackup, type RestoreContext, replicateBackup } from './restore-load.ts';

const leaderPollMs = 100;
const retryMs = 2000;

export interface RestoreOptions {
  readonly directory: string;
  readonly restore: Settings['restore'];
  readonly effects: NodeEffects;
  readonly log: Logger;
  /** This node has no log and is about to create a cluster. */
  readonly createsCluster: boolean;
  /** The index of the last schema change. 0 means that the database is empty. */
  readonly schemaIndex: number;
}

/** A verified backup that has yet to be replicated. */
export class RestoreAtStart {
  readonly #options: Pick<RestoreOptions, 'directory' | 'effects' | 'log'>;
  readonly #source: RestoreSource;
  #isPending = true;
  #stopped = false;

  constructor(
    options: Pick<RestoreOptions, 'directory' | 'effects' | 'log'>,
    source: RestoreSource,
  ) {
    this.#options = options;
    this.#source = source;
  }

  /** While this is true, the node serves no reads or writes. */
  get isPending(): boolean {
    return this.#isPending;
  }

  get isLoading(): boolean {
    return this.#isPending;
  }

  /** Waits for leadership and replicates the backup, retrying until it succeeds. */
  async run(context: RestoreContext): Promise<void> {
    const { log } = this.#options;
    while (this.#isPending && !this.#stopped) {
      if (context.feed.schemaIndex > 0) {
        this.#finish();
        log.error('the backup was not restored: the cluster has data already');
      } else if (context.leadership.isLeader) await this.#attempt(context);
      else await new Promise((resolve) => setTimeout(resolve, leaderPollMs));
    }
  }

  /** Cancels the restore. The marker file remains, so the next start resumes it. */
  stop(): void {
    this.#stopped = true;
    this.#source.release();
  }

  async #attempt(context: RestoreContext): Promise<void> {
    const { log } = this.#options;
    try {
      const isWanted = (): boolean => context.feed.schemaIndex === 0;
      await replicateBackup(this.#source, context.writes, isWanted, log);
    } catch (error) {
      if (this.#stopped) return;
      log.error({ err: error }, 'restoring the backup failed; retrying');
      await new Promise((resolve) => setTimeout(resolve, retryMs));
      // The last step may have been applied even though its reply was lost.
      if (context.feed.schemaIndex > 0) this.#finish();
      return;
    }
    this.#finish();
  }

  #finish(): void {
    this.#isPending = false;
    const { directory, effects } = this.#options;
    removeRestoreMarker(directory, effects.files);
    this.#source.release();
  }
}

/**
 * Fetches and verifies the configured backup. Returns undefined if there is nothing to restore.
 *
 * @throws CodedError if the backup is unusable; nothing was created
 */
export const prepareRestore = async (
  options: RestoreOptions,
): Promise<RestoreAtStart | undefined> => {
  const { directory, restore, effects, log, createsCluster, schemaIndex } = options;
  const hasMarker = hasRestoreMarker(directory, effects.files);
  const { file, store, name, cluster, to, before, onFailure } = restore.auto;
  const target = { name, cluster, to, before: before || undefined };
  const path = file ?? store;
  if (path === undefined || schemaIndex > 0) {
    if (hasMarker) removeRestoreMarker(directory, effects.files);
    return undefined;
  }
  if (!hasMarker && !createsCluster) return undefined;
  try {
    const origin: BackupOrigin =
      store === undefined
        ? { kind: 'file', path }
        : { kind: 'store', store: readStoreSettings(store, effects.files), target };
    const source = await fetchBackup(directory, origin, log);
    if (!hasMarker) writeRestoreMarker(directory, source.info.name, effects);
    return new RestoreAtStart(options, source);
  } catch (error) {
    if (!(error instanceof CodedError) || onFailure === 'refuse') throw error;
    log.error({ err: error }, 'the backup could not be restored: starting with an empty database');
    removeRestoreMarker(directory, effects.files);
    return undefined;
  }
};

// The marker file exists from before the cluster is created until the backup is in the log, so that
// a node killed in between resumes the restore.

const markerName = 'restore-pending';

const hasRestoreMarker = (directory: string, files: FileSystem): boolean =>
  files.status(join(directory, markerName)) !== undefined;

/** `backupName` names the backup, for an operator who finds the file. */
const writeRestoreMarker = (directory: string, backupName: string, effects: FileEffects): void => {
  const content = Buffer.from(`${backupName}\n`);
  writeFileAtomically({ path: join(directory, markerName), content }, effects);
};

const removeRestoreMarker = (directory: string, files: FileSystem): void =>
  removeDurably(join(directory, markerName), files);
