// What the node says to the processes that make a snapshot and take one in.
import type { TakenSnapshot } from '#db/snapshot/receive-snapshot.ts';
import type { SnapshotOffer } from '#db/snapshot/snapshot-file.ts';
import { bytesCodec, type ChannelCodec, emptyCodec, jsonCodec, type Method } from '#ipc/channel.ts';

/** What did not work, with a reason for the log and the peer. */
export interface SnapshotFailed {
  readonly kind: 'failed';
  readonly reason: string;
}

/** A made snapshot, readable as long as its process lives. */
export type SnapshotMade =
  | { readonly kind: 'made'; readonly offer: SnapshotOffer; readonly readMs: number }
  | SnapshotFailed;

/** A chunk of a snapshot. */
export interface ChunkRange {
  readonly position: number;
  readonly bytes: number;
}

/** What a process needs to take a snapshot in. */
export interface SnapshotIntakeStart {
  readonly directory: string;
  readonly cluster: string;
  readonly offer: SnapshotOffer;
}

/** What came of a whole snapshot. */
export type SnapshotFinished = ({ readonly kind: 'taken' } & TakenSnapshot) | SnapshotFailed;

/** A place in a file and how many bytes from there. */
export const chunkRangeCodec: ChannelCodec<ChunkRange> = {
  encode: ({ position, bytes }) => {
    const out = Buffer.alloc(16);
    out.writeDoubleLE(position, 0);
    out.writeDoubleLE(bytes, 8);
    return out;
  },
  decode: (bytes) => ({ position: bytes.readDoubleLE(0), bytes: bytes.readDoubleLE(8) }),
};

/** Of which data directory; `checks`: the pages of the copy are checked first. */
export interface SnapshotOrder {
  readonly directory: string;
  readonly checks: boolean;
}

/** Makes a snapshot of the data directory's current state; the only request of its kind. */
export const makeSnapshotOf: Method<SnapshotOrder, SnapshotMade> = {
  kind: 1,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** A chunk of the made snapshot; shorter than asked for at its end. */
export const readSnapshot: Method<ChunkRange, Uint8Array> = {
  kind: 2,
  request: chunkRangeCodec,
  reply: bytesCodec,
};

/** Prepares for a snapshot; an empty `reason`: its bytes may come. */
export const startIntake: Method<SnapshotIntakeStart, { readonly reason: string }> = {
  kind: 3,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** The next bytes; the answer comes when they are written. */
export const takeBytes: Method<Uint8Array, { readonly reason: string }> = {
  kind: 4,
  request: { encode: (bytes) => bytes, decode: (bytes) => bytes },
  reply: jsonCodec(),
};

/** All bytes are there: checks them and makes a generation of them that is not in use yet. */
export const finishIntake: Method<undefined, SnapshotFinished> = {
  kind: 5,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** The generation is not wanted after all. */
export const discardIntake: Method<undefined, undefined> = {
  kind: 6,
  request: emptyCodec,
  reply: emptyCodec,
};

// Bounds of sending and taking snapshots, each with its reason.

/**
 * Snapshots on their way out at once: each costs the leader a process, CPU and a share of its link.
 */
export const snapshotsOutMax = 2;

/** Making a snapshot of a very large database on a slow disk; beyond it something hangs. */
export const makeDeadlineMs = 30 * 60_000;

/**
 * Waits before a follower that did not take a snapshot is sent another one, doubling: each costs a
 * copy of the database.
 */
export const retryFirstMs = 1000;
export const retryMaxMs = 60_000;

/** The third failure in a row is an alarm. */
export const alarmFromPauseMs = 4 * retryFirstMs;
/** It ends so long behind the last one: that node may be gone. */
export const alarmLastsMs = 10 * 60_000;

/**
 * The process that takes a snapshot in is ready by then; until it ends no other snapshot is taken.
 */
export const intakeStartMs = 60_000;

// What went wrong with a snapshot, in a sentence for the log and for the node at the other end.

/** The message of an error, printable and short enough for a refusal. */
export const reasonOf = (error: unknown): string =>
  error instanceof Error ? error.message : String(error);
