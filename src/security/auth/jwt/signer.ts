// Who may sign JSON Web Tokens for a user. Signers are part of the user's entry in the auth file,
// so they are replicated, reloaded and revoked like its other credentials.

import { createPublicKey, hash, type KeyObject } from 'node:crypto';
import type { SignerEntry } from '#security/auth/auth-file-schema.ts';
import { pemBlocksIn } from '#security/tls/pem.ts';

/** An OpenID Connect issuer, and what its token must say to log in as the user. */
export interface IssuerSigner {
  readonly kind: 'issuer';
  readonly id: string;
  readonly issuer: string;
  readonly audience: string;
  readonly claims: Readonly<Record<string, string>>;
}

/** A fixed Ed25519 key, as on a libSQL server. */
export interface KeySigner {
  readonly kind: 'key';
  readonly id: string;
  readonly key: KeyObject;
}

/** `id` is 16 hexadecimal digits of a digest, so an edited signer is a different one. */
export type Signer = IssuerSigner | KeySigner;

/** Tokens do not name these keys, so a wrong token is checked against each of them. */
export const keySignersMax = 32;

/** Returns the reason if the entry is invalid. */
export const signerFrom = (entry: SignerEntry): Signer | string => {
  const { issuer, audience, claims, public_key: text } = entry;
  if (text !== undefined) {
    if ((issuer ?? audience ?? claims) !== undefined)
      return '"public_key" cannot be combined with "issuer", "audience" or "claims"';
    const key = publicKeyFrom(text);
    if (key === undefined) return '"public_key" must be an Ed25519 public key, in PEM or base64url';
    return { kind: 'key', id: idOf(key.export({ format: 'jwk' }).x), key };
  }
  if (issuer === undefined || audience === undefined || claims === undefined)
    return 'a signer needs "public_key", or all of "issuer", "audience" and "claims"';
  if (!URL.canParse(issuer)) return '"issuer" is not a URL';
  const sortedClaims = Object.keys(claims)
    .sort()
    .map((name) => [name, claims[name]]);
  return { kind: 'issuer', id: idOf([issuer, audience, sortedClaims]), issuer, audience, claims };
};

/** For example `https://id.example.com for stockade with sub=ci`. */
export const describeSigner = (signer: Signer): string => {
  if (signer.kind === 'key') return `public key ${signer.key.export({ format: 'jwk' }).x}`;
  const claims = Object.entries(signer.claims).map(([name, value]) => `${name}=${value}`);
  return `${signer.issuer} for ${signer.audience} with ${claims.join(' ')}`;
};

const idOf = (content: unknown): string => hash('sha256', JSON.stringify(content)).slice(0, 16);

const publicKeyFrom = (text: string): KeyObject | undefined => {
  try {
    // `createPublicKey` would also accept a private key, which must not be stored.
    const [block] = pemBlocksIn(text);
    const isOnlyBlock = block?.pem.replace(/\s/g, '') === text.replace(/\s/g, '');
    const key =
      isOnlyBlock && block?.label === 'PUBLIC KEY'
        ? createPublicKey(text)
        : createPublicKey({
            format: 'jwk',
            key: { kty: 'OKP', crv: 'Ed25519', x: rawKeyOf(text) },
          });
    return key.asymmetricKeyType === 'ed25519' ? key : undefined;
  } catch {
    return undefined;
  }
};

const rawKeyOf = (text: string): string => /^\s*([\w-]{43})=?\s*$/.exec(text)?.[1] ?? '';
