// The IPC methods of the load process. They mirror the class `Upload`.

import type { BuiltFile, UploadPlan } from '#db/load/upload.ts';
import { bytesCodec, emptyCodec, jsonCodec, type Method } from '#ipc/channel.ts';
import type { JobFailure } from '#ipc/job.ts';
import { type ChunkRange, chunkRangeCodec } from '#snapshot/snapshot-rpc.ts';

export type LoadReply<Value> = { readonly kind: 'done'; readonly value: Value } | JobFailure;

/** The first call; names the data directory. */
export const startLoad: Method<string, LoadReply<void>> = {
  kind: 1,
  request: jsonCodec(),
  reply: jsonCodec(),
};

export const writeLoad: Method<Uint8Array, LoadReply<void>> = {
  kind: 2,
  request: { encode: (bytes) => bytes, decode: (bytes) => bytes },
  reply: jsonCodec(),
};

export const planLoad: Method<{ readonly replace: boolean }, LoadReply<UploadPlan>> = {
  kind: 3,
  request: jsonCodec(),
  reply: jsonCodec(),
};

export const buildLoad: Method<undefined, LoadReply<BuiltFile>> = {
  kind: 4,
  request: emptyCodec,
  reply: jsonCodec(),
};

export const readLoad: Method<ChunkRange, Uint8Array> = {
  kind: 5,
  request: chunkRangeCodec,
  reply: bytesCodec,
};
