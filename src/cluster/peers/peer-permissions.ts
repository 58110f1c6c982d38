// What a peer may send, by its role. PeerGate enforces this table, and anything that is not listed
// is dropped. The types require a row for every frame, call and handshake field.
import type { PeerRole } from '#cluster/membership/members.ts';
import type { FrameName } from '#replication/transport/frame-kind.ts';
import type { Hello } from '#replication/transport/hello.ts';
import type { peerCalls } from './peer-calls.ts';

type Rows<Name extends string> = Readonly<Record<Name, readonly PeerRole[]>>;

const voters: readonly PeerRole[] = ['voter'];
const members: readonly PeerRole[] = ['read-replica', ...voters];
/** A non-member may stay connected: it may have joined while this node was down. */
const connected: readonly PeerRole[] = ['non-member', ...members];

/** The roles whose hello fields are used. The first eight affect only the sender's connections. */
const hello: Rows<keyof Hello> = {
  version: connected,
  cluster: connected,
  name: connected,
  storeId: connected,
  boot: connected,
  connection: connected,
  keyHistory: connected,
  abilities: connected,
  engine: members,
  address: members,
};

const frames: Rows<FrameName> = {
  hello: connected,
  alive: connected,
  // Any refusal closes its connection. This row decides whose reason is read.
  refusal: members,
  call: members,
  reply: members,
  snapshotOffer: voters,
  snapshotChunk: voters,
  snapshotProgress: members,
  append: voters,
  'append-reply': members,
  heartbeat: voters,
  'heartbeat-reply': members,
  'vote-request': voters,
  'vote-reply': voters,
  'timeout-now': voters,
};

const calls: Rows<keyof typeof peerCalls> = {
  // ForwardedWrites applies `cluster.replicaWrites` to the request inside.
  forward: members,
  abandon: members,
  readIndex: members,
  describe: members,
  introduce: members,
  leave: members,
  registerKey: members,
  requestSnapshot: members,
  requestReport: members,
  requestDigests: members,
  usersDigest: members,
  statistics: members,
  resetStatistics: members,
  archiveStatus: members,
  transferLeadership: voters,
  changeMembers: voters,
  certificates: voters,
  deniedDigest: voters,
  exchangeProfiles: voters,
  overview: voters,
  tokenUses: voters,
  kill: voters,
  purge: voters,
  prepareCheck: voters,
  collectCheck: voters,
  exchangeWitnesses: voters,
  requestQuarantine: voters,
  changesSent: voters,
};

/** The roles whose claims about the cluster are trusted, within an otherwise allowed frame. */
const claims: Rows<'newerTerm' | 'removal' | 'otherMembers'> = {
  newerTerm: voters,
  removal: voters,
  otherMembers: voters,
};

export const peerPermissions = { hello, frames, calls, claims } as const;

/**
 * The exception to the table. A node whose known voters were all replaced while it was down (Raft
 * dissertation, 4.1) accepts these frames from the peers that the operator names. Isolation alone
 * is not enough, because an attacker can cause it.
 */
export const framesWhileIsolated: readonly FrameName[] = [
  'append',
  'heartbeat',
  'vote-request',
  'timeout-now',
  'snapshotOffer',
  'snapshotChunk',
  'reply',
];
