// The IPC methods of the processes that store and fetch backups. Store settings can contain
// credentials, so they are sent over the channel and never as command-line arguments.

import type { StoreSettings } from '#backup/store/backup-store.ts';
import { bytesCodec, type ChannelEvent, jsonCodec, type Method } from '#ipc/channel.ts';
import type { JobFailure } from '#ipc/job.ts';
import { type ChunkRange, chunkRangeCodec } from '#snapshot/snapshot-rpc.ts';
import type { BackupProgress, BackupResult, BackupTask } from './take-backup.ts';

/** Takes a backup if one is due. Called once per process. */
export const takeScheduledBackup: Method<
  { readonly task: BackupTask; readonly store: StoreSettings },
  BackupResult | JobFailure
> = { kind: 1, request: jsonCodec(), reply: jsonCodec() };

export const scheduledProgress: ChannelEvent<BackupProgress> = { kind: 2, value: jsonCodec() };

/** The source of a restore: a store or a local file. */
export type BackupOrigin =
  | { readonly kind: 'store'; readonly store: StoreSettings; readonly name: string | undefined }
  | { readonly kind: 'file'; readonly path: string };

/** A fetched and verified backup. */
export interface RestoreFileInfo {
  readonly kind: 'fetched';
  readonly name: string;
  /** Content hash, hexadecimal. */
  readonly content: string;
  readonly rows: number;
  /** The size and hexadecimal digest of the file to replicate. */
  readonly bytes: number;
  readonly digest: string;
}

/** Fetches and checks a backup. */
export const fetchRestoreFile: Method<
  { readonly directory: string; readonly origin: BackupOrigin },
  RestoreFileInfo | JobFailure
> = { kind: 3, request: jsonCodec(), reply: jsonCodec() };

/** Reads a chunk of the file to replicate. */
export const readRestoreFile: Method<ChunkRange, Uint8Array> = {
  kind: 4,
  request: chunkRangeCodec,
  reply: bytesCodec,
};
