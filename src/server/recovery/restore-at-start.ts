// A new cluster that begins with a backup. Only the node that creates the cluster does it, in a
// directory that never held data: the backup is fetched and checked before the cluster exists, and
// goes through the log before anything else may be written, so every member has it. Never over
// data.

import { join } from 'node:path';
import { type OpenFetched, openFetched } from '#backup/restore/fetch-process.ts';
import type { BackupOrigin } from '#backup/scheduled/scheduled-rpc.ts';
import { readStoreSettings } from '#backup/store/open-store.ts';
import type { RestoreConfig } from '#config/backup-config.ts';
import { CodedError } from '#errors.ts';
import type { Backend } from '#http/backend.ts';
import type { DataReply, DataRequest } from '#http/service/data-request.ts';
import { LoadReplication, proposeLoadStep } from '#http/service/load.ts';
import type { NodeEffects } from '#io/effects.ts';
import type { FileSystem } from '#io/file-system.ts';
import { type AtomicWriteEffects, writeFileAtomically } from '#io/write-file-atomically.ts';
import type { Logger } from '#telemetry/logger.ts';

/** Between two looks whether this node leads, and behind an attempt that failed. */
const lookMs = 100;
const againMs = 2000;

/** What it is about. */
export interface RestoreOptions {
  readonly directory: string;
  readonly restore: RestoreConfig | undefined;
  readonly effects: NodeEffects;
  readonly log: Logger;
  /** This node is about to create a cluster, and there is neither a log nor an entry here. */
  readonly creates: boolean;
  /** Index of the last entry that changed the schema: without one there is no data. */
  readonly schemaIndex: number;
}

/** What it needs of the running node. */
export interface RestoreLoop {
  readonly leads: () => boolean;
  readonly schemaIndex: () => number;
  /** Proposes although the node takes nothing else. */
  readonly propose: Backend['propose'];
  /** It is over: the node may serve. */
  readonly done: () => void;
}

/** See the head of this file. */
export class RestoreAtStart {
  readonly #options: Pick<RestoreOptions, 'directory' | 'effects' | 'log'>;
  readonly #fetched: OpenFetched;
  #owed = true;
  #stopped = false;

  constructor(
    options: Pick<RestoreOptions, 'directory' | 'effects' | 'log'>,
    fetched: OpenFetched,
  ) {
    this.#options = options;
    this.#fetched = fetched;
  }

  /** While it is, nothing is read or written here. */
  get owed(): boolean {
    return this.#owed;
  }

  /** Puts it into the log when this node leads; tries until it is there. */
  async run(loop: RestoreLoop): Promise<void> {
    const { log } = this.#options;
    while (this.#owed && !this.#stopped) {
      if (loop.schemaIndex() > 0) {
        this.#end(loop);
        log.error('the backup was not restored: the cluster has data already');
      } else if (loop.leads()) await this.#attempt(loop);
      else await new Promise((resolve) => setTimeout(resolve, lookMs));
    }
  }

  /** Gives up; the mark stays, and the next start goes on. */
  stop(): void {
    this.#stopped = true;
    this.#fetched.release();
  }

  async #attempt(loop: RestoreLoop): Promise<void> {
    const { log } = this.#options;
    const { about, file } = this.#fetched;
    const started = performance.now();
    try {
      await new LoadReplication(
        {
          data: { run: (request, done) => void answered(loop, request, done) },
          nowMs: () => performance.now(),
        },
        { user: '', requestId: 'restore', clientAddress: '' },
      ).send(file);
    } catch (error) {
      if (this.#stopped) return;
      log.error({ err: error }, 'the backup is not restored yet; trying again');
      await new Promise((resolve) => setTimeout(resolve, againMs));
      // Its last step may have been applied although nobody said so.
      if (loop.schemaIndex() > 0) this.#end(loop);
      return;
    }
    this.#end(loop);
    const { name, rows, content, bytes } = about;
    const tookMs = Math.round(performance.now() - started);
    log.info({ name, rows, content, bytes, tookMs }, 'the cluster begins with a backup');
  }

  #end({ done }: RestoreLoop): void {
    this.#owed = false;
    const { directory, effects } = this.#options;
    removeRestoreMark(directory, effects.files);
    this.#fetched.release();
    done();
  }
}

/** Never rejects: what goes wrong is a reply. */
const answered = async (
  loop: RestoreLoop,
  request: DataRequest,
  done: (reply: DataReply) => void,
): Promise<void> => {
  done(await proposeLoadStep(loop, request));
};

const originOf = ({ from }: RestoreConfig, effects: NodeEffects): BackupOrigin => {
  if (from.kind === 'file') return from;
  const { storeFile, name } = from;
  const store = readStoreSettings(storeFile, effects.files);
  return { kind: 'store', store, name };
};

/**
 * Fetches and checks the backup that the cluster is to begin with; undefined: it begins empty, or
 * is
 * there already.
 *
 * @throws CodedError why there is none; nothing was created
 */
export const prepareRestore = async (
  options: RestoreOptions,
): Promise<RestoreAtStart | undefined> => {
  const { directory, restore, effects, log, creates, schemaIndex } = options;
  const marked = hasRestoreMark(directory, effects.files);
  if (restore === undefined || schemaIndex > 0) {
    if (marked) removeRestoreMark(directory, effects.files);
    return undefined;
  }
  if (!marked && !creates) return undefined;
  try {
    const origin = originOf(restore, effects);
    const fetched = await openFetched(directory, origin);
    log.info({ name: fetched.about.name }, 'the backup to begin with is here, and sound');
    if (!marked) writeRestoreMark(directory, fetched.about.name, effects);
    return new RestoreAtStart(options, fetched);
  } catch (error) {
    if (!(error instanceof CodedError) || !restore.continues) throw error;
    log.error({ err: error }, 'no backup is restored: the cluster begins empty');
    removeRestoreMark(directory, effects.files);
    return undefined;
  }
};

// The mark of a restore that is owed: it lies in the data directory from before the cluster is
// created until the backup is in its log, so that a node that is killed in between goes on with it.

const markName = 'restore-owed';

/** Whether a restore is owed. */
export const hasRestoreMark = (directory: string, files: FileSystem): boolean =>
  files.status(join(directory, markName)) !== undefined;

/** From here on it is owed. `what`: for people. */
export const writeRestoreMark = (
  directory: string,
  what: string,
  effects: AtomicWriteEffects,
): void => {
  const content = Buffer.from(`${what}\n`);
  writeFileAtomically({ path: join(directory, markName), content }, effects);
};

/** It is done, or not wanted any more. */
export const removeRestoreMark = (directory: string, files: FileSystem): void => {
  if (!hasRestoreMark(directory, files)) return;
  files.remove(join(directory, markName));
  files.syncDirectory(directory);
};
