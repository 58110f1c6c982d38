// Frames of a connection that carries one snapshot: what it is, and how far it has come. The bytes
// of the snapshot are frames of their own, without an envelope.
import { SnapshotOfferSchema, SnapshotProgressSchema } from '#protocol/generated/peer_pb.js';
import { bufferOf, decodeProto, encodeProto } from '#protocol/protobuf.ts';
import type { SnapshotAnnouncement } from './transport.ts';
import { broken, type Decoded, decoded } from './wire-fields.ts';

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
