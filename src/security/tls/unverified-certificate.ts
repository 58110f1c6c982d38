// What joining takes from a certificate that no CA has vouched for: a digest of the bytes of its
// key. Nothing here throws, or hands an attacker's bytes to a native parser of certificates.
import { hash, verify } from 'node:crypto';
import { childElementsOf, type DerElement, explicitTag, firstElementIn } from './der-elements.ts';

const bitStringTag = 0x03;
const sequenceTag = 0x30;

/** subjectPublicKeyInfo, which follows five fields and an optional version (RFC 5280, 4.1). */
const publicKeyIn = (toBeSigned: DerElement | undefined): Buffer | undefined => {
  const fields = childElementsOf(toBeSigned);
  const hasVersion = fields[0]?.tag === explicitTag(0);
  return fields[hasVersion ? 6 : 5]?.encoding;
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
