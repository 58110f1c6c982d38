// Segment file names, and reading and scanning of frames.
import type { FileSystem, OpenFile } from '#base/io/file-system.ts';
import {
  crcSeedOf,
  type FrameHeader,
  frameAlignmentBytes,
  frameBytesOf,
  frameHeaderAt,
  frameHeaderBytes,
  frameNumberAt,
  frameNumberTopByte,
  payloadMatches,
} from './frame.ts';
import { readWindowBytes } from './limits.ts';
import { type SegmentHeader, segmentHeaderBytes } from './segment-header.ts';

const suffix = '.log';
const spareSuffix = '.spare';
const digits = 20;

/** The name of a segment's file. */
export const segmentNameOf = (number: number): string =>
  `${String(number).padStart(digits, '0')}${suffix}`;

/** The name of a spare segment file. Its content is ignored. */
export const spareNameOf = (number: number): string =>
  `${String(number).padStart(digits, '0')}${spareSuffix}`;

/** Parses a file name in the log directory. Returns undefined for unrelated files. */
export const parseSegmentFileName = (
  name: string,
): { readonly kind: 'segment' | 'spare'; readonly number: number } | undefined => {
  const match = /^(\d{20})\.(log|spare)$/.exec(name);
  if (match === null) return undefined;
  const number = Number(match[1]);
  if (!Number.isSafeInteger(number)) return undefined;
  return { kind: match[2] === 'log' ? 'segment' : 'spare', number };
};

/** A complete frame; `payload` is valid until the next one is read. */
export interface Frame {
  readonly frame: number;
  readonly position: number;
  readonly payload: Buffer;
  /** Where the next frame begins. */
  readonly end: number;
}

const pageBytes = 4096;
const zeroPage = Buffer.alloc(pageBytes);

const isZeroPage = (bytes: Buffer, at: number): boolean =>
  at + pageBytes <= bytes.length && zeroPage.equals(bytes.subarray(at, at + pageBytes));

/** The high bytes (at least one) shared by all frame numbers in this range. */
const sharedTopBytes = (first: number, last: number): Buffer => {
  const [low, high] = [Buffer.alloc(8), Buffer.alloc(8)];
  low.writeBigUInt64LE(BigInt(first));
  high.writeBigUInt64LE(BigInt(last));
  return low.subarray(1 + low.findLastIndex((byte, at) => byte !== high[at]));
};

/** Reads a segment through a window that holds at least one complete frame. */
export class SegmentReader {
  readonly #file: OpenFile;
  readonly #fileBytes: number;
  readonly #crcSeed: number;
  #window: Buffer = Buffer.alloc(0);
  #windowStart = 0;
  readonly #scratch: Buffer;

  /**
   * @param scratch an optional buffer to reuse for each window. It avoids allocations, but a
   *   payload is then valid only until the next frame is read.
   */
  constructor(
    file: OpenFile,
    header: Pick<SegmentHeader, 'salt'>,
    scratch: Buffer = Buffer.alloc(0),
  ) {
    this.#file = file;
    this.#scratch = scratch;
    this.#fileBytes = file.status().bytes;
    this.#crcSeed = crcSeedOf(header.salt);
  }

  /** Returns the frame at `position` if it is intact and has this number. */
  frameAt(position: number, frame: number): Frame | undefined {
    const header = this.#headerAt(position);
    if (header === undefined || header.frame !== frame) return undefined;
    if (header.payloadBytes > this.#fileBytes - position - frameHeaderBytes) return undefined;
    const frameBytes = this.#bytesAt(position, frameHeaderBytes + header.payloadBytes);
    const payload = frameBytes.subarray(frameHeaderBytes, frameHeaderBytes + header.payloadBytes);
    if (!payloadMatches(header, payload, this.#crcSeed)) return undefined;
    return { frame, position, payload, end: position + frameBytesOf(header.payloadBytes) };
  }

  /**
   * Searches after `position` for a header numbered `frame` or higher. Finding one proves that the
   * frame at `position` was durable, because each frame is synced before the next is written.
   */
  findLaterFrame(position: number, frame: number): number | undefined {
    const numberMax = frame + (this.#fileBytes - position) / frameHeaderBytes;
    const topBytes = sharedTopBytes(frame, Math.floor(numberMax));
    const topBytesOffset = frameNumberTopByte + 1 - topBytes.length;
    for (let at = position + frameAlignmentBytes; at < this.#fileBytes;) {
      const bytes = this.#bytesAt(at, frameHeaderBytes);
      const last = bytes.length - frameHeaderBytes;
      let offset = 0;
      for (; offset <= last; offset += frameAlignmentBytes) {
        // Avoid a checksum at every offset. Skip zero pages (except their last offset, where a
        // header's number lies in the next page), and reject stale frames by number.
        if (offset % pageBytes === 0 && isZeroPage(bytes, offset)) {
          offset += pageBytes - 2 * frameAlignmentBytes;
          continue;
        }
        if (bytes[offset + frameNumberTopByte] !== 0) {
          // Skip to just before the next offset that has these bytes.
          const found = bytes.indexOf(topBytes, offset + topBytesOffset + 1);
          const next = found < 0 ? last + 1 : Math.min(found - topBytesOffset, last + 1);
          offset = (Math.ceil(next / frameAlignmentBytes) - 1) * frameAlignmentBytes;
          continue;
        }
        const number = frameNumberAt(bytes, offset);
        if (number < frame || number > numberMax) continue;
        if (frameHeaderAt(bytes, offset, this.#crcSeed) !== undefined) return at + offset;
      }
      if (offset === 0) return undefined;
      at += offset;
    }
    return undefined;
  }

  #headerAt(position: number): FrameHeader | undefined {
    return frameHeaderAt(this.#bytesAt(position, frameHeaderBytes), 0, this.#crcSeed);
  }

  /** At least `length` bytes from `position` on, fewer where the file ends. */
  #bytesAt(position: number, length: number): Buffer {
    const start = position - this.#windowStart;
    if (start < 0 || start + length > this.#window.length) {
      const readBytes = Math.min(Math.max(length, readWindowBytes), this.#fileBytes - position);
      const fits = readBytes <= this.#scratch.length;
      const bytes = fits
        ? this.#scratch.subarray(0, Math.max(readBytes, 0))
        : Buffer.allocUnsafeSlow(readBytes);
      this.#window = bytes.subarray(0, this.#file.read(bytes, position));
      this.#windowStart = position;
      return this.#window;
    }
    return this.#window.subarray(start);
  }
}

/** Reads a file's first page without validating it. */
export const readFirstPage = (file: OpenFile): Buffer => {
  const page = Buffer.alloc(segmentHeaderBytes);
  return page.subarray(0, file.read(page, 0));
};

/** Runs `use` with the file open for reading. */
export const withOpenFile = <T>(files: FileSystem, path: string, use: (file: OpenFile) => T): T => {
  const file = files.open(path, 'read');
  try {
    return use(file);
  } finally {
    file.close();
  }
};
