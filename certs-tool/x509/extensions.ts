// Encodes and parses the X.509 extensions that Stockade uses. The parser lists unknown extensions
// without interpreting them.
import {
  bitString,
  booleanTrue,
  DerError,
  type DerNode,
  type DerValue,
  decodeBitString,
  decodeBoolean,
  decodeObjectIdentifier,
  decodeSequence,
  decodeSmallInteger,
  encodeDer,
  enumerated,
  expectTag,
  objectIdentifier,
  octetString,
  parseDer,
  sequence,
  smallInteger,
  tagBoolean,
  tagged,
  taggedBytes,
  tagOctetString,
} from './der.ts';
import { formatIpAddress, type Host } from './host.ts';
import {
  oidAuthorityKeyIdentifier,
  oidBasicConstraints,
  oidCrlNumber,
  oidExtendedKeyUsage,
  oidKeyUsage,
  oidReasonCode,
  oidSubjectAltName,
  oidSubjectKeyIdentifier,
} from './oid.ts';

const extension = (oid: string, critical: boolean, value: DerValue): DerValue =>
  sequence(
    objectIdentifier(oid),
    critical ? booleanTrue() : undefined,
    octetString(encodeDer(value)),
  );

/** CA:TRUE with path length 0, which forbids intermediate CAs. */
export const authorityConstraints = (): DerValue =>
  extension(oidBasicConstraints, true, sequence(booleanTrue(), smallInteger(0)));

/** CA:FALSE is the default, so DER encodes it as an empty sequence. */
export const leafConstraints = (): DerValue => extension(oidBasicConstraints, true, sequence());

/** keyCertSign and cRLSign: bits 5 and 6 of RFC 5280 4.2.1.3. */
export const authorityKeyUsage = (): DerValue =>
  extension(oidKeyUsage, true, bitString(Uint8Array.of(0b0000_0110), 1));

/** digitalSignature: bit 0. */
export const leafKeyUsage = (): DerValue =>
  extension(oidKeyUsage, true, bitString(Uint8Array.of(0b1000_0000), 7));

export const extendedKeyUsage = (purposes: readonly string[]): DerValue =>
  extension(oidExtendedKeyUsage, false, sequence(...purposes.map(objectIdentifier)));

/** The identity URI, if any, followed by the hosts. */
export const subjectAltName = (uri: string | undefined, hosts: readonly Host[]): DerValue =>
  extension(
    oidSubjectAltName,
    false,
    sequence(
      uri === undefined ? undefined : taggedBytes(6, Buffer.from(uri, 'latin1')),
      ...hosts.map((host) =>
        host.kind === 'dns'
          ? taggedBytes(2, Buffer.from(host.text, 'latin1'))
          : taggedBytes(7, host.bytes),
      ),
    ),
  );

export const subjectKeyIdentifier = (keyId: Uint8Array): DerValue =>
  extension(oidSubjectKeyIdentifier, false, octetString(keyId));

export const authorityKeyIdentifier = (keyId: Uint8Array): DerValue =>
  extension(oidAuthorityKeyIdentifier, false, sequence(taggedBytes(0, keyId)));

/** RFC 5280 5.2.3. */
export const crlNumber = (number: number): DerValue =>
  extension(oidCrlNumber, false, smallInteger(number));

/** RFC 5280 5.3.1. */
export const reasonCode = (reason: number): DerValue =>
  extension(oidReasonCode, false, enumerated(reason));

/** Wraps extensions in their context tag: 3 in a certificate, 0 in a CRL. */
export const taggedExtensions = (tag: number, extensions: readonly DerValue[]): DerValue =>
  tagged(tag, sequence(...extensions));

/** In bit order (RFC 5280 4.2.1.3). */
const keyUsageNames = [
  'digitalSignature',
  'nonRepudiation',
  'keyEncipherment',
  'dataEncipherment',
  'keyAgreement',
  'keyCertSign',
  'cRLSign',
  'encipherOnly',
  'decipherOnly',
] as const;

export interface Extension {
  readonly oid: string;
  readonly critical: boolean;
  readonly value: Buffer;
}

/** Absent extensions are undefined or empty. Key IDs are lowercase hexadecimal. */
export interface ParsedExtensions {
  readonly all: readonly Extension[];
  readonly authority: boolean;
  readonly pathLength: number | undefined;
  readonly keyUsage: readonly string[];
  readonly purposes: readonly string[];
  readonly uris: readonly string[];
  readonly hosts: readonly string[];
  /** The number of subject alternative names other than URIs, DNS names and IP addresses. */
  readonly otherNames: number;
  readonly keyId: string | undefined;
  readonly authorityKeyId: string | undefined;
}

const parseExtension = (node: DerNode): Extension => {
  const parts = decodeSequence(node);
  const hasCriticalFlag = parts[1]?.tag === tagBoolean;
  if (parts.length !== (hasCriticalFlag ? 3 : 2)) throw new DerError('malformed extension');
  return {
    oid: decodeObjectIdentifier(parts[0]),
    critical: hasCriticalFlag && decodeBoolean(parts[1]),
    value: expectTag(parts[hasCriticalFlag ? 2 : 1], tagOctetString).content,
  };
};

const parseKeyUsage = (node: DerNode): string[] => {
  const { bytes } = decodeBitString(node);
  return keyUsageNames.filter((_, bit) => ((bytes[bit >> 3] ?? 0) & (0x80 >> (bit & 7))) !== 0);
};

const parseConstraints = (node: DerNode): { authority: boolean; pathLength?: number } => {
  const [first, second] = decodeSequence(node);
  if (first === undefined) return { authority: false };
  const authority = decodeBoolean(first);
  return second === undefined
    ? { authority }
    : { authority, pathLength: decodeSmallInteger(second) };
};

/** Rejects control characters, so the result is safe to print. */
const decodeAscii = (content: Buffer): string => {
  const text = content.toString('latin1');
  if (/^[\x20-\x7e]*$/.test(text)) return text;
  throw new DerError('a name has characters outside printable ASCII');
};

const parseAltNames = (
  node: DerNode | undefined,
): Pick<ParsedExtensions, 'uris' | 'hosts' | 'otherNames'> => {
  const names = node === undefined ? [] : decodeSequence(node);
  const uris = names.filter((name) => name.tag === 0x86);
  const hosts = names.filter((name) => name.tag === 0x82 || name.tag === 0x87);
  return {
    uris: uris.map((name) => decodeAscii(name.content)),
    hosts: hosts.map(({ tag, content }) => {
      if (tag === 0x82) return decodeAscii(content);
      if (content.length === 4 || content.length === 16) return formatIpAddress(content);
      throw new DerError('an IP address must have 4 or 16 bytes');
    }),
    otherNames: names.length - uris.length - hosts.length,
  };
};

/**
 * Parses a SEQUENCE of extensions; undefined means none.
 *
 * @throws DerError if an extension is malformed or duplicated
 */
export const parseExtensions = (node: DerNode | undefined): ParsedExtensions => {
  const all = node === undefined ? [] : decodeSequence(node).map(parseExtension);
  if (new Set(all.map(({ oid }) => oid)).size !== all.length) {
    throw new DerError('duplicate extension');
  }
  const findValue = (oid: string): DerNode | undefined => {
    const found = all.find((extension) => extension.oid === oid);
    return found === undefined ? undefined : parseDer(found.value);
  };
  const constraints = findValue(oidBasicConstraints);
  const keyUsage = findValue(oidKeyUsage);
  const purposes = findValue(oidExtendedKeyUsage);
  const keyId = findValue(oidSubjectKeyIdentifier);
  const authorityKeyId = findValue(oidAuthorityKeyIdentifier);
  return {
    all,
    pathLength: undefined,
    ...(constraints === undefined ? { authority: false } : parseConstraints(constraints)),
    keyUsage: keyUsage === undefined ? [] : parseKeyUsage(keyUsage),
    purposes: purposes === undefined ? [] : decodeSequence(purposes).map(decodeObjectIdentifier),
    ...parseAltNames(findValue(oidSubjectAltName)),
    keyId:
      keyId === undefined ? undefined : expectTag(keyId, tagOctetString).content.toString('hex'),
    authorityKeyId:
      authorityKeyId === undefined
        ? undefined
        : decodeSequence(authorityKeyId)
            .find((part) => part.tag === 0x80)
            ?.content.toString('hex'),
  };
};
