// Frames of a connection that carries one image: what it is, and how far it has come. The bytes of
// the image are frames of their own, without an envelope.
import { ImageOfferSchema, ImageProgressSchema } from '#protocol/generated/peer_pb.js';
import { bufferOf, decodeProto, encodeProto } from '#protocol/protobuf.ts';
import type { ImageAnnouncement } from './transport.ts';
import { broken, type Decoded, decoded } from './wire-fields.ts';

/** How far the receiver has come. */
export interface ImageProgress {
  /** Bytes that are on its disk; the first of these frames, with 0, accepts the image. */
  readonly received: number;
  /** All of it is there, checked, and will be used. */
  readonly taken: boolean;
}

const digestBytes = 32;

export const encodeImageOffer = (image: ImageAnnouncement): Buffer =>
  encodeProto(ImageOfferSchema, {
    formatVersion: image.formatVersion,
    senderTerm: BigInt(image.senderTerm),
    index: BigInt(image.index),
    term: BigInt(image.term),
    bytes: BigInt(image.bytes),
    rawBytes: BigInt(image.rawBytes),
    digest: Buffer.from(image.digest, 'hex'),
  });

export const decodeImageOffer = (payload: Buffer): Decoded<ImageAnnouncement> =>
  decoded(() => {
    const offer = decodeProto(ImageOfferSchema, payload);
    const digest = bufferOf(offer.digest);
    if (digest.length !== digestBytes) throw broken(`a digest of ${digest.length} bytes`);
    const image: ImageAnnouncement = {
      formatVersion: offer.formatVersion,
      senderTerm: Number(offer.senderTerm),
      index: Number(offer.index),
      term: Number(offer.term),
      bytes: Number(offer.bytes),
      rawBytes: Number(offer.rawBytes),
      digest: digest.toString('hex'),
    };
    const { index, term, bytes, rawBytes, senderTerm } = image;
    if ([index, term, bytes, rawBytes].includes(0)) throw broken('an image of nothing');
    if (term > senderTerm) throw broken('an image of a later term than its sender');
    return image;
  });

export const encodeImageProgress = ({ received, taken }: ImageProgress): Buffer =>
  encodeProto(ImageProgressSchema, { received: BigInt(received), taken });

export const decodeImageProgress = (payload: Buffer): Decoded<ImageProgress> =>
  decoded(() => {
    const { received, taken } = decodeProto(ImageProgressSchema, payload);
    return { received: Number(received), taken };
  });
