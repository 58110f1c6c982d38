// The frame kinds of the peer protocol (src/protocol/peer.proto). Never reuse a number.
import type { Message } from '#raft/message.ts';

/**
 * Separate connections keep large frames from delaying heartbeats, and snapshots from delaying
 * replication. A snapshot connection closes after one transfer.
 */
export type ConnectionKind = 'heartbeat' | 'bulk' | 'snapshot';

/** Frames of the connection itself. */
export const frameKind = {
  hello: 1,
  refusal: 2,
  alive: 3,
  call: 4,
  reply: 5,
  snapshotOffer: 6,
  snapshotChunk: 7,
  snapshotProgress: 8,
} as const;

/** A `snapshot` message is never sent: the receiver creates it after verifying the snapshot. */
export type PeerMessage = Exclude<Message, { readonly kind: 'snapshot' }>;

/** Frames that are Raft messages. */
export const messageFrameKind = {
  append: 16,
  'append-reply': 17,
  'vote-request': 18,
  'vote-reply': 19,
  heartbeat: 20,
  'heartbeat-reply': 21,
  'timeout-now': 23,
} as const satisfies Record<PeerMessage['kind'], number>;

export type FrameName = keyof typeof frameKind | keyof typeof messageFrameKind;

/** The connection for each Raft message. */
export const connectionOf: Readonly<Record<PeerMessage['kind'], ConnectionKind>> = {
  append: 'bulk',
  'append-reply': 'bulk',
  'vote-request': 'heartbeat',
  'vote-reply': 'heartbeat',
  heartbeat: 'heartbeat',
  'heartbeat-reply': 'heartbeat',
  'timeout-now': 'heartbeat',
};
