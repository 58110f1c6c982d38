// The Ed25519 key of a grant. The private key is derived from the seed in the join token and is
// never sent. The cluster stores only the public key.
import { createPrivateKey, createPublicKey, type KeyObject, sign, verify } from 'node:crypto';
import { invariant } from '#base/invariant.ts';

/** The PKCS#8 and SPKI bytes that precede a raw Ed25519 key (RFC 8410). */
const privatePrefix = Buffer.from('302e020100300506032b657004220420', 'hex');
const publicPrefix = Buffer.from('302a300506032b6570032100', 'hex');
const keyBytes = 32;

export interface GrantKey {
  /** 32 bytes in lower-case hexadecimal. */
  readonly publicKey: string;
  /** Returns a 64-byte signature. */
  sign(bytes: Uint8Array): Buffer;
}

/** Derives the key from a 32-byte seed. */
export const deriveGrantKey = (seed: Uint8Array): GrantKey => {
  invariant(seed.length === keyBytes, 'a seed has 32 bytes');
  const key = createPrivateKey({
    key: Buffer.concat([privatePrefix, seed]),
    format: 'der',
    type: 'pkcs8',
  });
  const spki = createPublicKey(key).export({ type: 'spki', format: 'der' });
  return {
    publicKey: spki.subarray(-keyBytes).toString('hex'),
    sign: (bytes) => sign(null, bytes, key),
  };
};

const parsePublicKey = (text: string): KeyObject | undefined => {
  if (!/^[0-9a-f]{64}$/.test(text)) return undefined;
  const key = Buffer.concat([publicPrefix, Buffer.from(text, 'hex')]);
  return createPublicKey({ key, format: 'der', type: 'spki' });
};

/** Verifies a signature against a grant's public key. */
export const verifyGrantSignature = (
  publicKey: string,
  bytes: Uint8Array,
  signature: Uint8Array,
): boolean => {
  const key = parsePublicKey(publicKey);
  return key !== undefined && verify(null, bytes, key, signature);
};
