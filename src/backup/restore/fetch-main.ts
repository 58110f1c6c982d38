// The process that fetches and verifies a backup for a restore, so that the node never opens an
// untrusted file. When its IPC channel closes, it removes its files and exits.

import { basename } from 'node:path';
import { fetchBackup, fetchChunks } from '#backup/fetch-backup.ts';
import { requireCompleteFile } from '#backup/incomplete-database.ts';
import type { StoreSettings } from '#backup/store/backup-store.ts';
import { openStore, readIdentities } from '#backup/store/open-store.ts';
import { newBackupPath, removeBackupFile } from '#db/backup/backup-copy.ts';
import { Upload } from '#db/load/upload.ts';
import { systemEffects } from '#io/effects.ts';
import { openStream } from '#io/file-streams.ts';
import { lowerPriority } from '#io/proc.ts';
import { type ChunkRange, readRange, serveJob } from '#ipc/job.ts';

/** The source of a restore: a store or a local file. */
export type BackupOrigin =
  | { readonly kind: 'store'; readonly store: StoreSettings; readonly name: string | undefined }
  | { readonly kind: 'file'; readonly path: string };

/** A fetched and verified backup. */
export interface RestoreFileInfo {
  readonly name: string;
  /** Content hash, hexadecimal. */
  readonly content: string;
  readonly rows: number;
  /** The size and hexadecimal digest of the file to replicate. */
  readonly bytes: number;
  readonly digest: string;
}

const { files } = systemEffects;
const cancellation = new AbortController();
let upload: Upload | undefined;
let work: Promise<RestoreFileInfo> | undefined;

const fetchToFile = async (
  origin: BackupOrigin,
  path: string,
): Promise<Omit<RestoreFileInfo, 'bytes' | 'digest'>> => {
  if (origin.kind === 'file') {
    await requireCompleteFile(origin.path);
    const { stream } = await openStream(origin.path);
    const { rows, digest } = await fetchChunks(stream, undefined, path, files);
    return { name: basename(origin.path), rows, content: digest };
  }
  const identities = readIdentities(origin.store.identityFile, files);
  const store = await openStore(origin.store, files, cancellation.signal);
  try {
    const { name, rows, digest } = await fetchBackup(store, origin.name, path, files, identities);
    return { name, rows, content: digest };
  } finally {
    store.close();
  }
};

/** Fetches the backup and builds the database file to replicate. */
const prepareFile = async (directory: string, origin: BackupOrigin): Promise<RestoreFileInfo> => {
  const path = newBackupPath({ dataDirectory: directory, ...systemEffects });
  const content = await fetchToFile(origin, path);
  try {
    upload = new Upload({ dataDirectory: directory, ...systemEffects });
    const { stream } = await openStream(path);
    for await (const chunk of stream) upload.write(chunk as Buffer);
    const { bytes, digest } = await upload.build(Date.now());
    return { ...content, bytes, digest };
  } finally {
    // A foreign database may be in WAL mode and leave auxiliary files.
    removeBackupFile(path, files);
  }
};

const service = {
  /** Store settings can contain credentials, so they are never command-line arguments. */
  fetch: ({ directory, origin }: { readonly directory: string; readonly origin: BackupOrigin }) => {
    work = prepareFile(directory, origin);
    return work;
  },
  read: (range: ChunkRange) => readRange(upload, range),
};

export type FetchService = typeof service;

lowerPriority();
serveJob(service, async () => {
  cancellation.abort();
  await work?.catch(() => undefined);
  upload?.close();
});
