// Encoding and strict decoding with the generated Protocol Buffers schemas, and the errors that all
// codecs share.

import {
  create,
  type DescField,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  ScalarType,
  toBinary,
} from '@bufbuild/protobuf';
import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import { CodedError } from '#errors.ts';
import { invariant } from '#invariant.ts';

/** A shared default, because even an empty Buffer is expensive to create. */
export const noBytes: Buffer = Buffer.alloc(0);

/** The first field of commands, proposals and other versioned messages. */
export const formatVersion = 1;

/** The most items of repeated fields, by their names in the .proto file. */
export type ListLimits = Readonly<Record<string, number>>;

/** For a repeated field without a limit of its own. */
const listLengthMax = 512;

/** The same memory as a Buffer. */
export const bufferOf = (bytes: Uint8Array): Buffer =>
  Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

/** An index, time or size as the value of a uint64 field. */
export const uint64 = (value: number): bigint => {
  invariant(Number.isSafeInteger(value) && value >= 0, 'a uint64 field is a whole number from 0');
  return BigInt(value);
};

/** Encodes a message. A lone surrogate in a string becomes U+FFFD. */
export const encodeProto = <Schema extends DescMessage>(
  schema: Schema,
  fields: MessageInitShape<Schema>,
): Buffer => bufferOf(toBinary(schema, create(schema, fields)));

/**
 * Decodes untrusted bytes. Unknown fields are skipped, byte fields are views into `input`, and
 * every uint64 converts to a number exactly. Repeated numbers must be packed.
 *
 * @throws CodedError `bad_request`, whose message never quotes the input
 */
export const decodeProto = <Schema extends DescMessage>(
  schema: Schema,
  input: Uint8Array,
  limits: ListLimits = {},
): MessageShape<Schema> => {
  try {
    checkFields(schema, input.length, { input, reader: new BinaryReader(input), limits });
    return fromBinary(schema, bufferOf(input), { readUnknownFields: false });
  } catch (error) {
    throw error instanceof CodedError ? error : malformedMessage(`an invalid ${schema.name}`);
  }
};

interface Scan {
  readonly input: Uint8Array;
  readonly reader: BinaryReader;
  readonly limits: ListLimits;
}

/**
 * The library accepts wrong wire types, duplicate fields, numbers that overflow and fields that
 * overrun their message. It also allocates lists of any length.
 */
const checkFields = (schema: DescMessage, end: number, scan: Scan): void => {
  const { reader, limits } = scan;
  const counts: number[] = [];
  while (reader.pos < end) {
    const [number, wireType] = reader.tag();
    if (wireType === WireType.StartGroup) throw malformedMessage('a group');
    const field = schema.fields.find((candidate) => candidate.number === number);
    if (field === undefined) {
      reader.skip(wireType);
      continue;
    }
    const { name, oneof } = field;
    const isPacked = field.fieldKind === 'list' && field.packed;
    if (wireType !== (isPacked ? WireType.LengthDelimited : wireTypeOf(field))) {
      throw malformedMessage(`${name} has wire type ${wireType}`);
    }
    // The members of a oneof share one count.
    const counter = oneof?.fields[0]?.number ?? number;
    const count = (counts[counter] ?? 0) + (isPacked ? checkPacked(field, scan) : 1);
    const countMax = field.fieldKind === 'list' ? (limits[name] ?? listLengthMax) : 1;
    if (count > countMax) throw tooMany(name, countMax);
    counts[counter] = count;
    if (!isPacked) checkValue(field, scan);
  }
  if (reader.pos !== end) throw malformedMessage(`a field overruns its ${schema.name}`);
};

const wireTypeOf = ({ message, scalar }: DescField): WireType => {
  if (scalar === ScalarType.DOUBLE) return WireType.Bit64;
  const isDelimited =
    message !== undefined || scalar === ScalarType.STRING || scalar === ScalarType.BYTES;
  return isDelimited ? WireType.LengthDelimited : WireType.Varint;
};

/** Returns the number of values. */
const checkPacked = (field: DescField, scan: Scan): number => {
  const { input, reader } = scan;
  const end = reader.uint32() + reader.pos;
  let count = 0;
  for (; reader.pos < Math.min(end, input.length); count++) checkValue(field, scan);
  if (reader.pos !== end) throw malformedMessage(`a value overruns ${field.name}`);
  return count;
};

const checkValue = (field: DescField, scan: Scan): void => {
  const { input, reader } = scan;
  const wireType = wireTypeOf(field);
  if (wireType === WireType.Bit64) reader.pos += 8;
  else if (wireType === WireType.LengthDelimited) {
    const end = reader.uint32() + reader.pos;
    if (field.message === undefined) reader.pos = end;
    else checkFields(field.message, end, scan);
  } else {
    // Every byte of a varint but the last has its high bit set, and holds seven bits.
    let bits = 0;
    for (; (input[reader.pos] ?? 0) >= 0x80; reader.pos++) bits += 7;
    bits += 32 - Math.clz32(input[reader.pos++] ?? 0);
    const bitsMax = (field.scalar && bitsOf[field.scalar]) ?? 32;
    if (bits > bitsMax) throw malformedMessage(`${field.name} exceeds 2^${bitsMax} - 1`);
  }
};

/** A uint64 is limited to the exact range of a JavaScript number. */
const bitsOf: Partial<Record<ScalarType, number>> = {
  [ScalarType.BOOL]: 1,
  [ScalarType.UINT64]: 53,
  [ScalarType.SINT64]: 64,
};

/** The format number that an encoded message starts with, as its field 1. */
export const formatOf = (input: Uint8Array): number | undefined =>
  input[0] === 0x08 ? input[1] : undefined;

/** @throws CodedError `bad_request` when `format` is not {@link formatVersion} */
export const checkFormat = (what: string, format: number): void => {
  if (format !== formatVersion) {
    throw malformedMessage(`a ${what} of format ${format}, this version reads ${formatVersion}`);
  }
};

/** The error for malformed input. */
export const malformedMessage = (reason: string): CodedError =>
  new CodedError('bad_request', `malformed message: ${reason}`);

/** The error for a list that exceeds its limit. */
export const tooMany = (what: string, max: number): CodedError =>
  new CodedError('bad_request', `more than ${max} ${what} in one message`, {
    hint: 'split it into several smaller ones',
  });
