// DER and PEM encoding. The strict reader parses untrusted input and throws DerError for anything
// non-canonical. The writer uses node-forge's ASN.1 encoder; node-forge is never used to parse or
// verify.
import forge from 'node-forge';

/** A certificate nests at most 9 levels deep. */
const depthMax = 16;

/** Malformed DER. Callers translate it to an error that names the object being parsed. */
export class DerError extends Error {
  override readonly name = 'DerError';
}

/** A parsed value. `bytes` is the full encoding; `content` excludes the tag and length. */
export interface DerNode {
  readonly tag: number;
  readonly content: Buffer;
  readonly bytes: Buffer;
  readonly children: readonly DerNode[];
}

export const tagBoolean = 0x01;
const tagInteger = 0x02;
export const tagBitString = 0x03;
export const tagOctetString = 0x04;
export const tagObjectIdentifier = 0x06;
export const tagUtcTime = 0x17;
export const tagGeneralizedTime = 0x18;
export const tagSequence = 0x30;
export const tagSet = 0x31;

const byteAt = (bytes: Buffer, offset: number): number => {
  const byte = bytes[offset];
  if (byte === undefined) throw new DerError('truncated value');
  return byte;
};

/** Reads a length field and returns it with the offset of the content. */
const readLength = (bytes: Buffer, offset: number): { length: number; start: number } => {
  const first = byteAt(bytes, offset);
  if (first < 0x80) return { length: first, start: offset + 1 };
  const lengthBytes = first & 0x7f;
  if (lengthBytes === 0) throw new DerError('indefinite length');
  if (lengthBytes > 4) throw new DerError('length is too large');
  if (offset + 1 + lengthBytes > bytes.length) throw new DerError('truncated length');
  const length = bytes.readUIntBE(offset + 1, lengthBytes);
  if (length < 0x80 || byteAt(bytes, offset + 1) === 0) throw new DerError('non-minimal length');
  return { length, start: offset + 1 + lengthBytes };
};

const readNode = (bytes: Buffer, offset: number, depth: number): DerNode => {
  if (depth > depthMax) throw new DerError('nesting is too deep');
  const tag = byteAt(bytes, offset);
  if ((tag & 0x1f) === 0x1f) throw new DerError('multi-byte tags are not supported');
  const { length, start } = readLength(bytes, offset + 1);
  const end = start + length;
  if (end > bytes.length) throw new DerError('value exceeds its container');
  const content = bytes.subarray(start, end);
  const children = (tag & 0x20) === 0 ? [] : readNodes(content, depth + 1);
  return { tag, content, bytes: bytes.subarray(offset, end), children };
};

const readNodes = (bytes: Buffer, depth: number): DerNode[] => {
  const nodes: DerNode[] = [];
  let offset = 0;
  while (offset < bytes.length) {
    const node = readNode(bytes, offset, depth);
    nodes.push(node);
    offset += node.bytes.length;
  }
  return nodes;
};

/** Parses exactly one value. The caller must limit the size of the input. */
export const parseDer = (bytes: Buffer): DerNode => {
  const node = readNode(bytes, 0, 0);
  if (node.bytes.length !== bytes.length) throw new DerError('trailing bytes');
  return node;
};

export const expectTag = (node: DerNode | undefined, tag: number): DerNode => {
  if (node === undefined) throw new DerError('missing element');
  if (node.tag !== tag) throw new DerError('unexpected element type');
  return node;
};

/** The elements of a SEQUENCE. */
export const decodeSequence = (node: DerNode | undefined): readonly DerNode[] =>
  expectTag(node, tagSequence).children;

/** Decodes an OBJECT IDENTIFIER to dotted notation. */
export const decodeObjectIdentifier = (node: DerNode | undefined): string => {
  const { content } = expectTag(node, tagObjectIdentifier);
  const arcs: number[] = [];
  let value = 0;
  let atArcStart = true;
  for (const byte of content) {
    if (atArcStart && byte === 0x80) throw new DerError('an object identifier is not minimal');
    value = value * 128 + (byte & 0x7f);
    if (value > 0xffff_ffff) throw new DerError('an object identifier is too large');
    atArcStart = byte < 0x80;
    if (!atArcStart) continue;
    arcs.push(value);
    value = 0;
  }
  const [first] = arcs;
  if (first === undefined || !atArcStart) throw new DerError('truncated object identifier');
  const root = Math.min(2, Math.floor(first / 40));
  return [root, first - root * 40, ...arcs.slice(1)].join('.');
};

const decodeUnsignedInteger = (node: DerNode | undefined): Buffer => {
  const { content } = expectTag(node, tagInteger);
  const [first, second] = content;
  if (first === undefined || first >= 0x80) throw new DerError('an integer is negative or empty');
  if (first === 0 && second !== undefined && second < 0x80) {
    throw new DerError('an integer is not minimal');
  }
  return content;
};

/** Decodes a non-negative INTEGER, such as a serial number, to lowercase hexadecimal. */
export const decodeHexInteger = (node: DerNode | undefined): string =>
  decodeUnsignedInteger(node)
    .toString('hex')
    .replace(/^00(?=.)/, '');

/** Decodes a non-negative INTEGER of at most six bytes. */
export const decodeSmallInteger = (node: DerNode | undefined): number => {
  const bytes = decodeUnsignedInteger(node);
  if (bytes.length > 6) throw new DerError('an integer is too large');
  return bytes.readUIntBE(0, bytes.length);
};

export const decodeBoolean = (node: DerNode | undefined): boolean => {
  const { content } = expectTag(node, tagBoolean);
  if (content.length !== 1 || (content[0] !== 0 && content[0] !== 0xff)) {
    throw new DerError('invalid boolean');
  }
  return content[0] === 0xff;
};

/** Decodes a BIT STRING. `unusedBits` is the padding in the last byte. */
export const decodeBitString = (
  node: DerNode | undefined,
): { bytes: Buffer; unusedBits: number } => {
  const { content } = expectTag(node, tagBitString);
  const unusedBits = byteAt(content, 0);
  if (unusedBits > 7 || (unusedBits > 0 && content.length === 1)) {
    throw new DerError('invalid bit string padding');
  }
  return { bytes: content.subarray(1), unusedBits };
};

/** Decodes a BIT STRING without padding, as used for keys and signatures. */
export const decodeAlignedBitString = (node: DerNode | undefined): Buffer => {
  const { bytes, unusedBits } = decodeBitString(node);
  if (unusedBits !== 0) throw new DerError('bit string is not byte-aligned');
  return bytes;
};

/** Decodes a UTCTime or GeneralizedTime (RFC 5280 4.1.2.5). */
export const decodeTime = (node: DerNode | undefined): Date => {
  const text = node?.content.toString('latin1') ?? '';
  const digits = node?.tag === tagUtcTime ? `${text < '5' ? '20' : '19'}${text}` : text;
  const match = /^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)(\d\d)Z$/.exec(digits);
  if (match === null || (node?.tag !== tagUtcTime && node?.tag !== tagGeneralizedTime)) {
    throw new DerError('invalid time format');
  }
  const [, year, month, day, hour, minute, second] = match;
  const date = new Date(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
  if (Number.isNaN(date.getTime())) throw new DerError('invalid date');
  return date;
};

const { Class, Type, create, oidToDer } = forge.asn1;

/** A value to be encoded, built with the functions below. */
export type DerValue = forge.asn1.Asn1;

const toBinaryString = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1');

const primitive = (type: forge.asn1.Type, bytes: Uint8Array): DerValue =>
  create(Class.UNIVERSAL, type, false, toBinaryString(bytes));

/** A SEQUENCE. Undefined elements are omitted, for OPTIONAL fields. */
export const sequence = (...parts: readonly (DerValue | undefined)[]): DerValue =>
  create(
    Class.UNIVERSAL,
    Type.SEQUENCE,
    true,
    parts.filter((part) => part !== undefined),
  );

/** A SET with one element. DER would require sorting for more. */
export const setOf = (part: DerValue): DerValue => create(Class.UNIVERSAL, Type.SET, true, [part]);

export const objectIdentifier = (oid: string): DerValue =>
  create(Class.UNIVERSAL, Type.OID, false, oidToDer(oid).getBytes());

/** A non-negative INTEGER from big-endian bytes. */
export const unsignedInteger = (bytes: Uint8Array): DerValue => {
  const start = bytes.findIndex((byte) => byte !== 0);
  const digits = start === -1 ? Uint8Array.of(0) : bytes.subarray(start);
  const negative = (digits[0] ?? 0) >= 0x80;
  return primitive(Type.INTEGER, negative ? Buffer.concat([Uint8Array.of(0), digits]) : digits);
};

/** An INTEGER from 0 to 2^47-1. */
export const smallInteger = (value: number): DerValue => {
  const bytes = Buffer.alloc(6);
  bytes.writeUIntBE(value, 0, 6);
  return unsignedInteger(bytes);
};

/** An ENUMERATED from 0 to 127. */
export const enumerated = (value: number): DerValue =>
  primitive(Type.ENUMERATED, Uint8Array.of(value));

/** FALSE is never needed: it is the default of every field, and DER omits defaults. */
export const booleanTrue = (): DerValue => primitive(Type.BOOLEAN, Uint8Array.of(0xff));

export const octetString = (bytes: Uint8Array): DerValue => primitive(Type.OCTETSTRING, bytes);

export const bitString = (bytes: Uint8Array, unusedBits = 0): DerValue =>
  primitive(Type.BITSTRING, Buffer.concat([Uint8Array.of(unusedBits), bytes]));

export const utf8String = (text: string): DerValue => primitive(Type.UTF8, Buffer.from(text));

/** RFC 5280 4.1.2.5: UTCTime through 2049, GeneralizedTime from 2050; whole seconds, UTC. */
export const time = (date: Date): DerValue => {
  const digits = `${date.toISOString().slice(0, 19).replace(/[-:T]/g, '')}Z`;
  return date.getUTCFullYear() < 2050
    ? primitive(Type.UTCTIME, Buffer.from(digits.slice(2)))
    : primitive(Type.GENERALIZEDTIME, Buffer.from(digits));
};

/** A constructed, context-specific tag. */
export const tagged = (tag: number, ...parts: readonly DerValue[]): DerValue =>
  create(Class.CONTEXT_SPECIFIC, tag, true, [...parts]);

/** An IMPLICIT context-specific tag on a primitive value. */
export const taggedBytes = (tag: number, bytes: Uint8Array): DerValue =>
  create(Class.CONTEXT_SPECIFIC, tag, false, toBinaryString(bytes));

/** Re-encodes a parsed value unchanged, for example to copy an issuer name. */
export const copyNode = (node: DerNode): DerValue => {
  const [tagClass, type] = [node.tag & 0xc0, node.tag & 0x1f];
  return (node.tag & 0x20) === 0
    ? create(tagClass, type, false, toBinaryString(node.content))
    : create(tagClass, type, true, node.children.map(copyNode));
};

export const encodeDer = (value: DerValue): Buffer =>
  Buffer.from(forge.asn1.toDer(value).getBytes(), 'latin1');

const pemBlockPattern =
  /-----BEGIN ([A-Z0-9 ]{1,40})-----\r?\n([A-Za-z0-9+/=\r\n]*?)-----END \1-----/g;

export interface PemBlock {
  readonly label: string;
  readonly bytes: Buffer;
}

/** Encodes one PEM block (RFC 7468), with a trailing newline. */
export const encodePem = (label: string, bytes: Uint8Array): string => {
  const lines =
    Buffer.from(bytes)
      .toString('base64')
      .match(/.{1,64}/g) ?? [];
  return [`-----BEGIN ${label}-----`, ...lines, `-----END ${label}-----`, ''].join('\n');
};

/** Returns all PEM blocks in order, ignoring any text around them. */
export const parsePem = (text: string): PemBlock[] =>
  [...text.matchAll(pemBlockPattern)].map(([, label = '', body = '']) => ({
    label,
    bytes: Buffer.from(body, 'base64'),
  }));
