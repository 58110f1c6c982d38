// What the two ends of a snapshot's connection have in common.
import { SnapshotOfferSchema, SnapshotProgressSchema } from '#protocol/generated/peer_pb.js';
import { bufferOf, decodeProto, encodeProto } from '#protocol/protobuf.ts';
import { frameKind } from './frame-kind.ts';
import {
  snapshotBytesPerSecondMin,
  snapshotCheckMs,
  snapshotChunkBytes,
  snapshotExtraMs,
  snapshotOfferTimeoutMs,
  snapshotWindowBytes,
} from './limits.ts';
import type { PeerConnection } from './peer-connection.ts';
import type {
  IncomingSnapshot,
  OutgoingSnapshot,
  SnapshotAnnouncement,
  SnapshotEnd,
  SnapshotTaker,
  TransportOptions,
} from './transport.ts';
import { broken, type Decoded, decoded } from './wire-fields.ts';

/** Where the frames of such a connection go. */
export interface SnapshotFrames {
  /** Returns why the frame breaks the protocol, else undefined. */
  onFrame(kind: number, payload: Buffer): string | undefined;
  /** Returns why the connection has had its time, else undefined; asked again and again. */
  overdue(nowMs: number): string | undefined;
  /** The connection is gone; called once. */
  onClosed(reason: string): void;
}

/** How long a snapshot may take from its offer on, milliseconds; longer once it has arrived. */
export const snapshotDeadlineMs = (
  { bytes, rawBytes }: Pick<SnapshotAnnouncement, 'bytes' | 'rawBytes'>,
  receivedBytes: number,
): number =>
  snapshotExtraMs +
  (rawBytes / snapshotBytesPerSecondMin) * 1000 +
  (receivedBytes >= bytes ? snapshotCheckMs : 0);

// The sending end of one snapshot: offers it, and sends as much as the receiver's window takes. One
// chunk at a time is read, so memory stays small whatever the snapshot's size.

/** See the head of this file. */
export class SnapshotSending implements SnapshotFrames {
  readonly #snapshot: OutgoingSnapshot;
  readonly #sinceMs: number;
  #connection: PeerConnection | undefined;
  #accepted = false;
  #sent = 0;
  #received = 0;
  #pumping = false;
  #ended = false;

  constructor(snapshot: OutgoingSnapshot, nowMs: number) {
    this.#snapshot = snapshot;
    this.#sinceMs = nowMs;
  }

  /** The connection is ready. */
  start(connection: PeerConnection): void {
    this.#connection = connection;
    connection.carrySnapshot(this);
    const offer = encodeSnapshotOffer(this.#snapshot.announcement);
    connection.sendSnapshotFrame(frameKind.snapshotOffer, offer);
  }

  onFrame(kind: number, payload: Buffer): string | undefined {
    if (kind !== frameKind.snapshotProgress) return `frame kind ${kind} in answer to a snapshot`;
    const progress = decodeSnapshotProgress(payload);
    if (progress.kind === 'broken') return progress.why;
    const { received, taken } = progress.value;
    if (taken) {
      this.#end({ kind: 'taken' });
      this.#connection?.close('the snapshot was taken');
      return undefined;
    }
    if (received > this.#sent || received < this.#received) return 'progress out of order';
    this.#accepted = true;
    this.#received = received;
    void this.#pump();
    return undefined;
  }

  overdue(nowMs: number): string | undefined {
    const late =
      nowMs - this.#sinceMs >= snapshotDeadlineMs(this.#snapshot.announcement, this.#received);
    return late ? 'the snapshot takes too long' : undefined;
  }

  onClosed(reason: string): void {
    this.fail(reason);
  }

  /** It cannot be sent; says so once. */
  fail(reason: string): void {
    this.#end({ kind: 'failed', reason });
  }

  async #pump(): Promise<void> {
    if (this.#pumping || !this.#accepted) return;
    this.#pumping = true;
    const { bytes } = this.#snapshot.announcement;
    while (!this.#ended && this.#sent < bytes) {
      const wanted = Math.min(snapshotChunkBytes, bytes - this.#sent);
      if (this.#sent + wanted - this.#received > snapshotWindowBytes) break;
      const chunk = await this.#snapshot.read(this.#sent, wanted).catch(() => undefined);
      if (this.#ended) return;
      if (chunk?.length !== wanted) {
        this.#connection?.close('the snapshot can no longer be read');
        return;
      }
      this.#sent += wanted;
      this.#connection?.sendSnapshotFrame(frameKind.snapshotChunk, chunk);
    }
    this.#pumping = false;
  }

  #end(end: SnapshotEnd): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#snapshot.onEnd(end);
  }
}

// The receiving end of one snapshot: takes the offer, hands the bytes on and says how far it has
// come. The sender never is ahead by more than a window, so a slow disk costs no memory. What the
// bytes mean is not looked at here.

/** See the head of this file. */
export class SnapshotReceiving implements SnapshotFrames, IncomingSnapshot {
  readonly #connection: PeerConnection;
  readonly #options: Pick<TransportOptions, 'onSnapshot' | 'policy' | 'monotonicMs'>;
  #sinceMs: number;
  #snapshot: SnapshotAnnouncement | undefined;
  #taker: SnapshotTaker | undefined;
  #arrived = 0;
  #acknowledged = 0;
  /** Whoever takes the snapshot may be ready only when the connection has ended. */
  #closedFor: string | undefined;

  constructor(
    connection: PeerConnection,
    options: Pick<TransportOptions, 'onSnapshot' | 'policy' | 'monotonicMs'>,
  ) {
    this.#connection = connection;
    this.#options = options;
    this.#sinceMs = options.monotonicMs();
    connection.carrySnapshot(this);
  }

  onFrame(kind: number, payload: Buffer): string | undefined {
    if (kind === frameKind.snapshotOffer) return this.#onOffer(payload);
    if (kind === frameKind.snapshotChunk) return this.#onChunk(payload);
    return `frame kind ${kind} on the connection of a snapshot`;
  }

  overdue(nowMs: number): string | undefined {
    const waited = nowMs - this.#sinceMs;
    if (this.#snapshot === undefined) {
      return waited >= snapshotOfferTimeoutMs ? 'no offer of a snapshot in time' : undefined;
    }
    return waited >= snapshotDeadlineMs(this.#snapshot, this.#arrived)
      ? 'the snapshot takes too long'
      : undefined;
  }

  onClosed(reason: string): void {
    this.#closedFor = reason;
    this.#taker?.onClosed(reason);
  }

  accept(taker: SnapshotTaker): void {
    this.#taker = taker;
    if (this.#closedFor === undefined) this.#tell(false);
    else taker.onClosed(this.#closedFor);
  }

  acknowledge(bytes: number): void {
    this.#acknowledged += bytes;
    this.#tell(false);
  }

  taken(): void {
    this.#acknowledged = this.#snapshot?.bytes ?? 0;
    this.#tell(true);
    this.#connection.close('the snapshot was taken');
  }

  refuse(reason: string): void {
    this.#connection.decline(reason);
  }

  #onOffer(payload: Buffer): string | undefined {
    if (this.#snapshot !== undefined) return 'a second snapshot on one connection';
    const offer = decodeSnapshotOffer(payload);
    if (offer.kind === 'broken') return offer.why;
    const { proved } = this.#connection;
    if (!this.#options.policy.allowsMessage(proved, 'snapshotOffer', offer.value.senderTerm)) {
      this.refuse('this peer may not transfer a snapshot');
      return undefined;
    }
    this.#snapshot = offer.value;
    this.#sinceMs = this.#options.monotonicMs();
    this.#options.onSnapshot(proved.name, offer.value, this);
    return undefined;
  }

  #onChunk(payload: Buffer): string | undefined {
    if (this.#snapshot === undefined || this.#taker === undefined) return 'bytes of no snapshot';
    if (payload.length === 0 || payload.length > snapshotChunkBytes) {
      return `${payload.length} bytes of a snapshot at once`;
    }
    this.#arrived += payload.length;
    if (this.#arrived > this.#snapshot.bytes) return 'a snapshot longer than announced';
    if (this.#arrived - this.#acknowledged > snapshotWindowBytes)
      return 'more than the window holds';
    this.#taker.onChunk(payload);
    return undefined;
  }

  #tell(taken: boolean): void {
    const progress = encodeSnapshotProgress({ received: this.#acknowledged, taken });
    this.#connection.sendSnapshotFrame(frameKind.snapshotProgress, progress);
  }
}

// Frames of a connection that carries one snapshot: what it is, and how far it has come. The bytes
// of the snapshot are frames of their own, without an envelope.

/** How far the receiver has come. */
export interface SnapshotProgress {
  /** Bytes that are on its disk; the first of these frames, with 0, accepts the snapshot. */
  readonly received: number;
  /** All of it is there, checked, and will be used. */
  readonly taken: boolean;
}

const digestBytes = 32;

export const encodeSnapshotOffer = (snapshot: SnapshotAnnouncement): Buffer =>
  encodeProto(SnapshotOfferSchema, {
    formatVersion: snapshot.formatVersion,
    senderTerm: BigInt(snapshot.senderTerm),
    index: BigInt(snapshot.index),
    term: BigInt(snapshot.term),
    bytes: BigInt(snapshot.bytes),
    rawBytes: BigInt(snapshot.rawBytes),
    digest: Buffer.from(snapshot.digest, 'hex'),
  });

export const decodeSnapshotOffer = (payload: Buffer): Decoded<SnapshotAnnouncement> =>
  decoded(() => {
    const offer = decodeProto(SnapshotOfferSchema, payload);
    const digest = bufferOf(offer.digest);
    if (digest.length !== digestBytes) throw broken(`a digest of ${digest.length} bytes`);
    const snapshot: SnapshotAnnouncement = {
      formatVersion: offer.formatVersion,
      senderTerm: Number(offer.senderTerm),
      index: Number(offer.index),
      term: Number(offer.term),
      bytes: Number(offer.bytes),
      rawBytes: Number(offer.rawBytes),
      digest: digest.toString('hex'),
    };
    const { index, term, bytes, rawBytes, senderTerm } = snapshot;
    if ([index, term, bytes, rawBytes].includes(0)) throw broken('a snapshot of nothing');
    if (term > senderTerm) throw broken('a snapshot of a later term than its sender');
    return snapshot;
  });

export const encodeSnapshotProgress = ({ received, taken }: SnapshotProgress): Buffer =>
  encodeProto(SnapshotProgressSchema, { received: BigInt(received), taken });

export const decodeSnapshotProgress = (payload: Buffer): Decoded<SnapshotProgress> =>
  decoded(() => {
    const { received, taken } = decodeProto(SnapshotProgressSchema, payload);
    return { received: Number(received), taken };
  });
