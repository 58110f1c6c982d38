// The node's IPC methods for the processes that create and receive snapshots, and their limits.
import type { ReceivedSnapshot } from '#db/snapshot/receive-snapshot.ts';
import type { SnapshotOffer } from '#db/snapshot/snapshot-file.ts';
import { bytesCodec, type ChannelCodec, emptyCodec, jsonCodec, type Method } from '#ipc/channel.ts';

/** A failure, with a reason for the log and the peer. */
export interface SnapshotFailed {
  readonly kind: 'failed';
  readonly reason: string;
}

/** A created snapshot is readable for as long as its process lives. */
export type CreateResult =
  | { readonly kind: 'created'; readonly offer: SnapshotOffer; readonly readMs: number }
  | SnapshotFailed;

/** A byte range of a file. */
export interface ChunkRange {
  readonly position: number;
  readonly bytes: number;
}

export interface ReceiveRequest {
  readonly directory: string;
  readonly cluster: string;
  readonly offer: SnapshotOffer;
}

/** The result of receiving and validating a snapshot. */
export type ReceiveResult = ({ readonly kind: 'complete' } & ReceivedSnapshot) | SnapshotFailed;

/** Two little-endian doubles. */
export const chunkRangeCodec: ChannelCodec<ChunkRange> = {
  encode: ({ position, bytes }) => {
    const out = Buffer.alloc(16);
    out.writeDoubleLE(position, 0);
    out.writeDoubleLE(bytes, 8);
    return out;
  },
  decode: (bytes) => ({ position: bytes.readDoubleLE(0), bytes: bytes.readDoubleLE(8) }),
};

/** The data directory to copy. With `checks`, the copy's pages are verified. */
export interface SnapshotJob {
  readonly directory: string;
  readonly checks: boolean;
}

/** Creates a snapshot of the committed state. Called once per process. */
export const createSnapshotFile: Method<SnapshotJob, CreateResult> = {
  kind: 1,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Reads a chunk, which is shorter than requested at the end of the file. */
export const readSnapshot: Method<ChunkRange, Uint8Array> = {
  kind: 2,
  request: chunkRangeCodec,
  reply: bytesCodec,
};

/** Prepares to receive a snapshot. `reason` is empty on success. */
export const startReceive: Method<ReceiveRequest, { readonly reason: string }> = {
  kind: 3,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Appends a chunk, and responds once it is written. */
export const writeSnapshotChunk: Method<Uint8Array, { readonly reason: string }> = {
  kind: 4,
  request: { encode: (bytes) => bytes, decode: (bytes) => bytes },
  reply: jsonCodec(),
};

/** Validates the complete snapshot and stores it as a generation that is not current yet. */
export const finishReceive: Method<undefined, ReceiveResult> = {
  kind: 5,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** Removes that generation. */
export const discardReceived: Method<undefined, undefined> = {
  kind: 6,
  request: emptyCodec,
  reply: emptyCodec,
};

/** Concurrent outgoing transfers. Each costs the leader CPU and bandwidth. */
export const outgoingSnapshotsMax = 2;

/** Long enough to create a snapshot of a very large database on a slow disk. */
export const createTimeoutMs = 30 * 60_000;

/** Exponential backoff after a failed transfer, because each attempt copies the database. */
export const retryFirstMs = 1000;
export const retryMaxMs = 60_000;

/** The third consecutive failure raises an alarm. */
export const alarmFromPauseMs = 4 * retryFirstMs;
/** The alarm clears this long after the last failure, as the follower may be gone. */
export const alarmDurationMs = 10 * 60_000;

/** Startup timeout of the receiving process, which blocks other snapshots while it runs. */
export const receiveStartTimeoutMs = 60_000;

/** The message of an error, for the log and the peer. */
export const errorMessage = (error: unknown): string =>
  error instanceof Error ? error.message : String(error);
