// The interface of the transport: Raft messages and calls between nodes, over mutual TLS 1.3 only.
// Heartbeats travel on a connection of their own per peer, apart from entries and calls.

import type { TLSSocket } from 'node:tls';
import type { ClusterId, NodeName, StoreId } from '#base/identity/names.ts';
import type { SnapshotOffer } from '#db/snapshot/snapshot-file.ts';
import type { Ability } from '#protocol/abilities.ts';
import type { PeerRefusal, RefusalCode } from '#protocol/peer-refusal.ts';
import type { Message } from '#raft/message.ts';
import type { CertificateId } from '#security/tls/deny-list.ts';
import type { OnRefused } from '#security/tls/handshake-queue.ts';
import type { AuthenticatedNode } from '#security/tls/peer-identity.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import type { FrameName, PeerMessage } from './frame-kind.ts';

/** A peer's identity from its certificate and its hello. */
export interface PeerIdentity extends Omit<AuthenticatedNode, 'kind' | 'chain' | 'verifiedBy'> {
  /** Whether the hello proves that this key replaced the key with another pin. */
  readonly isSuccessorOf?: (keyPin: string) => boolean;
  readonly storeId: StoreId;
  /** The SQLite engine fingerprint. Opaque here, and may be empty. */
  readonly engine: string;
  /** The advertised host:port. Unverified, and may be empty. */
  readonly address: string;
  /** See `Hello`. */
  readonly abilities?: readonly Ability[];
}

/** Whether a peer with a valid certificate may stay connected. */
export type Admission =
  /** PeerPolicy still decides what it may send. */
  | { readonly kind: 'admitted' }
  /** The refusal is sent to the peer before disconnecting. */
  | ({ readonly kind: 'refused' } & PeerRefusal);

/** What a peer has proved about its key. */
export type PeerKey = Pick<PeerIdentity, 'name' | 'keyPin' | 'isSuccessorOf'>;

/** Decides what a connected peer may send. The transport drops the rest and declines such calls. */
export interface PeerPolicy {
  allowsFrame(peer: PeerKey, frame: FrameName): boolean;
  allowsCall(peer: PeerKey, method: number): boolean;
  /** For the frames that carry the sender's term. */
  allowsMessage(peer: PeerKey, frame: PeerMessage['kind'] | 'snapshotOffer', term: number): boolean;
  /** The connections of other peers count as unauthenticated, and may be evicted. */
  isMember(peer: PeerKey): boolean;
  /** A member's store id, which is the secret for the priority lane of its peer port. */
  storeIdOf(name: NodeName): string | undefined;
  /** A peer refused a connection that this node dialed, and its refusal frame was allowed. */
  onDialRefused(peer: PeerKey, code: RefusalCode): void;
}

/** The metadata sent before a snapshot's content. */
export interface SnapshotAnnouncement extends SnapshotOffer {
  readonly formatVersion: number;
  /** The sender's term when it offered the snapshot. */
  readonly senderTerm: number;
  /** In version 2, the encoded configuration at `index`. It has password hashes: never log it. */
  readonly configuration?: Uint8Array;
}

/** How sending a snapshot ended. */
export type SnapshotSendResult =
  { readonly kind: 'complete' } | { readonly kind: 'failed'; readonly reason: string };

export interface OutgoingSnapshot {
  readonly announcement: SnapshotAnnouncement;
  /** Reads exactly this range into a buffer that will not be reused. */
  readonly read: (position: number, bytes: number) => Promise<Uint8Array>;
  /** Called once, never before `sendSnapshot` returned. */
  readonly onEnd: (end: SnapshotSendResult) => void;
}

/** Receives the content of an accepted snapshot. */
export interface SnapshotSink {
  /** The receiver may keep `bytes`. The total never exceeds the announced size. */
  onChunk(bytes: Buffer): void;
  /** Called once when the connection closes, including after `complete` and `refuse`. */
  onClosed(reason: string): void;
}

/** A snapshot that a peer offers: accept it, or refuse it now or later. */
export interface IncomingSnapshot {
  accept(sink: SnapshotSink): void;
  /** Reports that this many more bytes are on disk, which advances the sender's window. */
  acknowledge(bytes: number): void;
  /** Reports success and closes the connection. */
  complete(): void;
  /** Sends the reason and closes the connection. */
  refuse(reason: string): void;
}

export interface TransportOptions {
  readonly cluster: ClusterId;
  readonly self: NodeName;
  readonly storeId: StoreId;
  /** This node's encoded KeyHistory, for the hello. */
  readonly keyHistory?: () => Uint8Array;
  /** The engine fingerprint for the hello, at most 512 bytes. */
  readonly engine: string;
  /** The host:port advertised in the hello. */
  readonly advertise: string;
  readonly listenHost: string;
  readonly listenPort: number;
  /** Called for each connection. Must return the same object until the material changes. */
  readonly material: () => PeerMaterial;
  /** Returns the refusal for a denied peer. Both sides call it right after the TLS handshake. */
  readonly denied: (authenticated: AuthenticatedNode) => string | undefined;
  readonly admit: (peer: PeerIdentity) => Admission;
  readonly policy: PeerPolicy;
  /** Receives connections for introductions. Without it they are closed. */
  readonly onIntroduction?: (socket: TLSSocket, authenticated: AuthenticatedNode) => void;
  /** A batch of messages in order. `from` is authenticated and equals each message's `from`. */
  readonly onMessages: (from: NodeName, messages: readonly Message[]) => void;
  /**
   * Handles a call, and may keep `payload`. `reply` must be called exactly once. Until then the
   * call counts towards the connection's limit.
   */
  readonly onCall: (
    from: NodeName,
    method: number,
    payload: Buffer,
    reply: (response: CallResponse) => void,
  ) => void;
  /** Handles a snapshot offer. Each peer can have one transfer at a time. */
  readonly onSnapshot: (
    from: NodeName,
    snapshot: SnapshotAnnouncement,
    incoming: IncomingSnapshot,
  ) => void;
  /** Reports that a peer is up or down, and each distinct reason why dialing fails. */
  readonly onLink: (name: NodeName, up: boolean, reason: string) => void;
  /** Reports a rejected connection, for logging, audit and metrics. */
  readonly onRefused: OnRefused;
  /** A monotonic clock, milliseconds. */
  readonly monotonicMs: () => number;
  /** Milliseconds since 1970, for certificate expiry. */
  readonly wallMs: () => number;
  /** A value in [0, 1) for reconnect jitter. It need not be cryptographically random. */
  readonly random: () => number;
}

/** A handler's response. `declined`: not executed. `lost`: possibly executed, without a result. */
export type CallResponse = Uint8Array | 'declined' | 'lost';

/** How a call ended. */
export type CallReply =
  | { readonly kind: 'reply'; readonly payload: Buffer }
  /** If `sent` is false, the peer did not execute the call. */
  | { readonly kind: 'failed'; readonly reason: string; readonly sent: boolean };

export interface Transport {
  readonly port: number;
  /**
   * Opens the peer port. Dialing starts with `setPeers`.
   * @throws CodedError `address_in_use`, `config_invalid`
   */
  listen(): Promise<void>;
  /** Sets the host:port to dial for each peer, and closes other outgoing connections. */
  setPeers(peers: ReadonlyMap<NodeName, string>): void;
  /** Messages for disconnected peers are dropped. Raft retransmits them. */
  send(messages: readonly Message[]): void;
  /** Calls a peer. `done` runs exactly once, asynchronously. `payload` is copied at once. */
  call(
    to: NodeName,
    method: number,
    payload: Uint8Array,
    deadlineMs: number,
    done: (reply: CallReply) => void,
  ): void;
  /** Sends a snapshot on a new connection, for as long as that takes. Returns a cancel function. */
  sendSnapshot(to: NodeName, snapshot: OutgoingSnapshot): () => void;
  isUp(name: string): boolean;
  /**
   * Whether the peer is up, and its calls and replies arrive. A large packet that is never
   * delivered blocks all that follows it, for seconds before the connection is closed.
   */
  isFlowing(name: string): boolean;
  /** How much has arrived of the peer's next append, or other large frame, if only a part. */
  partialBytes(name: string): number;
  /** The certificates that a peer presented on its open connections. */
  certificatesOf(name: string): readonly CertificateId[];
  /** Milliseconds since something arrived from this node, Infinity when never. */
  silentMs(name: string): number;
  /**
   * Closes connections that `admit` now refuses, or whose certificate is untrusted or expired
   * beyond the grace period. Call it when the membership or deny-list changes, and once a minute.
   */
  sweep(): void;
  close(): Promise<void>;
}
