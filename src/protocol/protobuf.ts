// Encoding and strict decoding of Protocol Buffers, and the errors that all codecs share.
// protobufjs generates the code for each message when it is first used.

import protobuf, { type Field, type INamespace, type Reader, type Type } from 'protobufjs/light.js';
import { CodedError } from '#base/errors.ts';
import type { Sliced } from '#base/sliced.ts';

/** A message type, as exported by the files in `generated`. */
export interface Schema<Message> {
  readonly descriptor: INamespace;
  readonly name: string;
  /** Exists only for the compiler. */
  readonly message?: Message;
}

/** A message to encode. An absent field has its default value. */
export type Fields<Message> = Message extends readonly (infer Item)[]
  ? readonly Fields<Item>[]
  : Message extends Uint8Array | string | number | bigint | boolean | null | undefined
    ? Message
    : { readonly [Name in keyof Message]?: Fields<Message[Name]> | undefined };

/** For adding optional fields to a new object. Spreading them in is several times slower. */
export type Mutable<Value> = { -readonly [Name in keyof Value]: Value[Name] };

/** A shared default, because even an empty Buffer is expensive to create. */
export const noBytes: Buffer = Buffer.alloc(0);

/** The first field of commands, proposals and other versioned messages. */
export const formatVersion = 1;

/** The most items of repeated fields, by their names in the .proto file. */
export type ListLimits = Readonly<Record<string, number>>;

/** For a repeated field without a limit of its own. */
const listLengthMax = 512;
const noLimits: ListLimits = {};

/** The same memory as a Buffer. */
export const bufferOf = (bytes: Uint8Array): Buffer =>
  Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

/**
 * Encodes a message. A lone surrogate in a string becomes U+FFFD.
 *
 * @throws RangeError for a number that its field cannot hold
 */
export const encodeProto = <Message>(
  schema: Schema<Message>,
  fields: NoInfer<Fields<Message>> & object,
): Buffer => bufferOf(codecOf(schema).type.encode(fields, new StrictWriter()).finish(true));

/**
 * Decodes untrusted bytes into a plain object. Unknown fields are skipped, byte fields are views
 * into `input`, and every uint64 is an exact number. Repeated numbers must be packed.
 *
 * @throws CodedError `bad_request`, whose message never quotes the input
 */
export const decodeProto = <Message>(
  schema: Schema<Message>,
  input: Uint8Array,
  limits: ListLimits = noLimits,
): Message => {
  const message = decodeProtoFields(schema, input, limits) as protobuf.Message;
  return codecOf(schema).type.toObject(message, withNumbers) as Message;
};

/**
 * {@link decodeProto} without the copy into plain objects. Absent fields are inherited, so a
 * message must be read field by field, and never spread or passed on.
 */
export const decodeProtoFields = <Message>(
  schema: Schema<Message>,
  input: Uint8Array,
  limits: ListLimits = noLimits,
): Message => {
  const { type, rules } = codecOf(schema);
  const bytes = bufferOf(input);
  try {
    const reader = new ExactReader(bytes);
    checkFields(rules, reader, bytes.length, limits);
    reader.pos = 0;
    return type.decode(reader) as Message;
  } catch (error) {
    throw error instanceof CodedError ? error : malformedMessage(`an invalid ${type.name}`);
  }
};

/** The items of a list that are encoded at once. A message may have long lists of its own. */
const [valuesPerPart, messagesPerPart] = [2048, 4];

/** Returns the same bytes as {@link encodeProto}. Worthwhile only for long lists. */
export const encodeProtoSliced = <Message>(
  schema: Schema<Message>,
  fields: NoInfer<Fields<Message>> & object,
): Sliced<Buffer> => encodeByField(codecOf(schema).type, fields);

function* encodeByField(type: Type, fields: object): Sliced<Buffer> {
  const parts: Uint8Array[] = [];
  for (const field of type.fieldsArray.toSorted((left, right) => left.id - right.id)) {
    const value: unknown = Reflect.get(fields, field.name);
    const { resolvedType } = field;
    if (Array.isArray(value)) parts.push(yield* encodeList(type, field, value));
    else if (resolvedType instanceof protobuf.Type && value instanceof Object)
      parts.push(delimited(field.id, yield* encodeByField(resolvedType, value)));
    else parts.push(encodeAlone(type, field, value));
  }
  return Buffer.concat(parts);
}

function* encodeList(type: Type, field: Field, items: readonly unknown[]): Sliced<Uint8Array> {
  const { wireType, message } = ruleOf(field);
  const isPacked = wireType !== WireType.delimited;
  const partLength = message === undefined ? valuesPerPart : messagesPerPart;
  const parts: Uint8Array[] = [];
  for (let at = 0; at < items.length; at += partLength) {
    const part = encodeAlone(type, field, items.slice(at, at + partLength));
    parts.push(isPacked ? splitField(part, field.id).value : part);
    yield;
  }
  const list = Buffer.concat(parts);
  return isPacked && items.length > 0 ? delimited(field.id, list) : list;
}

const encodeAlone = (type: Type, { name }: Field, value: unknown): Uint8Array =>
  type.encode({ [name]: value }, new StrictWriter()).finish();

const delimited = (id: number, value: Uint8Array): Buffer => {
  const header = new StrictWriter().uint32((id << 3) | WireType.delimited).uint32(value.length);
  return Buffer.concat([header.finish(), value]);
};

/**
 * Takes the value of a delimited field out of a message, without decoding either. The field is
 * empty in `rest`.
 *
 * @throws CodedError `bad_request`
 */
export const splitField = (
  input: Uint8Array,
  id: number,
): { readonly value: Buffer; readonly rest: Buffer } => {
  const bytes = bufferOf(input);
  const reader = new protobuf.BufferReader(bytes);
  while (reader.pos < bytes.length) {
    const start = reader.pos;
    const { tag, valueStart } = skipField(reader);
    if (tag !== ((id << 3) | WireType.delimited)) continue;
    const around = [bytes.subarray(0, start), delimited(id, noBytes), bytes.subarray(reader.pos)];
    return { value: bytes.subarray(valueStart, reader.pos), rest: Buffer.concat(around) };
  }
  return { value: noBytes, rest: bytes };
};

/** @throws CodedError `bad_request` */
const skipField = (reader: Reader): { readonly tag: number; readonly valueStart: number } => {
  try {
    const tag = reader.tag();
    const length = (tag & 7) === WireType.delimited ? reader.size() : undefined;
    const valueStart = reader.pos;
    if (length === undefined) reader.skipType(tag & 7, 0, tag >>> 3);
    else reader.skip(length);
    return { tag, valueStart };
  } catch {
    throw malformedMessage('an invalid field');
  }
};

/** Decoding this much takes a few milliseconds at most. It is a multiple of eight. */
export const protoPieceBytes = 8 * 1024;

/** Like {@link decodeProto}, for a message whose fields are all lists. */
export function* decodeListsSliced<Message extends Record<keyof Message, unknown[]>>(
  schema: Schema<Message>,
  input: Uint8Array,
  limits: ListLimits,
): Sliced<Message> {
  const { type, rules } = codecOf(schema);
  const lists = type.fieldsArray.map(
    (field) => [field.name as keyof Message, ruleOf(field)] as const,
  );
  const message = decodeProto(schema, noBytes);
  for (const piece of piecesOf(rules, bufferOf(input))) {
    const decoded = decodeProto(schema, piece, limits);
    for (const [key, { name }] of lists) {
      const countMax = limits[name] ?? listLengthMax;
      if (message[key].push(...decoded[key]) > countMax) throw tooMany(name, countMax);
    }
    yield;
  }
  return message;
}

/** Cuts a message between its fields, and within long lists of numbers. */
function* piecesOf(rules: MessageRules, bytes: Buffer): Generator<Buffer> {
  const reader = new protobuf.BufferReader(bytes);
  let pieceStart = 0;
  while (reader.pos < bytes.length) {
    const fieldStart = reader.pos;
    const { tag, valueStart } = skipField(reader);
    if (reader.pos - pieceStart < protoPieceBytes) continue;
    const { wireType = WireType.delimited } = rules.fields[tag >>> 3] ?? {};
    const isPacked = wireType !== WireType.delimited && (tag & 7) === WireType.delimited;
    yield bytes.subarray(pieceStart, isPacked ? fieldStart : reader.pos);
    for (let start = valueStart; isPacked && start < reader.pos;) {
      let end = Math.min(start + protoPieceBytes, reader.pos);
      while (wireType === WireType.varint && end < reader.pos && (bytes[end - 1] ?? 0) >= 0x80)
        end++;
      yield delimited(tag >>> 3, bytes.subarray(start, end));
      start = end;
    }
    pieceStart = reader.pos;
  }
  yield bytes.subarray(pieceStart);
}

const withNumbers = { defaults: true, longs: Number };

// Statements have only lists, which need neither defaults nor a copy.
protobuf.wrappers['.stockade.v1.Statements'] = {
  fromObject(object) {
    return this.fromObject(object);
  },
  toObject: (message) => message,
};

class ExactReader extends protobuf.BufferReader {
  /** `checkFields` has limited it to 53 bits. */
  override uint64() {
    const { low, high } = super.uint64();
    return (high * 2 ** 32 + (low >>> 0)) as unknown as protobuf.Long;
  }

  /** The parameters of statements are the only integers that need all 64 bits. */
  override sint64() {
    const { low, high } = super.sint64();
    const value = high === low >> 31 ? BigInt(low) : (BigInt(high) << 32n) | BigInt(low >>> 0);
    return value as unknown as protobuf.Long;
  }

  /** Node.js is faster, but replaces invalid UTF-8. */
  override stringVerify() {
    const start = this.pos;
    const text = this.string();
    if (!text.includes('\ufffd')) return text;
    this.pos = start;
    return super.stringVerify();
  }
}

/** The library's own writer truncates numbers, and writes lone surrogates that it cannot read. */
class StrictWriter extends protobuf.BufferWriter {
  override uint32(value: number) {
    if (value >>> 0 !== value) throw new RangeError(`${value} is not a uint32`);
    return super.uint32(value);
  }

  override uint64(value: number) {
    if (!Number.isSafeInteger(value) || value < 0) throw new RangeError(`${value} is not a uint64`);
    // The same bytes, without an object for the halves.
    return value >>> 0 === value ? super.uint32(value) : super.uint64(value);
  }

  override sint64s(values: readonly unknown[]) {
    return super.sint64s((values as readonly bigint[]).map(halvesOf));
  }

  override string(value: string) {
    return super.string(value.toWellFormed());
  }
}

const halvesOf = (value: bigint) => ({
  low: Number(BigInt.asIntN(32, value)),
  high: Number(value >> 32n),
  unsigned: false,
});

const WireType = { varint: 0, bits64: 1, delimited: 2, startGroup: 3 } as const;

/** What `checkFields` requires of a field. */
interface FieldRule {
  /** As in the .proto file. */
  readonly name: string;
  /** Of one value. A list of numbers is delimited as a whole. */
  readonly wireType: number;
  readonly isList: boolean;
  /** The number under which it is counted. The members of a oneof share one. */
  readonly counter: number;
  readonly bitsMax: number;
  readonly message: MessageRules | undefined;
}

interface MessageRules {
  readonly name: string;
  /** By field number. */
  readonly fields: readonly (FieldRule | undefined)[];
  /** Of the message that is being checked, by `counter`. No message contains its own type. */
  readonly counts: number[];
}

const codecs = new Map<Schema<unknown>, { readonly type: Type; readonly rules: MessageRules }>();
const roots = new Map<INamespace, protobuf.Root>();

const codecOf = (schema: Schema<unknown>) => {
  const known = codecs.get(schema);
  if (known !== undefined) return known;
  const root = roots.get(schema.descriptor) ?? protobuf.Root.fromJSON(schema.descriptor);
  roots.set(schema.descriptor, root);
  const type = root.lookupType(schema.name);
  setDefaults(type);
  const codec = { type, rules: rulesOf(type) };
  codecs.set(schema, codec);
  return codec;
};

/** Makes absent fields inherit the values that `toObject` gives them. */
const setDefaults = (type: Type): void => {
  const defaults = type.toObject(type.create(), withNumbers);
  for (const { name, repeated, resolvedType } of type.fieldsArray) {
    if (!repeated) type.ctor.prototype[name] = defaults[name];
    if (resolvedType instanceof protobuf.Type) setDefaults(resolvedType);
  }
};

/** A uint64 is limited to the exact range of a JavaScript number. */
const bitsOf: Readonly<Record<string, number>> = { bool: 1, uint64: 53, sint64: 64 };

const rulesOf = ({ name, fieldsArray }: Type): MessageRules => {
  const fields: FieldRule[] = [];
  for (const field of fieldsArray) fields[field.id] = ruleOf(field);
  return { name, fields, counts: Array.from(fields, () => 0) };
};

const ruleOf = ({ id, name, type, resolvedType, repeated, partOf }: Field): FieldRule => {
  const message = resolvedType instanceof protobuf.Type ? rulesOf(resolvedType) : undefined;
  const isDelimited = message !== undefined || type === 'string' || type === 'bytes';
  const numberType = type === 'double' ? WireType.bits64 : WireType.varint;
  return {
    name: name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
    wireType: isDelimited ? WireType.delimited : numberType,
    isList: repeated,
    counter: partOf?.fieldsArray[0]?.id ?? id,
    bitsMax: bitsOf[type] ?? 32,
    message,
  };
};

/**
 * The library accepts wrong wire types, duplicate fields and numbers that overflow. It also
 * allocates lists of any length.
 */
const checkFields = (
  rules: MessageRules,
  reader: Reader,
  end: number,
  limits: ListLimits,
): void => {
  const counts = rules.counts.fill(0);
  while (reader.pos < end) {
    const tag = reader.tag();
    const wireType = tag & 7;
    if (wireType === WireType.startGroup) throw malformedMessage('a group');
    const field = rules.fields[tag >>> 3];
    if (field === undefined) {
      reader.skipType(wireType, 0, tag >>> 3);
      continue;
    }
    const { name, isList, counter } = field;
    const isPacked = isList && field.wireType !== WireType.delimited;
    if (wireType !== (isPacked ? WireType.delimited : field.wireType)) {
      throw malformedMessage(`${name} has wire type ${wireType}`);
    }
    const count = (counts[counter] ?? 0) + (isPacked ? checkPacked(field, reader, limits) : 1);
    const countMax = isList ? (limits[name] ?? listLengthMax) : 1;
    if (count > countMax) throw tooMany(name, countMax);
    counts[counter] = count;
    if (!isPacked) checkValue(field, reader, limits);
  }
  if (reader.pos !== end) throw malformedMessage(`a field overruns its ${rules.name}`);
};

/** Returns the number of values. */
const checkPacked = (field: FieldRule, reader: Reader, limits: ListLimits): number => {
  const end = reader.size() + reader.pos;
  let count = 0;
  for (; reader.pos < Math.min(end, reader.len); count++) checkValue(field, reader, limits);
  if (reader.pos !== end) throw malformedMessage(`a value overruns ${field.name}`);
  return count;
};

const checkValue = (field: FieldRule, reader: Reader, limits: ListLimits): void => {
  const { name, wireType, bitsMax, message } = field;
  if (wireType === WireType.bits64) reader.pos += 8;
  else if (wireType === WireType.delimited) {
    const end = reader.size() + reader.pos;
    if (message === undefined) reader.pos = end;
    else checkFields(message, reader, end, limits);
  } else {
    // Every byte of a varint but the last has its high bit set, and holds seven bits.
    let bits = 0;
    for (; (reader.buf[reader.pos] ?? 0) >= 0x80; reader.pos++) bits += 7;
    bits += 32 - Math.clz32(reader.buf[reader.pos++] ?? 0);
    if (bits > bitsMax) throw malformedMessage(`${name} exceeds 2^${bitsMax} - 1`);
  }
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
