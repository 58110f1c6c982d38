// The segment header: file identity, format version and the log state at the start of the segment.
// It fills a page, so that later writes never touch its sectors.

import { crc32 } from 'node:zlib';
import { invariant } from '#base/invariant.ts';
import { refuseNewerFormat } from '#base/version.ts';
import { SegmentHeaderSchema } from '#protocol/generated/log_pb.js';
import { decodeProto, encodeProto } from '#protocol/protobuf.ts';
import { type HardState, type LogIndex, logIndex, type Term, term } from '#raft/types.ts';
import { hardStateFrom } from './log-record.ts';

/** Size of the header page. Frames follow it. */
export const segmentHeaderBytes = 4096;
/** Length of the salt, bytes. */
export const saltBytes = 16;

/** The one version of the format that this program reads and writes. */
const formatVersion = 1;
const magic = Buffer.from('STKDRAFT', 'latin1');
/** Magic 8, version 4, length of the message 4, checksum of the message 4. */
const fixedBytes = 20;

/** The decoded header. */
export interface SegmentHeader {
  /** The number in the file's name, from 1. */
  readonly number: number;
  readonly salt: Uint8Array;
  /** The number of the first frame in this segment. */
  readonly firstFrame: number;
  readonly hardState: HardState;
  /** The last entry before this segment; (0, 0) when there was none. */
  readonly previousIndex: LogIndex;
  readonly previousTerm: Term;
  /** The size of the file when it was created. */
  readonly bytes: number;
}

/** Encodes the header page. */
export const encodeSegmentHeader = (header: SegmentHeader): Buffer => {
  const message = encodeProto(SegmentHeaderSchema, header);
  invariant(
    fixedBytes + message.length <= segmentHeaderBytes,
    "a segment's header fits its first page (node ids are short)",
  );
  const page = Buffer.alloc(segmentHeaderBytes);
  magic.copy(page, 0);
  page.writeUInt32LE(formatVersion, 8);
  page.writeUInt32LE(message.length, 12);
  page.writeUInt32LE(crc32(message), 16);
  message.copy(page, fixedBytes);
  return page;
};

/**
 * Decodes a header page. Returns undefined if it is damaged.
 *
 * @throws CodedError `format_too_new`
 */
export const decodeSegmentHeader = (page: Buffer, path: string): SegmentHeader | undefined => {
  if (page.length < segmentHeaderBytes || !page.subarray(0, 8).equals(magic)) return undefined;
  const version = page.readUInt32LE(8);
  refuseNewerFormat(path, version, formatVersion);
  if (version !== formatVersion) return undefined;
  const length = page.readUInt32LE(12);
  if (length > segmentHeaderBytes - fixedBytes) return undefined;
  const message = page.subarray(fixedBytes, fixedBytes + length);
  if (crc32(message) !== page.readUInt32LE(16)) return undefined;
  const header = decodeProto(SegmentHeaderSchema, message);
  return {
    ...header,
    salt: new Uint8Array(header.salt),
    hardState: hardStateFrom(header.hardState),
    previousIndex: logIndex(header.previousIndex),
    previousTerm: term(header.previousTerm),
  };
};
