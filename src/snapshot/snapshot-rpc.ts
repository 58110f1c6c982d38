// What the node says to the processes that make a snapshot and take one in.
import type { SnapshotOffer } from '#db/snapshot/snapshot-offer.ts';
import type { TakenSnapshot } from '#db/snapshot/take-snapshot.ts';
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

/** A piece of a snapshot. */
export interface SnapshotPiece {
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
export const pieceCodec: ChannelCodec<SnapshotPiece> = {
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

/** A piece of the made snapshot; shorter than asked for at its end. */
export const readSnapshot: Method<SnapshotPiece, Uint8Array> = {
  kind: 2,
  request: pieceCodec,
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
