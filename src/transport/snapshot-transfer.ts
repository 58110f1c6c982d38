// Transfers one snapshot over a dedicated connection: an offer, then raw chunks, acknowledged by
// progress frames. A window bounds memory at both ends regardless of snapshot size and disk speed.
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
import type { PeerConnection, SnapshotFrames } from './peer-connection.ts';
import type {
  IncomingSnapshot,
  OutgoingSnapshot,
  SnapshotAnnouncement,
  SnapshotEnd,
  SnapshotSink,
  TransportOptions,
} from './transport.ts';
import { broken, type Decoded, decoded } from './wire-fields.ts';

/** The time allowed since the offer, extended for verification once all bytes have arrived. */
export const snapshotDeadlineMs = (
  { bytes, rawBytes }: Pick<SnapshotAnnouncement, 'bytes' | 'rawBytes'>,
  receivedBytes: number,
): number =>
  snapshotExtraMs +
  (rawBytes / snapshotBytesPerSecondMin) * 1000 +
  (receivedBytes >= bytes ? snapshotCheckMs : 0);

/** The sending side. It reads one chunk at a time. */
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

  /** Sends the offer on a ready connection. */
  start(connection: PeerConnection): void {
    this.#connection = connection;
    connection.setSnapshotHandler(this);
    const offer = encodeSnapshotOffer(this.#snapshot.announcement);
    connection.sendSnapshotFrame(frameKind.snapshotOffer, offer);
  }

  onFrame(kind: number, payload: Buffer): string | undefined {
    if (kind !== frameKind.snapshotProgress) return `frame kind ${kind} in response to a snapshot`;
    const progress = decodeSnapshotProgress(payload);
    if (progress.kind === 'broken') return progress.reason;
    const { received, complete } = progress.value;
    if (complete) {
      this.#end({ kind: 'complete' });
      this.#connection?.close('the snapshot transfer is complete');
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

  /** Reports failure unless the transfer has already ended. */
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

/** The receiving side. It passes chunks on without interpreting them. */
export class SnapshotReceiving implements SnapshotFrames, IncomingSnapshot {
  readonly #connection: PeerConnection;
  readonly #options: Pick<TransportOptions, 'onSnapshot' | 'policy' | 'monotonicMs'>;
  #sinceMs: number;
  #snapshot: SnapshotAnnouncement | undefined;
  #sink: SnapshotSink | undefined;
  #arrived = 0;
  #acknowledged = 0;
  /** Kept because `accept` may be called after the connection has closed. */
  #closedFor: string | undefined;

  constructor(
    connection: PeerConnection,
    options: Pick<TransportOptions, 'onSnapshot' | 'policy' | 'monotonicMs'>,
  ) {
    this.#connection = connection;
    this.#options = options;
    this.#sinceMs = options.monotonicMs();
    connection.setSnapshotHandler(this);
  }

  onFrame(kind: number, payload: Buffer): string | undefined {
    if (kind === frameKind.snapshotOffer) return this.#onOffer(payload);
    if (kind === frameKind.snapshotChunk) return this.#onChunk(payload);
    return `frame kind ${kind} on the connection of a snapshot`;
  }

  overdue(nowMs: number): string | undefined {
    const waited = nowMs - this.#sinceMs;
    if (this.#snapshot === undefined) {
      return waited >= snapshotOfferTimeoutMs
        ? 'timed out waiting for a snapshot offer'
        : undefined;
    }
    return waited >= snapshotDeadlineMs(this.#snapshot, this.#arrived)
      ? 'the snapshot takes too long'
      : undefined;
  }

  onClosed(reason: string): void {
    this.#closedFor = reason;
    this.#sink?.onClosed(reason);
  }

  accept(sink: SnapshotSink): void {
    this.#sink = sink;
    if (this.#closedFor === undefined) this.#report(false);
    else sink.onClosed(this.#closedFor);
  }

  acknowledge(bytes: number): void {
    this.#acknowledged += bytes;
    this.#report(false);
  }

  complete(): void {
    this.#acknowledged = this.#snapshot?.bytes ?? 0;
    this.#report(true);
    this.#connection.close('the snapshot transfer is complete');
  }

  refuse(reason: string): void {
    this.#connection.decline(reason);
  }

  #onOffer(payload: Buffer): string | undefined {
    if (this.#snapshot !== undefined) return 'a second snapshot on one connection';
    const offer = decodeSnapshotOffer(payload);
    if (offer.kind === 'broken') return offer.reason;
    const { key } = this.#connection;
    if (!this.#options.policy.allowsMessage(key, 'snapshotOffer', offer.value.senderTerm)) {
      this.refuse('this peer may not transfer a snapshot');
      return undefined;
    }
    this.#snapshot = offer.value;
    this.#sinceMs = this.#options.monotonicMs();
    this.#options.onSnapshot(key.name, offer.value, this);
    return undefined;
  }

  #onChunk(payload: Buffer): string | undefined {
    if (this.#snapshot === undefined || this.#sink === undefined)
      return 'a chunk before the snapshot was accepted';
    if (payload.length === 0 || payload.length > snapshotChunkBytes) {
      return `${payload.length} bytes of a snapshot at once`;
    }
    this.#arrived += payload.length;
    if (this.#arrived > this.#snapshot.bytes) return 'a snapshot longer than announced';
    if (this.#arrived - this.#acknowledged > snapshotWindowBytes)
      return 'the snapshot window was exceeded';
    this.#sink.onChunk(payload);
    return undefined;
  }

  #report(complete: boolean): void {
    const progress = encodeSnapshotProgress({ received: this.#acknowledged, complete });
    this.#connection.sendSnapshotFrame(frameKind.snapshotProgress, progress);
  }
}

export interface SnapshotProgress {
  /** Bytes written to the receiver's disk. An initial 0 accepts the offer. */
  readonly received: number;
  /** The snapshot is complete, verified and accepted. */
  readonly complete: boolean;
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
    if ([index, term, bytes, rawBytes].includes(0)) throw broken('an empty snapshot');
    if (term > senderTerm) throw broken('a snapshot of a later term than its sender');
    return snapshot;
  });

export const encodeSnapshotProgress = ({ received, complete }: SnapshotProgress): Buffer =>
  encodeProto(SnapshotProgressSchema, { received: BigInt(received), complete });

export const decodeSnapshotProgress = (payload: Buffer): Decoded<SnapshotProgress> =>
  decoded(() => {
    const { received, complete } = decodeProto(SnapshotProgressSchema, payload);
    return { received: Number(received), complete };
  });
