// Strict encoding and decoding with the generated protobuf schemas. Statements, results and Raft
// messages are too frequent for it, and have hand-written codecs on top of wire.ts.

import {
  create,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  ScalarType,
  toBinary,
} from '@bufbuild/protobuf';
import { malformedMessage, tooMany, WireReader, wireType } from './wire.ts';

/** The longest list in any of these messages. Each codec checks its own lower limits. */
const listLengthMax = 512;

/** The same memory as a Buffer. */
export const bufferOf = (bytes: Uint8Array): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

export const encodeProto = <Schema extends DescMessage>(
  schema: Schema,
  fields: MessageInitShape<Schema>,
): Buffer => bufferOf(toBinary(schema, create(schema, fields)));

/**
 * Decodes untrusted bytes. Unknown fields are skipped, byte fields are views into `input`, and
 * every uint64 converts to a number exactly. Supports varint and length-delimited fields only.
 *
 * @throws CodedError `bad_request`, whose message never quotes the input
 */
export const decodeProto = <Schema extends DescMessage>(
  schema: Schema,
  input: Uint8Array,
): MessageShape<Schema> => {
  checkFields(schema, input);
  try {
    return fromBinary(schema, input, { readUnknownFields: false });
  } catch {
    throw malformedMessage(`an invalid ${schema.name}`);
  }
};

/** The library accepts wrong wire types and duplicate fields, and allocates lists of any length. */
const checkFields = (schema: DescMessage, input: Uint8Array): void => {
  const reader = new WireReader(input);
  const counts: number[] = [];
  while (!reader.done) {
    const tag = reader.tag();
    const field = schema.fields.find(({ number }) => number === Math.floor(tag / 8));
    if (field === undefined) {
      reader.skip(tag);
      continue;
    }
    const { name, number, message, scalar } = field;
    const count = (counts[number] ?? 0) + 1;
    const countMax = field.fieldKind === 'list' ? listLengthMax : 1;
    if (count > countMax) throw tooMany(name, countMax);
    counts[number] = count;
    const isDelimited =
      message !== undefined || scalar === ScalarType.STRING || scalar === ScalarType.BYTES;
    if (tag % 8 !== (isDelimited ? wireType.bytes : wireType.varint)) {
      throw malformedMessage(`${name} has wire type ${tag % 8}`);
    }
    if (message !== undefined) checkFields(message, reader.bytes());
    else if (isDelimited) reader.skip(tag);
    else if (reader.varint() >= 2 ** 32 && scalar !== ScalarType.UINT64) {
      throw malformedMessage(`${name} exceeds 32 bits`);
    }
  }
};
