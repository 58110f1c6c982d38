// What is taken from a certificate that no CA has vouched for: a digest of its key for joining, and
// its names for the log. Nothing here throws, or hands an attacker's bytes to a native parser.
import { hash, verify } from 'node:crypto';
import { identityFromUri } from '#base/identity/certificate-uri.ts';
import { canonicalSerial } from './deny-list.ts';
import { childElementsOf, type DerElement, explicitTag, firstElementIn } from './der-elements.ts';

const bitStringTag = 0x03;
const sequenceTag = 0x30;

/** The fields after the optional version (RFC 5280, 4.1). */
const fieldsOf = (toBeSigned: DerElement | undefined) => {
  const fields = childElementsOf(toBeSigned);
  const hasVersion = fields[0]?.tag === explicitTag(0);
  const [serial, _algorithm, _issuer, _validity, subject, key] = fields.slice(hasVersion ? 1 : 0);
  return { serial, subject, key };
};

const publicKeyIn = (toBeSigned: DerElement | undefined): Buffer | undefined =>
  fieldsOf(toBeSigned).key?.encoding;

/** What a certificate says of itself. Each may be empty. */
export interface CertificateClaim {
  readonly serial: string;
  /** The name in its Stockade URI, or else its common name. */
  readonly name: string;
}

/** The OID 2.5.4.3. */
const commonNameType = Buffer.of(0x55, 4, 3);
const serialBytesMax = 21;
/** A URI among the alternative names: its tag and its length. */
const uriStart = /\x86.spiffe:/s;

/** For a certificate in DER. */
export const unverifiedClaimOf = (der: Buffer): CertificateClaim => {
  const { serial, subject } = fieldsOf(childElementsOf(firstElementIn(der))[0]);
  const uriAt = der.toString('latin1').search(uriStart);
  const uri = uriAt < 0 ? undefined : firstElementIn(der.subarray(uriAt))?.content;
  const commonName = childElementsOf(subject)
    .flatMap(childElementsOf)
    .map(childElementsOf)
    .find(([type]) => type?.content.equals(commonNameType))?.[1]?.content;
  return {
    serial: canonicalSerial(serial?.content.toString('hex', 0, serialBytesMax) ?? ''),
    name: identityFromUri(String(uri))?.name ?? String(commonName ?? ''),
  };
};

/** Like `keyPinOf`, for a certificate in DER. Undefined if it is malformed. */
export const unverifiedKeyPinOf = (der: Buffer): string | undefined => {
  const [toBeSigned] = childElementsOf(firstElementIn(der));
  const key = publicKeyIn(toBeSigned);
  return key && hash('sha256', key, 'hex');
};

/**
 * Whether `der` is the certificate of the built-in CA whose key has this pin. The pin alone would
 * not do: anyone can copy a public key into a certificate with other names and dates.
 */
export const isPinnedAuthority = (der: Buffer, pin: string): boolean => {
  const certificate = firstElementIn(der);
  if (certificate?.tag !== sequenceTag) return false;
  // OpenSSL would read bytes after a CA's certificate as settings for how far it is trusted.
  if (certificate.encoding.length !== der.length || unverifiedKeyPinOf(der) !== pin) return false;
  const [toBeSigned, algorithm, signature, ...rest] = childElementsOf(certificate);
  const key = publicKeyIn(toBeSigned);
  if (!toBeSigned || !algorithm || !signature || !key || rest.length > 0) return false;
  // The signature covers only `toBeSigned`, so an attacker could alter the fields around it. They
  // are checked here, before the caller hands the certificate to a native parser.
  const [_version, _serial, signedAlgorithm] = childElementsOf(toBeSigned);
  if (!signedAlgorithm?.encoding.equals(algorithm.encoding)) return false;
  // A BIT STRING begins with the number of its unused bits.
  if (signature.tag !== bitStringTag || signature.content[0] !== 0) return false;
  const signatureBytes = signature.content.subarray(1);
  return verify(
    'sha256',
    toBeSigned.encoding,
    { key, format: 'der', type: 'spki' },
    signatureBytes,
  );
};
