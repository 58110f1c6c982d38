// The frame around a batch. Its salted checksums detect torn writes and stale data in reused files.
// See docs/internals/formats.md#raft-log.
import { crc32 } from 'node:zlib';

/** Bytes before the payload. */
export const frameHeaderBytes = 20;
/** Frames are aligned so that a scan need not try every offset. */
export const frameAlignmentBytes = 8;

/** A frame header whose checksum has been verified. */
export interface FrameHeader {
  readonly payloadBytes: number;
  readonly payloadCrc: number;
  /** Frames are numbered consecutively across all segments. */
  readonly frame: number;
}

/** The size of a frame on disk, including header and padding. */
export const frameBytesOf = (payloadBytes: number): number =>
  Math.ceil((frameHeaderBytes + payloadBytes) / frameAlignmentBytes) * frameAlignmentBytes;

/** The checksum seed of a segment. A new salt invalidates all earlier frames in the file. */
export const crcSeedOf = (salt: Uint8Array): number => crc32(salt);

/** The header for a payload. */
export const encodeFrameHeader = (frame: number, payload: Uint8Array, crcSeed: number): Buffer => {
  const bytes = Buffer.alloc(frameHeaderBytes);
  bytes.writeUInt32LE(payload.length, 0);
  bytes.writeUInt32LE(crc32(payload, crcSeed), 4);
  bytes.writeUInt32LE(frame % 2 ** 32, 8);
  bytes.writeUInt32LE(Math.floor(frame / 2 ** 32), 12);
  bytes.writeUInt32LE(crc32(bytes.subarray(0, 16), crcSeed), 16);
  return bytes;
};

/** Offset of a header byte that is always zero, because frame numbers are below 2^53. */
export const frameNumberTopByte = 15;

/** Reads the frame number of a possible header at `offset`. The caller checks the bounds. */
export const frameNumberAt = (bytes: Buffer, offset: number): number =>
  bytes.readUInt32LE(offset + 12) * 2 ** 32 + bytes.readUInt32LE(offset + 8);

/** Returns the header at `offset`, or undefined if it is not valid for this segment. */
export const frameHeaderAt = (
  bytes: Buffer,
  offset: number,
  crcSeed: number,
): FrameHeader | undefined => {
  if (bytes.length - offset < frameHeaderBytes) return undefined;
  const frame = frameNumberAt(bytes, offset);
  // Fast path for zero-filled space: frame numbers start at 1.
  if (frame === 0 || !Number.isSafeInteger(frame)) return undefined;
  if (crc32(bytes.subarray(offset, offset + 16), crcSeed) !== bytes.readUInt32LE(offset + 16))
    return undefined;
  return {
    payloadBytes: bytes.readUInt32LE(offset),
    payloadCrc: bytes.readUInt32LE(offset + 4),
    frame,
  };
};

/** Verifies the payload against its header. */
export const payloadMatches = (
  header: FrameHeader,
  payload: Uint8Array,
  crcSeed: number,
): boolean =>
  payload.length === header.payloadBytes && crc32(payload, crcSeed) === header.payloadCrc;
