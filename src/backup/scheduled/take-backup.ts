// Takes one scheduled backup: checks that it is due and that the data has changed, then copies,
// compresses, encrypts, uploads and verifies it, writes the manifest and removes expired backups.

import { encrypt } from '#backup/encryption.ts';
import { fetchChunks, verifyChunks } from '#backup/fetch-backup.ts';
import type { BackupStore, UploadSource } from '#backup/store/backup-store.ts';
import {
  backupsOf,
  encodeManifest,
  expiredObjects,
  formatBackupName,
  type Manifest,
  manifestFormat,
  manifestNameOf,
  type Retention,
  readManifest,
  shortClusterId,
} from '#backup/store/catalog.ts';
import { newBackupPath } from '#db/backup/backup-copy.ts';
import { type BackupState, backupStateOf, positionIn } from '#db/backup/backup-state.ts';
import { prepareForUpload, spool, type UploadableBackup } from '#db/backup/compression.ts';
import { type CreatedBackup, createBackup } from '#db/backup/create-backup.ts';
import { CodedError } from '#errors.ts';
import { timeUntilDueMs } from '#io/clock.ts';
import type { NodeEffects } from '#io/effects.ts';

/** The source and options of a backup. */
export interface BackupTask {
  readonly directory: string;
  readonly cluster: string;
  readonly node: string;
  readonly version: string;
  readonly compress: boolean;
  readonly vacuum: boolean;
  /** Verify by downloading the stored object, instead of checking the local file. */
  readonly readBack: boolean;
  /** The age public keys to encrypt to. Absent: no encryption. */
  readonly recipients?: readonly string[] | undefined;
  readonly keep: Retention;
  /** No backup is taken while the newest one is younger than this. */
  readonly intervalMs: number;
}

export type BackupPhase = 'checking' | 'copying' | 'sending' | 'verifying' | 'pruning';

/** `bytes` of `bytesAll` have been uploaded. */
export interface BackupProgress {
  readonly phase: BackupPhase;
  readonly bytes: number;
  readonly bytesAll: number;
}

/** `early`: no backup is due yet. `lastMs` is the time of the newest backup in the store. */
export type BackupResult =
  | { readonly kind: 'early'; readonly lastMs: number }
  | { readonly kind: 'unchanged'; readonly lastMs: number }
  | {
      readonly kind: 'stored';
      readonly name: string;
      readonly lastMs: number;
      readonly index: number;
      readonly content: string;
      readonly bytes: number;
      readonly databaseBytes: number;
      readonly removed: number;
      /** The error from removing expired backups, or empty. */
      readonly pruneError: string;
    };

/** Aborts the copy when the data has not changed. */
class DataUnchanged extends Error {}

const readLatestManifest = async (
  store: BackupStore,
  cluster: string,
): Promise<Manifest | undefined> => {
  const [newest] = await backupsOf(store, await store.list(), cluster);
  return newest === undefined ? undefined : readManifest(store, newest.name);
};

const textSource = (text: string): UploadSource => {
  const content = Buffer.from(text);
  return {
    bytes: content.length,
    read: (into, position) => content.copy(into, 0, position),
  };
};

async function* readChunks(file: UploadSource): AsyncGenerator<Buffer> {
  const chunkBytes = 1024 * 1024;
  for (let offset = 0; offset < file.bytes; ) {
    const chunk = Buffer.allocUnsafe(Math.min(chunkBytes, file.bytes - offset));
    const length = file.read(chunk, offset);
    if (length === 0) return;
    offset += length;
    yield chunk.subarray(0, length);
  }
}

class BackupRun {
  readonly #task: BackupTask;
  readonly #store: BackupStore;
  readonly #effects: NodeEffects;
  readonly #onProgress: (progress: BackupProgress) => void;

  constructor(
    task: BackupTask,
    store: BackupStore,
    effects: NodeEffects,
    onProgress: (progress: BackupProgress) => void,
  ) {
    this.#task = task;
    this.#store = store;
    this.#effects = effects;
    this.#onProgress = onProgress;
  }

  async run(): Promise<BackupResult> {
    const { cluster, intervalMs, compress } = this.#task;
    this.#reportPhase('checking');
    const last = await readLatestManifest(this.#store, cluster);
    const createdMs = Math.floor(this.#effects.clock.wallMs() / 1000) * 1000;
    if (last !== undefined && timeUntilDueMs(last.createdMs, intervalMs, createdMs) > 0) {
      return { kind: 'early', lastMs: last.createdMs };
    }
    this.#reportPhase('copying');
    let state: BackupState | undefined;
    let backup: CreatedBackup;
    // A backup for other keys does not count, because those keys may have been lost.
    const sameKeys = String(last?.recipients) === String(this.#task.recipients);
    try {
      backup = await createBackup(this.#source, this.#task.vacuum, (snapshot) => {
        const { index, term } = positionIn(snapshot);
        if (sameKeys && last?.index === index && last.term === term) throw new DataUnchanged();
        state = backupStateOf(snapshot);
        if (sameKeys && last?.content === state.digest) throw new DataUnchanged();
      });
    } catch (error) {
      if (!(error instanceof DataUnchanged)) throw error;
      return { kind: 'unchanged', lastMs: last?.createdMs ?? 0 };
    }
    if (state === undefined)
      throw new CodedError('internal', 'the state of the copy was not recorded');
    const databaseBytes = backup.bytes;
    const { files } = this.#effects;
    const file = await prepareForUpload(backup, compress, newBackupPath(this.#source), files);
    try {
      // After a restore, cluster time is lower than in the last backup.
      const sinceLastMs = Math.max(1, state.clusterTimeMs - (last?.clusterTimeMs ?? 0));
      const elapsedMs = last === undefined ? 0 : last.elapsedMs + sinceLastMs;
      return await this.#send(file, { ...state, createdMs, elapsedMs, databaseBytes });
    } finally {
      file.close();
    }
  }

  get #source() {
    return { dataDirectory: this.#task.directory, ...this.#effects };
  }

  #reportPhase(phase: BackupPhase): void {
    this.#onProgress({ phase, bytes: 0, bytesAll: 0 });
  }

  async #send(
    file: UploadableBackup,
    state: BackupState & Pick<Manifest, 'createdMs' | 'elapsedMs' | 'databaseBytes'>,
  ): Promise<BackupResult> {
    const { cluster, node, version, compress: compressed } = this.#task;
    const {
      index,
      term,
      createdMs,
      clusterTimeMs,
      elapsedMs,
      databaseBytes,
      digest: content,
      rows,
    } = state;
    const { bytes, sha256 } = file;
    const name = formatBackupName({
      createdMs,
      cluster: shortClusterId(cluster),
      index,
      compressed,
    });
    const manifest: Manifest = {
      format: manifestFormat,
      cluster,
      node,
      version,
      index,
      term,
      createdMs,
      clusterTimeMs,
      elapsedMs,
      content,
      rows,
      databaseBytes,
      compressed,
      bytes,
      sha256,
    };
    const { recipients, readBack } = this.#task;
    // The node has no private key, so it checks the content before it encrypts.
    if (!readBack || recipients !== undefined) await this.#verify(readChunks(file), manifest);
    if (recipients === undefined) return this.#upload(name, file, manifest);
    const path = newBackupPath(this.#source);
    const encrypted = await spool(encrypt(readChunks(file), recipients), path, this.#effects.files);
    try {
      const encryptedManifest = {
        ...manifest,
        recipients,
        bytes: encrypted.bytes,
        sha256: encrypted.sha256,
      };
      return await this.#upload(`${name}.age`, encrypted, encryptedManifest);
    } finally {
      encrypted.close();
    }
  }

  async #upload(name: string, file: UploadableBackup, manifest: Manifest): Promise<BackupResult> {
    const { createdMs, index, content, bytes, databaseBytes } = manifest;
    this.#onProgress({ phase: 'sending', bytes: 0, bytesAll: bytes });
    await this.#store.put(name, file, (sentBytes) => {
      this.#onProgress({ phase: 'sending', bytes: sentBytes, bytesAll: bytes });
    });
    try {
      if (this.#task.readBack) await this.#verify(this.#store.get(name), manifest);
      await this.#store.put(manifestNameOf(name), textSource(encodeManifest(manifest)));
    } catch (error) {
      await this.#store.remove(name).catch(() => undefined);
      throw error;
    }
    return {
      kind: 'stored',
      name,
      lastMs: createdMs,
      index,
      content,
      bytes,
      databaseBytes,
      ...(await this.#prune()),
    };
  }

  async #verify(chunks: AsyncIterable<Buffer>, manifest: Manifest): Promise<void> {
    this.#reportPhase('verifying');
    if (manifest.recipients !== undefined) {
      for await (const _chunk of verifyChunks(chunks, manifest));
      return;
    }
    const path = newBackupPath(this.#source);
    const { files } = this.#effects;
    await fetchChunks(chunks, manifest, path, files);
    files.remove(path);
  }

  /** Removes expired backups. A failure here does not fail the new backup. */
  async #prune(): Promise<{ readonly removed: number; readonly pruneError: string }> {
    this.#reportPhase('pruning');
    let removed = 0;
    try {
      const { cluster, keep } = this.#task;
      const nowMs = this.#effects.clock.wallMs();
      for (const name of await expiredObjects(this.#store, cluster, keep, nowMs)) {
        await this.#store.remove(name);
        removed += 1;
      }
      return { removed, pruneError: '' };
    } catch (error) {
      return { removed, pruneError: error instanceof Error ? error.message : String(error) };
    }
  }
}

/**
 * Takes one backup.
 *
 * @throws CodedError `store_failed`, `backup_invalid`, `disk_full`, `storage_failed`
 */
export const takeBackup = (
  task: BackupTask,
  store: BackupStore,
  effects: NodeEffects,
  onProgress: (progress: BackupProgress) => void,
): Promise<BackupResult> => new BackupRun(task, store, effects, onProgress).run();
