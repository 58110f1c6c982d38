// Transfers one snapshot over a dedicated connection: an offer, then raw chunks, acknowledged by
// progress frames. A window bounds memory at both ends regardless of snapshot size and disk speed.
import { SnapshotOfferSchema, SnapshotProgressSchema } from '#protocol/generated/peer_pb.js';
import { bufferOf, decodeProto, encodeProto } from '#protocol/protobuf.ts';
import { frameKind } from './frame-kind.ts';
import {
  snapshotCheckBytesPerSecond,
  snapshotCheckMs,
  snapshotChunkBytes,
  snapshotIdleMs,
  snapshotOfferTimeoutMs,
  snapshotWindowBytes,
} from './limits.ts';
import type { PeerConnection, SnapshotFrameHandler } from './peer-connection.ts';
import type {
  IncomingSnapshot,
  OutgoingSnapshot,
  SnapshotAnnouncement,
  SnapshotSendResult,
  SnapshotSink,
  TransportOptions,
} from './transport.ts';
import { type Decoded, decodeError, tryDecode } from './wire-fields.ts';

/** The time allowed since the last progress: for more bytes, or for verification after the last. */
export const snapshotDeadlineMs = (
  { bytes, rawBytes }: Pick<SnapshotAnnouncement, 'bytes' | 'rawBytes'>,
  receivedBytes: number,
): number =>
  receivedBytes < bytes
    ? snapshotIdleMs
    : snapshotCheckMs + (rawBytes / snapshotCheckBytesPerSecond) * 1000;

/** The sending side. It reads one chunk at a time. */
export class OutgoingTransfer implements SnapshotFrameHandler {
  readonly #snapshot: OutgoingSnapshot;
  readonly #monotonicMs: () => number;
  /** When the receiver last reported progress. */
  #progressMs: number;
  #connection: PeerConnection | undefined;
  #accepted = false;
  #sentBytes = 0;
  #acknowledgedBytes = 0;
  #pumping = false;
  #isFinished = false;

  constructor(snapshot: OutgoingSnapshot, monotonicMs: () => number) {
    this.#snapshot = snapshot;
    this.#monotonicMs = monotonicMs;
    this.#progressMs = monotonicMs();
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
      this.#finish({ kind: 'complete' });
      this.#connection?.close('the snapshot transfer is complete');
      return undefined;
    }
    if (received > this.#sentBytes || received < this.#acknowledgedBytes)
      return 'progress out of order';
    this.#accepted = true;
    this.#progressMs = this.#monotonicMs();
    this.#acknowledgedBytes = received;
    void this.#pump();
    return undefined;
  }

  checkTimeout(nowMs: number): string | undefined {
    const isLate =
      nowMs - this.#progressMs >=
      snapshotDeadlineMs(this.#snapshot.announcement, this.#acknowledgedBytes);
    return isLate ? 'the snapshot transfer timed out' : undefined;
  }

  onClosed(reason: string): void {
    this.fail(reason);
  }

  /** Reports failure unless the transfer has already ended. */
  fail(reason: string): void {
    this.#finish({ kind: 'failed', reason });
  }

  async #pump(): Promise<void> {
    if (this.#pumping || !this.#accepted) return;
    this.#pumping = true;
    const { bytes } = this.#snapshot.announcement;
    while (!this.#isFinished && this.#sentBytes < bytes) {
      const chunkBytes = Math.min(snapshotChunkBytes, bytes - this.#sentBytes);
      if (this.#sentBytes + chunkBytes - this.#acknowledgedBytes > snapshotWindowBytes) break;
      const chunk = await this.#snapshot.read(this.#sentBytes, chunkBytes).catch(() => undefined);
      if (this.#isFinished) return;
      if (chunk?.length !== chunkBytes) {
        this.#connection?.close('the snapshot can no longer be read');
        return;
      }
      this.#sentBytes += chunkBytes;
      this.#connection?.sendSnapshotFrame(frameKind.snapshotChunk, chunk);
    }
    this.#pumping = false;
  }

  #finish(result: SnapshotSendResult): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#snapshot.onEnd(result);
  }
}

/** The receiving side. It passes chunks on without interpreting them. */
export class IncomingTransfer implements SnapshotFrameHandler, IncomingSnapshot {
  readonly #connection: PeerConnection;
  readonly #options: Pick<TransportOptions, 'onSnapshot' | 'policy' | 'monotonicMs'>;
  /** When the connection opened, or the offer or a part of the content last arrived. */
  #progressMs: number;
  /** How much of the next chunk had arrived at the last check. */
  #partialBytes = 0;
  #snapshot: SnapshotAnnouncement | undefined;
  #sink: SnapshotSink | undefined;
  #receivedBytes = 0;
  #writtenBytes = 0;
  /** Kept because `accept` may be called after the connection has closed. */
  #closeReason: string | undefined;

  constructor(
    connection: PeerConnection,
    options: Pick<TransportOptions, 'onSnapshot' | 'policy' | 'monotonicMs'>,
  ) {
    this.#connection = connection;
    this.#options = options;
    this.#progressMs = options.monotonicMs();
    connection.setSnapshotHandler(this);
  }

  onFrame(kind: number, payload: Buffer): string | undefined {
    if (kind === frameKind.snapshotOffer) return this.#onOffer(payload);
    if (kind === frameKind.snapshotChunk) return this.#onChunk(payload);
    return `frame kind ${kind} on the connection of a snapshot`;
  }

  checkTimeout(nowMs: number): string | undefined {
    if (this.#sink !== undefined) this.#reportPartialChunk(nowMs);
    const elapsedMs = nowMs - this.#progressMs;
    if (this.#snapshot === undefined) {
      return elapsedMs >= snapshotOfferTimeoutMs
        ? 'timed out waiting for a snapshot offer'
        : undefined;
    }
    return elapsedMs >= snapshotDeadlineMs(this.#snapshot, this.#receivedBytes)
      ? 'the snapshot transfer timed out'
      : undefined;
  }

  onClosed(reason: string): void {
    this.#closeReason = reason;
    this.#sink?.onClosed(reason);
  }

  accept(sink: SnapshotSink): void {
    this.#sink = sink;
    if (this.#closeReason === undefined) this.#sendProgress(false);
    else sink.onClosed(this.#closeReason);
  }

  acknowledge(bytes: number): void {
    this.#writtenBytes += bytes;
    this.#sendProgress(false);
  }

  complete(): void {
    this.#writtenBytes = this.#snapshot?.bytes ?? 0;
    this.#sendProgress(true);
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
    this.#progressMs = this.#options.monotonicMs();
    this.#options.onSnapshot(key.name, offer.value, this);
    return undefined;
  }

  #onChunk(payload: Buffer): string | undefined {
    if (this.#snapshot === undefined || this.#sink === undefined)
      return 'a chunk before the snapshot was accepted';
    if (payload.length === 0 || payload.length > snapshotChunkBytes) {
      return `${payload.length} bytes of a snapshot at once`;
    }
    this.#receivedBytes += payload.length;
    if (this.#receivedBytes > this.#snapshot.bytes) return 'a snapshot longer than announced';
    if (this.#receivedBytes - this.#writtenBytes > snapshotWindowBytes)
      return 'the snapshot window was exceeded';
    this.#progressMs = this.#options.monotonicMs();
    this.#sink.onChunk(payload);
    return undefined;
  }

  /** A slow link may need minutes for one chunk. The sender is told that it is still arriving. */
  #reportPartialChunk(nowMs: number): void {
    const { partialBytes } = this.#connection;
    if (partialBytes > this.#partialBytes) {
      this.#progressMs = nowMs;
      this.#sendProgress(false);
    }
    this.#partialBytes = partialBytes;
  }

  #sendProgress(complete: boolean): void {
    const progress = encodeSnapshotProgress({ received: this.#writtenBytes, complete });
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
  encodeProto(SnapshotOfferSchema, { ...snapshot, digest: Buffer.from(snapshot.digest, 'hex') });

const decodeSnapshotOffer = (payload: Buffer): Decoded<SnapshotAnnouncement> =>
  tryDecode(() => {
    const { configuration, ...offer } = decodeProto(SnapshotOfferSchema, payload);
    const digest = bufferOf(offer.digest);
    if (digest.length !== digestBytes) throw decodeError(`a digest of ${digest.length} bytes`);
    const snapshot = { ...offer, digest: digest.toString('hex') };
    const { index, term, bytes, rawBytes, senderTerm } = snapshot;
    if ([index, term, bytes, rawBytes].includes(0)) throw decodeError('an empty snapshot');
    if (term > senderTerm) throw decodeError('a snapshot of a later term than its sender');
    if (configuration.length === 0) return snapshot;
    return { ...snapshot, configuration: Buffer.from(configuration) };
  });

export const encodeSnapshotProgress = (progress: SnapshotProgress): Buffer =>
  encodeProto(SnapshotProgressSchema, progress);

export const decodeSnapshotProgress = (payload: Buffer): Decoded<SnapshotProgress> =>
  tryDecode(() => decodeProto(SnapshotProgressSchema, payload));
