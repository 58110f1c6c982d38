// Builds and parses X.509 v3 certificates (RFC 5280). node:crypto handles keys and signatures.
// Fields that it does not expose, such as key usage and path length, are read from the DER.

import { type KeyObject, sign, X509Certificate } from 'node:crypto';
import { CodedError } from '#errors.ts';
import {
  bitString,
  DerError,
  type DerNode,
  type DerValue,
  decodeHexInteger,
  decodeObjectIdentifier,
  decodeSequence,
  decodeTime,
  encodeDer,
  encodePem,
  objectIdentifier,
  parseDer,
  parsePem,
  sequence,
  setOf,
  smallInteger,
  tagged,
  time,
  unsignedInteger,
  utf8String,
} from './der.ts';
import { type ParsedExtensions, parseExtensions, taggedExtensions } from './extensions.ts';
import { publicKeyInfo } from './key-pair.ts';
import {
  oidCommonName,
  oidEcdsaWithSha256,
  oidOrganizationalUnitName,
  oidOrganizationName,
} from './oid.ts';
import type { RandomBytes } from './profile.ts';

export interface CertificateParts {
  readonly serial: Uint8Array;
  readonly issuer: DerValue;
  readonly notBefore: Date;
  readonly notAfter: Date;
  readonly subject: DerValue;
  readonly publicKey: KeyObject;
  readonly extensions: readonly DerValue[];
}

/** AlgorithmIdentifier of ecdsa-with-SHA256 (RFC 5758 3.2: no parameters). */
export const signatureAlgorithm = (): DerValue => sequence(objectIdentifier(oidEcdsaWithSha256));

/** Whether an AlgorithmIdentifier is exactly ecdsa-with-SHA256. */
export const isSupportedAlgorithm = (algorithm: DerNode | undefined): boolean =>
  algorithm?.bytes.equals(encodeDer(signatureAlgorithm())) === true;

/** Signs a structure and wraps it in the envelope shared by certificates, CSRs and CRLs. */
export const signDer = (toBeSigned: DerValue, key: KeyObject): Buffer =>
  encodeDer(
    sequence(
      toBeSigned,
      signatureAlgorithm(),
      bitString(sign('sha256', encodeDer(toBeSigned), key)),
    ),
  );

/** A random serial number. The first byte is 0x40 to 0x7f, so it is positive and 16 bytes long. */
export const newSerial = (randomBytes: RandomBytes): Uint8Array => {
  const serial = Uint8Array.from(randomBytes(16));
  serial[0] = ((serial[0] ?? 0) & 0x3f) | 0x40;
  return serial;
};

const attribute = (oid: string, text: string): DerValue =>
  setOf(sequence(objectIdentifier(oid), utf8String(text)));

/** The subject of a leaf certificate. The common name is not used for authentication. */
export const leafName = (commonName: string): DerValue =>
  sequence(attribute(oidCommonName, commonName));

export const authorityName = (unit: string, commonName: string): DerValue =>
  sequence(
    attribute(oidOrganizationName, 'Stockade'),
    attribute(oidOrganizationalUnitName, unit),
    attribute(oidCommonName, commonName),
  );

/** Signs a certificate and returns it as PEM. */
export const buildCertificate = (parts: CertificateParts, signer: KeyObject): string => {
  const toBeSigned = sequence(
    tagged(0, smallInteger(2)),
    unsignedInteger(parts.serial),
    signatureAlgorithm(),
    parts.issuer,
    sequence(time(parts.notBefore), time(parts.notAfter)),
    parts.subject,
    publicKeyInfo(parts.publicKey),
    taggedExtensions(3, parts.extensions),
  );
  return encodePem('CERTIFICATE', signDer(toBeSigned, signer));
};

/** Stockade's certificates are under 1 KiB; those of other tools can be larger. */
const certificateBytesMax = 16 * 1024;

/** A distinguished name: its DER encoding and its CN and OU attributes. */
export interface ParsedName {
  readonly node: DerNode;
  readonly commonName: string | undefined;
  readonly unit: string | undefined;
}

export interface ParsedCertificate {
  readonly certificate: X509Certificate;
  /** Lower-case hexadecimal. */
  readonly serial: string;
  readonly issuer: ParsedName;
  readonly subject: ParsedName;
  readonly notBefore: Date;
  readonly notAfter: Date;
  readonly extensions: ParsedExtensions;
}

/**
 * Parses a distinguished name.
 *
 * @throws DerError
 */
export const parseName = (node: DerNode | undefined): ParsedName => {
  const attributes = new Map<string, string>();
  for (const set of decodeSequence(node)) {
    for (const attribute of set.children) {
      const [oid, value] = decodeSequence(attribute);
      const type = decodeObjectIdentifier(oid);
      if (type === oidCommonName && attributes.has(type)) {
        throw new DerError('a name has two common names');
      }
      attributes.set(type, value?.content.toString('utf8') ?? '');
    }
  }
  if (node === undefined) throw new DerError('a name is missing');
  return {
    node,
    commonName: attributes.get(oidCommonName),
    unit: attributes.get(oidOrganizationalUnitName),
  };
};

const parseFields = (der: Buffer): ParsedCertificate => {
  const [toBeSigned] = decodeSequence(parseDer(der));
  const [version, serial, , issuer, validity, subject, , ...rest] = decodeSequence(toBeSigned);
  if (version?.tag !== 0xa0) throw new DerError('only X.509 version 3 is supported');
  const [notBefore, notAfter] = decodeSequence(validity);
  const extensions = rest.find((part) => part.tag === 0xa3)?.children[0];
  return {
    certificate: new X509Certificate(der),
    serial: decodeHexInteger(serial),
    issuer: parseName(issuer),
    subject: parseName(subject),
    notBefore: decodeTime(notBefore),
    notAfter: decodeTime(notAfter),
    extensions: parseExtensions(extensions),
  };
};

/**
 * Parses all certificates in a PEM text, in order.
 *
 * @throws CodedError `certificate_invalid` if there are none or one is malformed
 */
export const parseCertificates = (pem: string): readonly ParsedCertificate[] => {
  const blocks = parsePem(pem).filter(({ label }) => label === 'CERTIFICATE');
  if (blocks.length === 0) throw new CodedError('certificate_invalid', 'no certificate found');
  return blocks.map(({ bytes }) => {
    if (bytes.length > certificateBytesMax) {
      throw new CodedError('certificate_invalid', 'a certificate is too large');
    }
    try {
      return parseFields(bytes);
    } catch (cause) {
      const message = cause instanceof Error ? cause.message : String(cause);
      throw new CodedError('certificate_invalid', `a certificate cannot be read: ${message}`, {
        cause,
      });
    }
  });
};

/**
 * Parses the first certificate in a PEM text.
 *
 * @throws CodedError `certificate_invalid`
 */
export const parseCertificate = (pem: string): ParsedCertificate => {
  const [first] = parseCertificates(pem);
  if (first === undefined) throw new CodedError('certificate_invalid', 'no certificate found');
  return first;
};
