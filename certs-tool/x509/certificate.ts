// Builds and signs one X.509 v3 certificate from parts that are all decided elsewhere. The order
// and the algorithms are RFC 5280's; nothing of a request gets in but a public key.

import { type KeyObject, sign, X509Certificate } from 'node:crypto';
import { CodedError } from '#errors.ts';
import {
  bitString,
  DerError,
  type DerNode,
  type DerValue,
  derFrom,
  derOf,
  hexIntegerOf,
  objectIdentifier,
  objectIdentifierOf,
  partsOf,
  pemBlocksFrom,
  pemOf,
  sequence,
  setOf,
  smallInteger,
  tagged,
  time,
  timeOf,
  unsignedInteger,
  utf8String,
} from './der.ts';
import { type ExtensionsView, extensionsFrom, extensionsUnder } from './extensions.ts';
import { publicKeyInfo } from './key-pair.ts';
import {
  oidCommonName,
  oidEcdsaWithSha256,
  oidOrganizationalUnitName,
  oidOrganizationName,
} from './oid.ts';
import type { RandomBytes } from './profile.ts';

/** Everything a certificate says, and who signs it. */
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

/** Whether an AlgorithmIdentifier is exactly the one this product writes. */
export const isOurAlgorithm = (algorithm: DerNode | undefined): boolean =>
  algorithm?.bytes.equals(derOf(signatureAlgorithm())) === true;

/**
 * `toBeSigned`, its algorithm and its signature: the outer shape of certificates, requests,
 * lists.
 */
export const signed = (toBeSigned: DerValue, key: KeyObject): Buffer =>
  derOf(
    sequence(toBeSigned, signatureAlgorithm(), bitString(sign('sha256', derOf(toBeSigned), key))),
  );

/** 128 random bits, positive, first byte 0x40 to 0x7f: always 16 bytes, never zero. */
export const newSerial = (randomBytes: RandomBytes): Uint8Array => {
  const serial = Uint8Array.from(randomBytes(16));
  serial[0] = ((serial[0] ?? 0) & 0x3f) | 0x40;
  return serial;
};

const attribute = (oid: string, text: string): DerValue =>
  setOf(sequence(objectIdentifier(oid), utf8String(text)));

/** A leaf's name: a common name that is for display only. */
export const leafName = (commonName: string): DerValue =>
  sequence(attribute(oidCommonName, commonName));

/** An authority's name. */
export const authorityName = (unit: string, commonName: string): DerValue =>
  sequence(
    attribute(oidOrganizationName, 'Stockade'),
    attribute(oidOrganizationalUnitName, unit),
    attribute(oidCommonName, commonName),
  );

/** The certificate as PEM. */
export const buildCertificate = (parts: CertificateParts, signer: KeyObject): string => {
  const toBeSigned = sequence(
    tagged(0, smallInteger(2)),
    unsignedInteger(parts.serial),
    signatureAlgorithm(),
    parts.issuer,
    sequence(time(parts.notBefore), time(parts.notAfter)),
    parts.subject,
    publicKeyInfo(parts.publicKey),
    extensionsUnder(3, parts.extensions),
  );
  return pemOf('CERTIFICATE', signed(toBeSigned, signer));
};

// Reads one certificate into plain data. node:crypto judges keys and signatures; what it does not
// show (key usage, path length, critical bits, the exact names) is read from the DER itself.

/** A certificate is below 1 KiB; this leaves room for other tools' and bounds the reader. */
const certificateBytesMax = 16 * 1024;

/** A name as it stands in the DER, and the two attributes that are read. */
export interface NameView {
  readonly node: DerNode;
  readonly commonName: string | undefined;
  readonly unit: string | undefined;
}

/** What a certificate says. */
export interface CertificateView {
  /** The certificate itself, for keys and signatures. */
  readonly certificate: X509Certificate;
  /** Lower-case hexadecimal. */
  readonly serial: string;
  readonly issuer: NameView;
  readonly subject: NameView;
  readonly notBefore: Date;
  readonly notAfter: Date;
  readonly extensions: ExtensionsView;
}

/** A name's attributes by identifier. @throws DerError */
export const nameFrom = (node: DerNode | undefined): NameView => {
  const attributes = new Map<string, string>();
  for (const set of partsOf(node)) {
    for (const attribute of set.children) {
      const [oid, value] = partsOf(attribute);
      const type = objectIdentifierOf(oid);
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

const viewOf = (der: Buffer): CertificateView => {
  const [toBeSigned] = partsOf(derFrom(der));
  const [version, serial, , issuer, validity, subject, , ...rest] = partsOf(toBeSigned);
  if (version?.tag !== 0xa0) throw new DerError('it is not of version 3');
  const [notBefore, notAfter] = partsOf(validity);
  const extensions = rest.find((part) => part.tag === 0xa3)?.children[0];
  return {
    certificate: new X509Certificate(der),
    serial: hexIntegerOf(serial),
    issuer: nameFrom(issuer),
    subject: nameFrom(subject),
    notBefore: timeOf(notBefore),
    notAfter: timeOf(notAfter),
    extensions: extensionsFrom(extensions),
  };
};

/**
 * The certificates of a PEM text in their order.
 *
 * @throws CodedError `certificate_invalid` when there is none or one cannot be read
 */
export const certificatesFrom = (pem: string): readonly CertificateView[] => {
  const blocks = pemBlocksFrom(pem).filter(({ label }) => label === 'CERTIFICATE');
  if (blocks.length === 0) throw new CodedError('certificate_invalid', 'there is no certificate');
  return blocks.map(({ bytes }) => {
    if (bytes.length > certificateBytesMax) {
      throw new CodedError('certificate_invalid', 'a certificate is too large');
    }
    try {
      return viewOf(bytes);
    } catch (cause) {
      const why = cause instanceof Error ? cause.message : String(cause);
      throw new CodedError('certificate_invalid', `a certificate cannot be read: ${why}`, {
        cause,
      });
    }
  });
};

/** The first certificate of a PEM text. @throws CodedError `certificate_invalid` */
export const certificateFrom = (pem: string): CertificateView => {
  const [first] = certificatesFrom(pem);
  if (first === undefined) throw new CodedError('certificate_invalid', 'there is no certificate');
  return first;
};
