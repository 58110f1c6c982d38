// A DER writer for certificates and requests that the product would never make.
import { createPublicKey, type KeyObject, sign } from 'node:crypto';
import { isIPv4 } from 'node:net';
import forge from 'node-forge';
import { derOf, fieldsOf, withSignature } from '#security/tls/build-certificate.ts';

export const oidKeyUsage = '2.5.29.15';
export const oidSubjectAltName = '2.5.29.17';
const oidBasicConstraints = '2.5.29.19';
const oidExtendedKeyUsage = '2.5.29.37';
export const oidServerAuth = '1.3.6.1.5.5.7.3.1';
export const oidClientAuth = '1.3.6.1.5.5.7.3.2';
export const oidExtensionRequest = '1.2.840.113549.1.9.14';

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

export const encodeDer = derOf;

const parseDer = (bytes: Buffer): DerValue => forge.asn1.fromDer(bytes.toString('latin1'));

export const extension = (oid: string, critical: boolean, value: DerValue): DerValue =>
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

/** The identity URI, if any, followed by DNS names and IPv4 addresses. */
export const subjectAltName = (uri: string | undefined, hosts: readonly string[]): DerValue =>
  extension(
    oidSubjectAltName,
    false,
    sequence(
      uri === undefined ? undefined : taggedBytes(6, Buffer.from(uri, 'latin1')),
      ...hosts.map((host) =>
        isIPv4(host)
          ? taggedBytes(7, Buffer.from(host.split('.').map(Number)))
          : taggedBytes(2, Buffer.from(host)),
      ),
    ),
  );

export const leafName = (commonName: string): DerValue =>
  sequence(setOf(sequence(objectIdentifier('2.5.4.3'), utf8String(commonName))));

/** The subject of a certificate in PEM. */
export const subjectOf = (pem: string): DerValue | undefined =>
  fieldsOf(fieldsOf(forge.asn1.fromDer(forge.pem.decode(pem)[0]?.body ?? ''))[0])[5];

export const publicKeyInfo = (key: KeyObject): DerValue =>
  parseDer(
    (key.type === 'public' ? key : createPublicKey(key)).export({ type: 'spki', format: 'der' }),
  );

/** Signs a structure and wraps it in the envelope of certificates and requests. */
export const signDer = (toBeSigned: DerValue, key: KeyObject): Buffer =>
  withSignature(toBeSigned, sign('sha256', derOf(toBeSigned), key));
