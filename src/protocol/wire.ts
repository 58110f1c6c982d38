// The subset of the Protocol Buffers wire format that the hand-written codecs need. Input is
// untrusted: every length is checked before anything is allocated or read.

import { invariant } from '#invariant.ts';
import { malformedMessage } from './protobuf.ts';
import type { Allocate } from './slab-allocator.ts';

/** Wire types of the encoding (protobuf.dev, "Encoding", message structure). */
export const wireType = { varint: 0, fixed64: 1, bytes: 2, fixed32: 5 } as const;

const initialBytes = 1024;
/** A writer does not reuse a buffer that has grown beyond this size. */
const reusedBytesMax = 256 * 1024;
/** Up to this length, copying ASCII in a loop is faster than two native calls. */
const shortTextMax = 42;

const allocateFromPool: Allocate = (bytes) => Buffer.allocUnsafe(bytes);

/**
 * Writes fields into a growing buffer. A value that cannot be encoded throws and leaves a partial
 * message, so call `start` before each message.
 */
export class WireWriter {
  #bytes = Buffer.allocUnsafeSlow(initialBytes);
  #length = 0;

  /** Bytes written so far. */
  get length(): number {
    return this.#length;
  }

  /** Discards any partial message. */
  start(): void {
    this.#length = 0;
  }

  /** Returns the message, which the caller owns, and resets the writer. */
  finish(): Buffer {
    const written = this.#bytes.subarray(0, this.#length);
    this.#length = 0;
    if (this.#bytes.length <= reusedBytesMax) return Buffer.from(written);
    this.#bytes = Buffer.allocUnsafeSlow(initialBytes);
    return written;
  }

  /** Like `finish` without the copy. The result is valid until the next write. */
  lend(): Buffer {
    if (this.#bytes.length > reusedBytesMax) return this.finish();
    const written = this.#bytes.subarray(0, this.#length);
    this.#length = 0;
    return written;
  }

  /**
   * Like `finish` with a final bytes field, which is copied only once, into memory from `allocate`.
   */
  finishWith(field: number, value: Uint8Array, allocate: Allocate = allocateFromPool): Buffer {
    if (value.length === 0) return this.finish();
    this.tag(field, wireType.bytes);
    this.#varint(value.length);
    const message = allocate(this.#length + value.length);
    // For a few bytes, a loop is faster than creating a view.
    for (let at = 0; at < this.#length; at++) message[at] = this.#bytes[at] ?? 0;
    message.set(value, this.#length);
    this.#length = 0;
    return message;
  }

  tag(field: number, type: number): void {
    this.#varint(field * 8 + type);
  }

  /** uint32, uint64 up to 2^53 - 1, enum, bool; zero is written, callers leave out defaults. */
  varintField(field: number, value: number): void {
    invariant(Number.isSafeInteger(value) && value >= 0, 'a varint field is a whole number from 0');
    this.tag(field, wireType.varint);
    this.#varint(value);
  }

  /** sint64: zigzag, the whole 64-bit range. @throws CodedError `bad_request` beyond it */
  signedField(field: number, value: bigint): void {
    this.tag(field, wireType.varint);
    const number = Number(value);
    if (number >= -zigzagNumberMax && number <= zigzagNumberMax) {
      this.#varint(number >= 0 ? number * 2 : -number * 2 - 1);
      return;
    }
    if (BigInt.asIntN(64, value) !== value) throw malformedMessage('an integer beyond 64 bits');
    this.#bigVarint(BigInt.asUintN(64, (value << 1n) ^ (value >> 63n)));
  }

  doubleField(field: number, value: number): void {
    this.tag(field, wireType.fixed64);
    this.#reserve(8);
    this.#length = this.#bytes.writeDoubleLE(value, this.#length);
  }

  /** bytes, or an embedded message that is encoded already. */
  bytesField(field: number, value: Uint8Array): void {
    this.tag(field, wireType.bytes);
    this.#varint(value.length);
    this.#reserve(value.length);
    this.#bytes.set(value, this.#length);
    this.#length += value.length;
  }

  /** string, as UTF-8. @throws CodedError `bad_request` for a lone surrogate: UTF-8 has none */
  stringField(field: number, value: string): void {
    this.tag(field, wireType.bytes);
    if (value.length <= shortTextMax && this.#shortAscii(value)) return;
    if (!value.isWellFormed()) throw malformedMessage('text with an unpaired surrogate');
    const bytes = Buffer.byteLength(value);
    this.#varint(bytes);
    this.#reserve(bytes);
    this.#length += this.#bytes.write(value, this.#length, bytes, 'utf8');
  }

  /** Starts an embedded message. Write its fields, then pass the result to `end`. */
  begin(field: number): number {
    this.tag(field, wireType.bytes);
    this.#reserve(1);
    return this.#length++;
  }

  /** Ends an embedded message by writing its length prefix. */
  end(start: number): void {
    const size = this.#length - start - 1;
    if (size < 0x80) {
      this.#bytes[start] = size;
      return;
    }
    const prefix = varintBytes(size);
    this.#reserve(prefix);
    this.#bytes.copyWithin(start + prefix, start + 1, this.#length);
    this.#length = start;
    this.#varint(size);
    this.#length += size;
  }

  /** Writes length and bytes when every character is ASCII, else nothing. */
  #shortAscii(value: string): boolean {
    const length = value.length;
    this.#reserve(length + 1);
    const bytes = this.#bytes;
    const start = this.#length + 1;
    for (let index = 0; index < length; index++) {
      const unit = value.charCodeAt(index);
      if (unit >= 0x80) return false;
      bytes[start + index] = unit;
    }
    bytes[start - 1] = length;
    this.#length = start + length;
    return true;
  }

  #reserve(bytes: number): void {
    const needed = this.#length + bytes;
    if (needed <= this.#bytes.length) return;
    const grown = Buffer.allocUnsafeSlow(Math.max(this.#bytes.length * 2, needed));
    this.#bytes.copy(grown, 0, 0, this.#length);
    this.#bytes = grown;
  }

  #varint(value: number): void {
    this.#reserve(10);
    let rest = value;
    while (rest >= 0x80) {
      this.#bytes[this.#length++] = (rest % 0x80) | 0x80;
      rest = rest < 0x8000_0000 ? rest >>> 7 : Math.floor(rest / 0x80);
    }
    this.#bytes[this.#length++] = rest;
  }

  #bigVarint(value: bigint): void {
    this.#reserve(10);
    let rest = value;
    while (rest >= 0x80n) {
      this.#bytes[this.#length++] = Number(rest & 0x7fn) | 0x80;
      rest >>= 7n;
    }
    this.#bytes[this.#length++] = Number(rest);
  }
}

/** Zigzag encoding needs BigInt above this value. */
const zigzagNumberMax = 2 ** 52 - 1;

const varintBytes = (value: number): number => {
  let bytes = 1;
  for (let rest = value; rest >= 0x80; rest = Math.floor(rest / 0x80)) bytes += 1;
  return bytes;
};

/** Cached because most integer parameters are small. */
const smallIntegers = Array.from({ length: 1024 }, (_, value) => BigInt(value));

/** Reads fields of one message; every method throws CodedError `bad_request` on broken input. */
export class WireReader {
  readonly #bytes: Buffer;
  #offset: number;
  #end: number;

  constructor(bytes: Uint8Array) {
    this.#bytes = Buffer.isBuffer(bytes)
      ? bytes
      : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#offset = 0;
    this.#end = bytes.length;
  }

  /** Whether all bytes of the message, or of the embedded one that was entered, are read. */
  get done(): boolean {
    return this.#offset >= this.#end;
  }

  /** The next tag: `field * 8 + type`. */
  tag(): number {
    const tag = this.varint();
    if (tag < 8 || tag > 0xffff_ffff) throw malformedMessage(`field number ${Math.floor(tag / 8)}`);
    return tag;
  }

  /** uint64 up to 2^53 - 1. */
  varint(): number {
    const first = this.#offset < this.#end ? (this.#bytes[this.#offset] ?? 0x80) : 0x80;
    if (first < 0x80) {
      this.#offset += 1;
      return first;
    }
    let value = 0;
    let factor = 1;
    for (let count = 0; count < 10; count++) {
      const byte = this.#byte();
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) {
        if (!Number.isSafeInteger(value)) throw malformedMessage('a number beyond 2^53 - 1');
        return value;
      }
      factor *= 0x80;
    }
    throw malformedMessage('a number of more than ten bytes');
  }

  /** sint64. */
  signed(): bigint {
    const start = this.#offset;
    let value = 0;
    let factor = 1;
    for (let count = 0; count < 7; count++) {
      const byte = this.#byte();
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) {
        const number = value % 2 === 0 ? value / 2 : -(value + 1) / 2;
        return (number >= 0 ? smallIntegers[number] : undefined) ?? BigInt(number);
      }
      factor *= 0x80;
    }
    this.#offset = start;
    return this.#bigSigned();
  }

  double(): number {
    this.#requireBytes(8);
    const value = this.#bytes.readDoubleLE(this.#offset);
    this.#offset += 8;
    return value;
  }

  /** Enters an embedded message. Pass the result to `leave`. */
  enter(): number {
    const length = this.varint();
    this.#requireBytes(length);
    const outer = this.#end;
    this.#end = this.#offset + length;
    return outer;
  }

  /** Returns to the enclosing message. Call it once `done` is true. */
  leave(outer: number): void {
    this.#end = outer;
  }

  /** bytes: a view into the input, valid as long as the input is. */
  bytes(): Buffer {
    const length = this.varint();
    this.#requireBytes(length);
    const value = this.#bytes.subarray(this.#offset, this.#offset + length);
    this.#offset += length;
    return value;
  }

  /** Reads a string and rejects invalid UTF-8. */
  string(): string {
    const length = this.varint();
    this.#requireBytes(length);
    const start = this.#offset;
    this.#offset += length;
    const text = this.#bytes.toString('utf8', start, this.#offset);
    if (
      text.includes('\ufffd') &&
      !Buffer.from(text).equals(this.#bytes.subarray(start, this.#offset))
    ) {
      throw malformedMessage('text that is not UTF-8');
    }
    return text;
  }

  /**
   * Skips an unknown field. Rejects groups (wire types 3 and 4), and fields 1 to `knownMax`, which
   * get here only if their wire type is wrong.
   */
  skip(tag: number, knownMax = 0): void {
    if (tag < knownMax * 8 + 8) throw malformedMessage(`field ${tag >> 3} of wire type ${tag % 8}`);
    switch (tag % 8) {
      case wireType.varint:
        for (let count = 0; count < 10; count++) if (this.#byte() < 0x80) return;
        throw malformedMessage('a number of more than ten bytes');
      case wireType.fixed64:
        this.#requireBytes(8);
        this.#offset += 8;
        return;
      case wireType.bytes: {
        const length = this.varint();
        this.#requireBytes(length);
        this.#offset += length;
        return;
      }
      case wireType.fixed32:
        this.#requireBytes(4);
        this.#offset += 4;
        return;
      default:
        throw malformedMessage(`wire type ${tag % 8}`);
    }
  }

  #bigSigned(): bigint {
    let value = 0n;
    for (let shift = 0n; shift < 70n; shift += 7n) {
      const byte = this.#byte();
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) {
        if (value > 0xffff_ffff_ffff_ffffn) throw malformedMessage('a number beyond 64 bits');
        return (value >> 1n) ^ -(value & 1n);
      }
    }
    throw malformedMessage('a number of more than ten bytes');
  }

  #byte(): number {
    const byte = this.#offset < this.#end ? this.#bytes[this.#offset] : undefined;
    if (byte === undefined) throw malformedMessage('it ends in the middle of a field');
    this.#offset += 1;
    return byte;
  }

  #requireBytes(bytes: number): void {
    if (bytes > this.#end - this.#offset) throw malformedMessage('a length beyond its end');
  }
}
