// What the node says to a process that makes a backup: begun once, then asked for one chunk after
// the other, so that it is never ahead of whoever takes them.

import { unreachable } from '#invariant.ts';
import { type ChannelCodec, emptyCodec, jsonCodec, type Method } from '#ipc/channel.ts';
import type { JobFailure } from '#ipc/job.ts';

/** Which backup of which directory. */
export interface BackupRequest {
  readonly directory: string;
  /** A database file or SQL text. */
  readonly format: 'file' | 'sql';
  /** Of a file: without free pages. */
  readonly vacuum: boolean;
  /** Of SQL: only these tables; none: all. */
  readonly tables: readonly string[];
  /** As a gzip file. */
  readonly compress: boolean;
}

/** A request as its process gets it. */
export interface BackupOrder extends BackupRequest {
  /** Of the names of its files. */
  readonly prefix: string;
}

/** A backup whose chunks may be asked for; the bytes of SQL are not known before its end. */
export type BackupBegun =
  | { readonly kind: 'begun'; readonly bytes: number | undefined }
  | JobFailure;

/** The next bytes. */
export type BackupChunk =
  | { readonly kind: 'bytes'; readonly bytes: Buffer }
  | { readonly kind: 'end' }
  | JobFailure;

/** First byte of an answer. */
const [bytesFollow, endFollows, failureFollows] = [0, 1, 2];

const chunkCodec: ChannelCodec<BackupChunk> = {
  encode: (chunk) => {
    switch (chunk.kind) {
      case 'bytes':
        return Buffer.concat([Buffer.of(bytesFollow), chunk.bytes]);
      case 'end':
        return Buffer.of(endFollows);
      case 'failed':
        return Buffer.concat([Buffer.of(failureFollows), Buffer.from(JSON.stringify(chunk))]);
      default:
        return unreachable(chunk);
    }
  },
  decode: (frame) => {
    const rest = frame.subarray(1);
    if (frame[0] === bytesFollow) return { kind: 'bytes', bytes: Buffer.from(rest) };
    if (frame[0] === endFollows) return { kind: 'end' };
    return JSON.parse(rest.toString('utf8')) as JobFailure;
  },
};

/** Begins; the only request of its kind. */
export const beginBackup: Method<BackupOrder, BackupBegun> = {
  kind: 1,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** The next chunk. */
export const nextChunk: Method<undefined, BackupChunk> = {
  kind: 2,
  request: emptyCodec,
  reply: chunkCodec,
};
