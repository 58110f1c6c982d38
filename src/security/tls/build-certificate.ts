// Builds X.509 certificates and signing requests with node-forge. Its key handling supports only
// RSA, so the P-256 public key and the signature come from node:crypto.
import {
  createPublicKey,
  generateKeyPairSync,
  hash,
  type KeyObject,
  randomBytes,
  sign,
} from 'node:crypto';
import forge from 'node-forge';
import { encodePem } from './pem.ts';

const { asn1, pki } = forge;

declare module 'node-forge' {
  namespace pki {
    function getTBSCertificate(certificate: Certificate): asn1.Asn1;
    function getCertificationRequestInfo(request: CertificateSigningRequest): asn1.Asn1;
  }
}

/** A distinguished name by the short names of its attributes, such as `{ CN: 'n1' }`. */
export type Name = Readonly<Record<string, string>>;

/** An extension in the notation of node-forge's `setExtensions`. */
export type CertificateExtension = { readonly name: string } & Readonly<Record<string, unknown>>;

export interface CertificateFields {
  readonly subject: Name;
  readonly issuer: Name;
  /** Milliseconds since 1970, like `notAfterMs`. */
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  readonly publicKey: KeyObject;
  readonly extensions: readonly CertificateExtension[];
}

/** The positions of the fields that node-forge cannot encode (RFC 5280, 4.1; RFC 2986, 4.1). */
const certificateField = { signatureAlgorithm: 2, publicKey: 6 };
const requestField = { publicKey: 2 };

/** Generates an ECDSA P-256 key, as PKCS#8 PEM. */
export const newPrivateKey = (): string =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' })
    .privateKey.export({ type: 'pkcs8', format: 'pem' })
    .toString();

/** Returns a certificate as PEM. It has a random serial number and both key identifiers. */
export const buildCertificate = (fields: CertificateFields, issuerKey: KeyObject): string => {
  const certificate = pki.createCertificate();
  // A random first digit could make the number negative, or give it a leading zero byte.
  certificate.serialNumber = `4${randomBytes(16).toString('hex').slice(1)}`;
  certificate.validity.notBefore = new Date(fields.notBeforeMs);
  certificate.validity.notAfter = new Date(fields.notAfterMs);
  certificate.setSubject(attributesOf(fields.subject));
  certificate.setIssuer(attributesOf(fields.issuer));
  const keyId = asn1.create(UNIVERSAL, asn1.Type.OCTETSTRING, false, keyIdOf(fields.publicKey));
  certificate.setExtensions([
    ...fields.extensions,
    { name: 'subjectKeyIdentifier', value: keyId },
    { name: 'authorityKeyIdentifier', keyIdentifier: keyIdOf(createPublicKey(issuerKey)) },
  ]);
  certificate.publicKey = placeholderKey;
  certificate.siginfo.algorithmOid = ecdsaWithSha256Oid;
  const toBeSigned = fieldsOf(pki.getTBSCertificate(certificate))
    .with(certificateField.signatureAlgorithm, ecdsaWithSha256)
    .with(certificateField.publicKey, keyInfoOf(fields.publicKey));
  return signFields('CERTIFICATE', toBeSigned, issuerKey);
};

/** Returns a certificate signing request (RFC 2986) as PEM. */
export const buildRequest = (
  subject: Name,
  extensions: readonly CertificateExtension[],
  key: KeyObject,
): string => {
  const request = pki.createCertificationRequest();
  request.setSubject(attributesOf(subject));
  request.setAttributes([{ name: 'extensionRequest', extensions: [...extensions] }]);
  request.publicKey = placeholderKey;
  const info = fieldsOf(pki.getCertificationRequestInfo(request));
  const toBeSigned = info.with(requestField.publicKey, keyInfoOf(createPublicKey(key)));
  return signFields('CERTIFICATE REQUEST', toBeSigned, key);
};

/** The elements of a constructed ASN.1 value; none for a primitive or missing one. */
export const fieldsOf = (value: forge.asn1.Asn1 | undefined): readonly forge.asn1.Asn1[] =>
  Array.isArray(value?.value) ? value.value : [];

export const derOf = (value: forge.asn1.Asn1): Buffer =>
  Buffer.from(asn1.toDer(value).getBytes(), 'latin1');

const { UNIVERSAL } = asn1.Class;

export const sequenceOf = (fields: readonly forge.asn1.Asn1[]): forge.asn1.Asn1 =>
  asn1.create(UNIVERSAL, asn1.Type.SEQUENCE, true, [...fields]);

const ecdsaWithSha256Oid = '1.2.840.10045.4.3.2';

/** Unlike the algorithms that node-forge knows, it has no parameters (RFC 5758, 3.2). */
export const ecdsaWithSha256 = sequenceOf([
  asn1.create(UNIVERSAL, asn1.Type.OID, false, asn1.oidToDer(ecdsaWithSha256Oid).getBytes()),
]);

/** Stands in for the real key while node-forge encodes the other fields. */
const placeholderKey = pki.setRsaPublicKey(forge.jsbn.BigInteger.ONE, forge.jsbn.BigInteger.ONE);

/** Uses UTF8String: the default, PrintableString, lacks characters of user names such as `_`. */
const attributesOf = (name: Name): forge.pki.CertificateField[] =>
  Object.entries(name).map(([shortName, value]) => ({
    shortName,
    value,
    valueTagClass: Number(asn1.Type.UTF8),
  }));

/**
 * The key as DER. Node would keep the encoding that it was parsed from, such as a compressed point,
 * which `keyIdOf` would misread. Going through JWK always gives the usual encoding.
 */
const spkiOf = (key: KeyObject): Buffer =>
  createPublicKey({ key: key.export({ format: 'jwk' }), format: 'jwk' }).export({
    type: 'spki',
    format: 'der',
  });

const keyInfoOf = (key: KeyObject): forge.asn1.Asn1 => asn1.fromDer(spkiOf(key).toString('latin1'));

/** The first 20 bytes of the SHA-256 of the 65-byte curve point (RFC 7093, 2), a byte string. */
const keyIdOf = (key: KeyObject): string =>
  hash('sha256', spkiOf(key).subarray(-65), 'buffer').toString('latin1', 0, 20);

/** Encodes the envelope of certificates and requests: the content, the algorithm, the signature. */
export const withSignature = (content: forge.asn1.Asn1, signature: Buffer): Buffer => {
  // A bit string starts with its number of padding bits.
  const bits = asn1.create(
    UNIVERSAL,
    asn1.Type.BITSTRING,
    false,
    `\0${signature.toString('latin1')}`,
  );
  return derOf(sequenceOf([content, ecdsaWithSha256, bits]));
};

const signFields = (type: string, fields: readonly forge.asn1.Asn1[], key: KeyObject): string => {
  const content = sequenceOf(fields);
  return encodePem(type, withSignature(content, sign('sha256', derOf(content), key)));
};
