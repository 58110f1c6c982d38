// Verifies JSON Web Tokens (RFC 7519, RFC 8725), and finds the signer that each belongs to.
import { KeyObject } from 'node:crypto';
import type { JWTPayload } from 'jose';
import * as errors from 'jose/errors';
import { decodeJwt } from 'jose/jwt/decode';
import { jwtVerify } from 'jose/jwt/verify';
import { fitsSigner } from './claims.ts';
import { fingerprintOf, IssuerKeys, type IssuerOptions, keysKeptMs } from './issuer-keys.ts';
import type { IssuerSigner, KeySigner, Signer } from './signer.ts';

/** What a valid token allows. */
export interface JwtGrant {
  readonly signerId: string;
  /** Milliseconds since 1970; infinite for a token without `exp`. */
  readonly expiresMs: number;
  readonly isReadOnly: boolean;
}

/** `reason` is for the server's log, and quotes nothing of the token. */
export type JwtResult =
  | {
      readonly kind: 'verified';
      readonly user: string;
      readonly subject: string;
      readonly grant: JwtGrant;
      /** False once the issuer has withdrawn the token's key, or has been unreachable too long. */
      readonly isKeyValid: () => boolean;
    }
  | { readonly kind: 'invalid'; readonly reason: string };

/** A grant as the `tokenId` of a login, from which the leader checks a forwarded request. */
export const tokenIdOf = ({ signerId, expiresMs, isReadOnly }: JwtGrant): string =>
  `${signerId}:${isReadOnly ? 'ro' : 'rw'}:${expiresMs}`;

/** Undefined for the ID of one of Stockade's own tokens. */
export const grantFrom = (tokenId: string): JwtGrant | undefined => {
  const [signerId = '', access, expires] = tokenId.split(':');
  if (access === undefined) return undefined;
  return { signerId, expiresMs: Number(expires), isReadOnly: access !== 'rw' };
};

type Owned<Kind extends Signer> = Kind & { readonly user: string };

export interface JwtOptions extends IssuerOptions {
  readonly wallMs: () => number;
}

const edwardsAlgorithms = ['EdDSA', 'Ed25519'];
/** None with a shared secret, for which a public key could be mistaken. */
const issuerAlgorithms = [
  ...['RS', 'PS', 'ES'].flatMap((family) => [256, 384, 512].map((bits) => `${family}${bits}`)),
  ...edwardsAlgorithms,
];

/** For `nbf`, which a signer sets from its own clock. A grant ends exactly at `exp`. */
const clockToleranceSeconds = 60;

/** These limit a libSQL or Turso token to namespaces or tables. Ignoring one would widen it. */
const restrictingClaims = ['id', 'gid', 'p', 'perm'];

const subjectCharactersMax = 255;

const refreshCheckMs = 1000;

const invalid = (reason: string): JwtResult => ({ kind: 'invalid', reason });

export class JwtVerifier {
  readonly #options: JwtOptions;
  #keySigners: readonly Owned<KeySigner>[] = [];
  #issuers = new Map<string, { keys: IssuerKeys; signers: readonly Owned<IssuerSigner>[] }>();
  /** Also those of former issuers, so that open logins and a restored signer share their keys. */
  readonly #keysByIssuer = new Map<string, IssuerKeys>();
  readonly #refreshTimer = setInterval(() => {
    for (const { keys } of this.#issuers.values()) keys.refresh();
  }, refreshCheckMs).unref();

  constructor(options: JwtOptions) {
    this.#options = options;
  }

  /** Keeps the keys that have been fetched. */
  setSigners(all: readonly Owned<Signer>[]): void {
    this.#keySigners = all.filter((signer) => signer.kind === 'key');
    const byIssuer = Map.groupBy(
      all.filter((signer) => signer.kind === 'issuer'),
      ({ issuer }) => issuer,
    );
    this.#issuers = new Map(
      [...byIssuer].map(([issuer, signers]) => {
        const keys = this.#keysByIssuer.get(issuer) ?? new IssuerKeys(issuer, this.#options);
        this.#keysByIssuer.set(issuer, keys);
        return [issuer, { keys, signers }];
      }),
    );
  }

  /** A message for each issuer whose keys could not be fetched at the last attempt. */
  unreachableIssuers(): readonly string[] {
    const limit = `its known keys work for ${keysKeptMs / 3_600_000} hours after the last successful fetch`;
    return [...this.#issuers].flatMap(([issuer, { keys }]) =>
      keys.failure === undefined
        ? []
        : [`the keys of ${issuer} cannot be fetched (${keys.failure}): ${limit}`],
    );
  }

  /** Stops fetching keys in the background. */
  close(): void {
    clearInterval(this.#refreshTimer);
  }

  /** Never rejects. */
  async verify(token: string): Promise<JwtResult> {
    let keys: IssuerKeys | undefined;
    try {
      const issuer = this.#issuers.get(decodeJwt(token).iss ?? '');
      if (issuer === undefined) return await this.#verifyWithFixedKeys(token);
      keys = issuer.keys;
      const { payload, key } = await keys.use((find) =>
        jwtVerify(token, find, {
          ...this.#timeOptions(),
          algorithms: issuerAlgorithms,
          requiredClaims: ['exp', 'aud'],
        }),
      );
      const [signer, ...others] = issuer.signers.filter((one) => fitsSigner(one, payload));
      if (signer === undefined) return invalid('no user has a signer for its audience and claims');
      const other = others.find(({ user }) => user !== signer.user);
      if (other !== undefined) return invalid(`it fits both ${signer.user} and ${other.user}`);
      if (key instanceof Uint8Array) return invalid('its key is a shared secret');
      const fingerprint = fingerprintOf(KeyObject.from(key));
      return verified(signer, payload, () => issuer.keys.has(fingerprint));
    } catch (error) {
      if (error instanceof errors.JWKSNoMatchingKey && keys?.failure !== undefined)
        return invalid(`the keys of its issuer cannot be fetched: ${keys.failure}`);
      const claim = error instanceof errors.JWTClaimValidationFailed ? ` (${error.claim})` : '';
      return invalid(error instanceof errors.JOSEError ? error.code + claim : 'it is malformed');
    }
  }

  async #verifyWithFixedKeys(token: string): Promise<JwtResult> {
    const options = { ...this.#timeOptions(), algorithms: edwardsAlgorithms };
    for (const signer of this.#keySigners) {
      const result = await jwtVerify(token, signer.key, options).catch((error: unknown) => {
        const isOfAnotherKey =
          error instanceof errors.JWSSignatureVerificationFailed ||
          error instanceof errors.JOSEAlgNotAllowed;
        if (!isOfAnotherKey) throw error;
      });
      if (result === undefined) continue;
      const { payload } = result;
      const restriction = restrictingClaims.find((name) => (payload[name] ?? null) !== null);
      if (restriction !== undefined) return invalid(`the claim "${restriction}" is not supported`);
      const access = payload['a'] ?? 'rw';
      if (access !== 'ro' && access !== 'rw') return invalid('the claim "a" must be ro or rw');
      return verified(signer, payload, () => true);
    }
    return invalid('no user has a signer for its issuer or its key');
  }

  #timeOptions() {
    return { currentDate: new Date(this.#options.wallMs()), clockTolerance: clockToleranceSeconds };
  }
}

const verified = (
  { id, user }: Owned<Signer>,
  { exp, sub, a }: JWTPayload,
  isKeyValid: () => boolean,
): JwtResult => ({
  kind: 'verified',
  user,
  isKeyValid,
  grant: {
    signerId: id,
    expiresMs: (exp ?? Number.POSITIVE_INFINITY) * 1000,
    isReadOnly: a === 'ro',
  },
  subject: typeof sub === 'string' ? sub.slice(0, subjectCharactersMax) : '',
});
