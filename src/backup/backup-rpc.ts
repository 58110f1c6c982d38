// The IPC methods of the backup process. Chunks are requested one at a time, for backpressure.

import { unreachable } from '#invariant.ts';
import { type ChannelCodec, emptyCodec, jsonCodec, type Method } from '#ipc/channel.ts';
import type { JobFailure } from '#ipc/job.ts';

/** The data directory to back up, and the options. */
export interface BackupRequest {
  readonly directory: string;
  /** A database file or SQL text. */
  readonly format: 'file' | 'sql';
  /** For `file`: omit free pages. */
  readonly vacuum: boolean;
  /** For `sql`: the tables to dump; empty for all. */
  readonly tables: readonly string[];
  /** Compress the output with gzip. */
  readonly compress: boolean;
}

export interface BackupJob extends BackupRequest {
  /** The name prefix of the process's temporary files. */
  readonly prefix: string;
}

/** `bytes` is the total size, if it is known in advance. */
export type BackupStarted =
  | { readonly kind: 'started'; readonly bytes: number | undefined }
  | JobFailure;

export type BackupChunk =
  | { readonly kind: 'bytes'; readonly bytes: Buffer }
  | { readonly kind: 'end' }
  | JobFailure;

/** The tag in the first byte of an encoded chunk. */
const [bytesTag, endTag, failureTag] = [0, 1, 2];

const chunkCodec: ChannelCodec<BackupChunk> = {
  encode: (chunk) => {
    switch (chunk.kind) {
      case 'bytes':
        return Buffer.concat([Buffer.of(bytesTag), chunk.bytes]);
      case 'end':
        return Buffer.of(endTag);
      case 'failed':
        return Buffer.concat([Buffer.of(failureTag), Buffer.from(JSON.stringify(chunk))]);
      default:
        return unreachable(chunk);
    }
  },
  decode: (frame) => {
    const payload = frame.subarray(1);
    if (frame[0] === bytesTag) return { kind: 'bytes', bytes: Buffer.from(payload) };
    if (frame[0] === endTag) return { kind: 'end' };
    return JSON.parse(payload.toString('utf8')) as JobFailure;
  },
};

/** Called once, before `nextChunk`. */
export const beginBackup: Method<BackupJob, BackupStarted> = {
  kind: 1,
  request: jsonCodec(),
  reply: jsonCodec(),
};

export const nextChunk: Method<undefined, BackupChunk> = {
  kind: 2,
  request: emptyCodec,
  reply: chunkCodec,
};
