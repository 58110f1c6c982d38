// Compares the claims of an issuer's token with those that a signer requires.
import type { JWTPayload } from 'jose';
import type { IssuerSigner } from './signer.ts';

/**
 * Whether a token fits a signer. A claim that is a list, such as `groups`, must contain the value.
 */
export const fitsSigner = ({ audience, claims }: IssuerSigner, payload: JWTPayload): boolean => {
  // Many issuers let their users enter any address. Some never send this claim.
  if ('email' in claims && textOf(payload['email_verified'] ?? true) !== 'true') return false;
  return (
    [payload.aud].flat().includes(audience) &&
    Object.entries(claims).every(([name, value]) =>
      [claimAt(payload, name)].flat().some((item) => textOf(item) === value),
    )
  );
};

/**
 * Dots separate the names of nested objects, but can also be part of a name, as in
 * `kubernetes.io.namespace`. At each level the longest name wins, so a path has only one value.
 */
const claimAt = (parent: unknown, path: string): unknown => {
  if (typeof parent !== 'object' || parent === null || Array.isArray(parent)) return undefined;
  for (let end = path.length; end > 0; end = path.lastIndexOf('.', end - 1)) {
    const name = path.slice(0, end);
    if (!Object.hasOwn(parent, name)) continue;
    const value: unknown = Reflect.get(parent, name);
    return end === path.length ? value : claimAt(value, path.slice(end + 1));
  }
  return undefined;
};

const textOf = (value: unknown): string | undefined => {
  // Parsing may have rounded a larger number to that of another tenant.
  const isExactNumber = typeof value === 'number' && Math.abs(value) <= Number.MAX_SAFE_INTEGER;
  const isScalar = isExactNumber || typeof value === 'string' || typeof value === 'boolean';
  return isScalar ? String(value) : undefined;
};
