// Takes one scheduled backup, if it is due or the archive needs it, and then removes what has
// expired.
//
// The manifest is written last, and only if a chain of checks leads from the node's database to the
// stored object: a SQLite job verifies its copy and reports the file's SHA-256, the compressed file
// must decompress to that SHA-256, and the download must have the SHA-256 of the upload.

import { encrypt } from '#backup/encryption.ts';
import {
  type Checksum,
  decompressBackup,
  requireChecksum,
  verifyChunks,
} from '#backup/fetch-backup.ts';
import {
  type ConfiguredRetention,
  type Policy,
  policyOf,
  retentionMarker,
} from '#backup/lineage/policy.ts';
import type { StartSqliteJob } from '#backup/sqlite/sqlite-job.ts';
import type { DatabaseState } from '#backup/sqlite/sqlite-service.ts';
import { type BackupStore, type UploadSource, writeObject } from '#backup/store/backup-store.ts';
import {
  backupsBeyond,
  type Catalog,
  elapsedMsAt,
  ofClusters,
  ofTimelines,
  readCatalog,
  withoutObjects,
} from '#backup/store/catalog.ts';
import { markerNameOf, writeMarker } from '#backup/store/markers.ts';
import {
  formatBackupName,
  type Manifest,
  manifestFormat,
  manifestNameOf,
  restoreFieldsDigest,
  shortClusterId,
  tryReadManifest,
} from '#backup/store/object-names.ts';
import { CodedError } from '#base/errors.ts';
import { timeUntilDueMs } from '#base/io/clock.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { openUnlinked, readChunks } from '#base/io/large-file.ts';
import { newBackupPath } from '#db/backup/backup-path.ts';
import { prepareForUpload, spool, type UploadableBackup } from '#db/backup/compression.ts';
import { generationsDirectory } from '#db/storage/database-files.ts';
import { type PruneResult, type PruneTask, prune } from './prune.ts';

/** The source and options of a backup. */
export interface BackupTask extends PruneTask {
  readonly directory: string;
  /** The node's applied index before this run. No earlier backup can have a later entry. */
  readonly appliedIndex: number;
  readonly node: string;
  readonly compress: boolean;
  readonly vacuum: boolean;
  /** Verify by downloading the stored object, instead of checking the local file. */
  readonly readBack: boolean;
  /** The age public keys to encrypt to. Absent: no encryption. */
  readonly recipients?: readonly string[] | undefined;
  readonly keep: ConfiguredRetention;
  /**
   * A backup that is due is put off while replaying the archive would be faster than taking it, but
   * only until the newest backup has this age.
   */
  readonly intervalMaxMs?: number | undefined;
  /** If the newest backup has this name, another is taken although none is due. */
  readonly insufficient?: string;
  /** A backup is also forced if the newest one ends before this entry. */
  readonly requiredIndex?: number;
  /**
   * Nodes whose data may have been wrong up to `index`. A backup is also forced if one of them took
   * the newest, and that does not end after its `index`.
   */
  readonly diverged?: readonly { readonly name: string; readonly index: number }[] | undefined;
}

export type BackupPhase = 'checking' | 'copying' | 'sending' | 'verifying' | 'pruning';

/** `bytes` of `bytesAll` have been uploaded. */
export interface BackupProgress {
  readonly phase: BackupPhase;
  readonly bytes: number;
  readonly bytesAll: number;
}

/**
 * `early`: no backup is due yet. `deferred`: too little has changed for one. `lastMs` is the time
 * of the newest backup in the store.
 */
export type BackupResult =
  | { readonly kind: 'early'; readonly lastMs: number }
  | { readonly kind: 'unchanged' | 'deferred'; readonly lastMs: number }
  | {
      readonly kind: 'stored';
      readonly name: string;
      readonly lastMs: number;
      readonly index: number;
      readonly content: string;
      readonly bytes: number;
      readonly databaseBytes: number;
    };

export interface BackupRun extends PruneResult {
  readonly result: BackupResult;
  readonly policy: Policy;
}

interface BackupEffects extends NodeEffects {
  readonly startSqlite: StartSqliteJob;
  /** Asks the node whether its committed log has this entry. */
  readonly isCommitted: (position: Pick<DatabaseState, 'index' | 'term'>) => Promise<boolean>;
  /** The node's reading of cluster time. */
  readonly clusterTimeMs: () => Promise<number>;
  /** See `ReplayEstimate.between`. It counts up to the node's applied index. */
  readonly replayMsAfter: (index: number) => Promise<number | undefined>;
}

/** A backup is needed, and gets this field. */
type Due = { readonly kind: 'due'; readonly sincePurge: number };

/** What is known of a backup before it is compressed. */
type BackupState = Omit<Manifest, 'databaseBytes' | 'bytes' | 'sha256'>;

async function* chunksOf(file: UploadSource): AsyncGenerator<Buffer> {
  yield* readChunks(file, file.bytes);
}

class BackupTaker {
  readonly #task: BackupTask;
  readonly #store: BackupStore;
  readonly #effects: BackupEffects;
  readonly #onProgress: (progress: BackupProgress) => void;
  #createdMs = 0;
  /** How many backups retention keeps at any age. */
  #keptCount = 1;
  /** The monotonic time at which the copy began. */
  #startMs = 0;

  constructor(
    task: BackupTask,
    store: BackupStore,
    effects: BackupEffects,
    onProgress: (progress: BackupProgress) => void,
  ) {
    this.#task = task;
    this.#store = store;
    this.#effects = effects;
    this.#onProgress = onProgress;
  }

  async run(): Promise<BackupRun> {
    const store = this.#store;
    const id = shortClusterId(this.#task.cluster);
    this.#reportPhase('checking');
    const before = await readCatalog(store);
    const { timeline, appliedIndex } = this.#task;
    // They would count as the newest for good, and make the real ones expire.
    const forged = new Set(backupsBeyond(ofClusters(before, [id]).backups, timeline, appliedIndex));
    const policy = await this.#recordPolicy(before, id);
    this.#keptCount = policy.keep.count;
    const result = await this.#take(withoutObjects(before, forged), id);
    this.#reportPhase('pruning');
    const all = withoutObjects(await readCatalog(store), forged);
    const clusterTimeMs = await this.#effects.clusterTimeMs();
    const now = { wallMs: this.#effects.clock.wallMs(), clusterTimeMs };
    return { result, policy, ...(await prune(store, all, this.#task, policy, now)) };
  }

  async #recordPolicy(all: Catalog, id: string): Promise<Policy> {
    const { record, keep } = this.#task;
    const policy = policyOf(all, id, record?.predecessor?.cluster, keep);
    const marker = retentionMarker(id, policy.keep);
    const isRecorded = all.markers.map(markerNameOf).includes(markerNameOf(marker));
    if (!isRecorded && !policy.isInDoubt) await writeMarker(this.#store, marker);
    return policy;
  }

  async #take(all: Catalog, id: string): Promise<BackupResult> {
    // A later timeline is another history.
    const catalog = ofTimelines(
      ofClusters(all, [id]),
      ({ timeline }) => timeline <= this.#task.timeline,
    );
    const { directory: dataDirectory, vacuum, compress } = this.#task;
    const { files, clock, startSqlite } = this.#effects;
    const path = newBackupPath(this.#source);
    const reads = generationsDirectory(dataDirectory);
    await using job = startSqlite({ directory: `${path}.copy`, reads });
    const newest = catalog.backups.at(-1);
    const last = newest && (await tryReadManifest(this.#store, newest.name));
    const need = last && (await this.#need(await job.calls.inspect(dataDirectory), catalog, last));
    if (need !== undefined && need.kind !== 'due') return need;
    const firstElapsedMs = last === undefined ? await this.#predecessorElapsedMs(all) : 0;
    this.#reportPhase('copying');
    const clusterTimeMs = await this.#effects.clusterTimeMs();
    const startMs = clock.wallMs();
    this.#startMs = clock.monotonicMs();
    const copy = await job.calls.copy({ dataDirectory, path: job.path, vacuum });
    // Retention goes by this time, so the job cannot choose it freely.
    this.#createdMs = Math.floor(Math.min(Math.max(copy.openedMs, startMs), clock.wallMs()));
    await this.#requireCommitted(copy);
    const state = {
      ...this.#describe(copy, last, firstElapsedMs),
      idleMs: this.#idleMs(copy, last, clusterTimeMs),
      isPurge: (this.#task.requiredIndex ?? 0) > (last?.index ?? 0),
      sincePurge: need?.sincePurge ?? 1,
    };
    await job.moveResult(path);
    const backup = { ...openUnlinked(path, files), sha256: copy.sha256 };
    const file = await prepareForUpload(backup, compress, path, files);
    try {
      const { bytes, sha256 } = file;
      return await this.#send(
        file,
        { ...state, databaseBytes: backup.bytes, databaseSha256: backup.sha256, bytes, sha256 },
        backup,
      );
    } finally {
      file.close();
    }
  }

  /** The position decides which backup is the newest, and the writer or the job may forge it. */
  async #requireCommitted({ index, term }: DatabaseState): Promise<void> {
    const isCurrent = index >= this.#task.appliedIndex;
    if (isCurrent && (await this.#effects.isCommitted({ index, term }))) return;
    throw new CodedError(
      'backup_invalid',
      `the database claims to end at entry ${index} of term ${term}, which does not match the log`,
      { hint: 'The database is damaged, or its writer was taken over. Replace this node.' },
    );
  }

  /** Retention compares the ages of this cluster's backups and its predecessor's. */
  async #predecessorElapsedMs({ backups }: Catalog): Promise<number> {
    const id = this.#task.record?.predecessor?.cluster;
    const newest = backups.findLast(({ cluster }) => cluster === id);
    const manifest = newest && (await tryReadManifest(this.#store, newest.name));
    return (manifest?.elapsedMs ?? 0) + (manifest?.idleMs ?? 0);
  }

  /** The result if no backup is needed. */
  async #need(
    state: DatabaseState,
    { runs }: Catalog,
    last: Manifest,
  ): Promise<BackupResult | Due> {
    const { timeline, recipients, intervalMs, insufficient } = this.#task;
    const base = runs.findLast((run) => run.timeline === timeline)?.backups.at(-1);
    // A replay should not have to cross any of these changes. The old keys may have been lost.
    const isUsable =
      base?.name === last.name &&
      last.name !== insufficient &&
      last.index >= (this.#task.requiredIndex ?? 0) &&
      !this.#task.diverged?.some(({ name, index }) => name === last.node && last.index <= index) &&
      last.load === state.load &&
      last.engine === state.engine &&
      String(last.recipients) === String(recipients);
    if (!isUsable) return { kind: 'due', sincePurge: 1 };
    const lastMs = base.createdMs;
    if (timeUntilDueMs(lastMs, intervalMs, this.#effects.clock.wallMs()) > 0) {
      return { kind: 'early', lastMs };
    }
    if (state.clusterTimeMs === last.clusterTimeMs) return { kind: 'unchanged', lastMs };
    return this.#maybeDefer(last, lastMs);
  }

  async #maybeDefer(last: Manifest, lastMs: number): Promise<BackupResult | Due> {
    const { intervalMs, intervalMaxMs = intervalMs } = this.#task;
    const { replayMsAfter, clock } = this.#effects;
    const replayMs = intervalMaxMs > intervalMs ? await replayMsAfter(last.index) : undefined;
    if (replayMs === undefined) return { kind: 'due', sincePurge: 1 };
    const { tookMs = 0, sincePurge = 1 } = last;
    // `keep` holds the backups from before a purge until enough later ones have displaced them.
    const isDue =
      sincePurge < this.#keptCount ||
      replayMs >= tookMs ||
      timeUntilDueMs(lastMs, intervalMaxMs, clock.wallMs()) === 0;
    return isDue ? { kind: 'due', sincePurge: sincePurge + 1 } : { kind: 'deferred', lastMs };
  }

  /** Bounded like `elapsedMs`, because the job may have forged the time of the last write. */
  #idleMs(copy: DatabaseState, last: Manifest | undefined, clusterTimeMs: number): number {
    const wallMs = this.#createdMs;
    if (last === undefined) return Math.max(0, clusterTimeMs - copy.clusterTimeMs);
    const atWriteMs = elapsedMsAt(last, { wallMs, clusterTimeMs: copy.clusterTimeMs });
    return Math.max(0, elapsedMsAt(last, { wallMs, clusterTimeMs }) - atWriteMs);
  }

  #describe(
    copy: DatabaseState & Pick<Manifest, 'content' | 'rows'>,
    last: Manifest | undefined,
    firstElapsedMs: number,
  ): BackupState {
    const { cluster, timeline, node, compress } = this.#task;
    const { engine, load, index, term, clusterTimeMs, content, rows } = copy;
    const createdMs = this.#createdMs;
    const stem = formatBackupName({ createdMs, cluster: shortClusterId(cluster), timeline, index });
    return {
      format: manifestFormat,
      name: compress ? `${stem}.gz` : stem,
      cluster,
      node,
      engine,
      load,
      index,
      term,
      clusterTimeMs,
      elapsedMs: last ? elapsedMsAt(last, { wallMs: createdMs, clusterTimeMs }) : firstElapsedMs,
      content,
      rows,
    };
  }

  get #source() {
    return { dataDirectory: this.#task.directory, ...this.#effects };
  }

  #reportPhase(phase: BackupPhase): void {
    this.#onProgress({ phase, bytes: 0, bytesAll: 0 });
  }

  async #send(
    file: UploadableBackup,
    manifest: Manifest,
    database: Checksum,
  ): Promise<BackupResult> {
    const { recipients, readBack } = this.#task;
    // The node has no private key, so it checks the content before it encrypts.
    if (!readBack || recipients !== undefined)
      await this.#verify(chunksOf(file), manifest, database);
    if (recipients === undefined) return this.#upload(file, manifest, database);
    const path = newBackupPath(this.#source);
    const encrypted = await spool(encrypt(chunksOf(file), recipients), path, this.#effects.files);
    try {
      const { bytes, sha256 } = encrypted;
      const name = `${manifest.name}.age`;
      return await this.#upload(
        encrypted,
        { ...manifest, name, recipients, bytes, sha256 },
        database,
      );
    } finally {
      encrypted.close();
    }
  }

  async #upload(
    file: UploadableBackup,
    manifest: Manifest,
    database: Checksum,
  ): Promise<BackupResult> {
    const { name, index, content, bytes, databaseBytes } = manifest;
    this.#onProgress({ phase: 'sending', bytes: 0, bytesAll: bytes });
    await this.#store.put(name, file, (sentBytes) => {
      this.#onProgress({ phase: 'sending', bytes: sentBytes, bytesAll: bytes });
    });
    try {
      if (this.#task.readBack) await this.#verify(this.#store.get(name), manifest, database);
      const tookMs = Math.round(this.#effects.clock.monotonicMs() - this.#startMs);
      const restoreFields = restoreFieldsDigest(manifest);
      const text = `${JSON.stringify({ ...manifest, tookMs, restoreFields }, undefined, 2)}\n`;
      await writeObject(this.#store, manifestNameOf(name), Buffer.from(text));
    } catch (error) {
      await this.#store.remove(name).catch(() => undefined);
      throw error;
    }
    return { kind: 'stored', name, lastMs: this.#createdMs, index, content, bytes, databaseBytes };
  }

  /** `database` is the checksum of the verified copy, which encrypted chunks do not reveal. */
  #verify(chunks: AsyncIterable<Buffer>, manifest: Manifest, database: Checksum): Promise<void> {
    this.#reportPhase('verifying');
    if (manifest.recipients !== undefined) return requireChecksum(chunks, manifest);
    return requireChecksum(decompressBackup(verifyChunks(chunks, manifest)), database);
  }
}

/** @throws CodedError `store_failed`, `backup_invalid`, `disk_full`, `storage_failed` */
export const takeBackup = (
  task: BackupTask,
  store: BackupStore,
  effects: BackupEffects,
  onProgress: (progress: BackupProgress) => void,
): Promise<BackupRun> => new BackupTaker(task, store, effects, onProgress).run();
