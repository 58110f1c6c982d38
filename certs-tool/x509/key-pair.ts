// ECDSA P-256 keys, the only supported key type, and their identifiers. The cluster configuration
// pins the public key of each node by its SHA-256 hash.
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  X509Certificate,
} from 'node:crypto';
import { CodedError } from '#errors.ts';
import { bitString, type DerValue, objectIdentifier, sequence } from './der.ts';
import { oidEcPublicKey, oidPrime256v1 } from './oid.ts';

/** `key` is the private key as PKCS#8 PEM. */
export interface KeyPair {
  readonly key: string;
  readonly publicKey: KeyObject;
}

export const newKeyPair = (): KeyPair => {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return { key: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(), publicKey };
};

export const isP256 = (key: KeyObject): boolean =>
  key.asymmetricKeyType === 'ec' && key.asymmetricKeyDetails?.namedCurve === 'prime256v1';

const requireP256 = (key: KeyObject): KeyObject => {
  if (isP256(key)) return key;
  throw new CodedError('certificate_invalid', 'the key is not an ECDSA P-256 key', {
    hint: 'generate a key with `stockade-certs csr`',
  });
};

/**
 * Parses an SPKI public key, or derives it from a private key.
 *
 * @throws CodedError `certificate_invalid` if the key is malformed or not P-256
 */
export const parsePublicKey = (pem: string): KeyObject => {
  let key: KeyObject;
  try {
    key = createPublicKey(pem);
  } catch (cause) {
    throw new CodedError('certificate_invalid', 'a public key cannot be read', { cause });
  }
  return requireP256(key);
};

/**
 * Parses an unencrypted PKCS#8 private key.
 *
 * @throws CodedError `certificate_invalid` if the key is malformed or not P-256
 */
export const parsePrivateKey = (pem: string): KeyObject => {
  let key: KeyObject;
  try {
    key = createPrivateKey(pem);
  } catch (cause) {
    throw new CodedError('certificate_invalid', 'a private key cannot be read', {
      cause,
      hint: 'use an unencrypted PKCS#8 PEM file',
    });
  }
  return requireP256(key);
};

/** The uncompressed curve point (65 bytes). */
const pointOf = (publicKey: KeyObject): Buffer => {
  const { x = '', y = '' } = publicKey.export({ format: 'jwk' });
  return Buffer.concat([
    Uint8Array.of(4),
    Buffer.from(x, 'base64url'),
    Buffer.from(y, 'base64url'),
  ]);
};

/** SubjectPublicKeyInfo (RFC 5480 2), rebuilt from the point so that no untrusted DER is copied. */
export const publicKeyInfo = (publicKey: KeyObject): DerValue =>
  sequence(
    sequence(objectIdentifier(oidEcPublicKey), objectIdentifier(oidPrime256v1)),
    bitString(pointOf(publicKey)),
  );

/** The key identifier: the first 20 bytes of the point's SHA-256 (RFC 7093 2, method 1). */
export const keyIdOf = (publicKey: KeyObject): Buffer =>
  createHash('sha256').update(pointOf(publicKey)).digest().subarray(0, 20);

/** The key pin: the SHA-256 of the DER-encoded SPKI, in lowercase hexadecimal. */
export const publicKeyPinOf = (publicKey: KeyObject): string =>
  createHash('sha256')
    .update(publicKey.export({ type: 'spki', format: 'der' }))
    .digest('hex');

/** The key pin of the first certificate in a PEM text. */
export const keyPinOf = (certificatePem: string): string =>
  publicKeyPinOf(new X509Certificate(certificatePem).publicKey);
