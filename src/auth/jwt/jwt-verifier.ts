// Verifies JSON Web Tokens (RFC 7519, RFC 8725), and finds the signer that each belongs to.
import { decodeJwt, errors, type JWTPayload, jwtVerify } from 'jose';
import { IssuerKeys, type IssuerOptions } from './issuer-keys.ts';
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

const invalid = (reason: string): JwtResult => ({ kind: 'invalid', reason });

export class JwtVerifier {
  readonly #options: JwtOptions;
  #keySigners: readonly Owned<KeySigner>[] = [];
  #issuers = new Map<string, { keys: IssuerKeys; signers: readonly Owned<IssuerSigner>[] }>();

  constructor(options: JwtOptions) {
    this.#options = options;
  }

  /** Keeps the fetched keys of the issuers that remain. */
  setSigners(all: readonly Owned<Signer>[]): void {
    this.#keySigners = all.filter((signer) => signer.kind === 'key');
    const byIssuer = Map.groupBy(
      all.filter((signer) => signer.kind === 'issuer'),
      ({ issuer }) => issuer,
    );
    this.#issuers = new Map(
      [...byIssuer].map(([issuer, signers]) => {
        const keys = this.#issuers.get(issuer)?.keys ?? new IssuerKeys(issuer, this.#options);
        return [issuer, { keys, signers }];
      }),
    );
  }

  /** Never rejects. */
  async verify(token: string): Promise<JwtResult> {
    let keys: IssuerKeys | undefined;
    try {
      const issuer = this.#issuers.get(decodeJwt(token).iss ?? '');
      if (issuer === undefined) return await this.#verifyWithFixedKeys(token);
      keys = issuer.keys;
      const { payload } = await jwtVerify(token, keys.find, {
        ...this.#timeOptions(),
        algorithms: issuerAlgorithms,
        requiredClaims: ['exp', 'aud'],
      });
      const [signer, ...others] = issuer.signers.filter((candidate) => matches(candidate, payload));
      if (signer === undefined) return invalid('no user has a signer for its audience and claims');
      const other = others.find(({ user }) => user !== signer.user);
      if (other !== undefined) return invalid(`it fits both ${signer.user} and ${other.user}`);
      return verified(signer, payload);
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
      return verified(signer, payload);
    }
    return invalid('no user has a signer for its issuer or its key');
  }

  #timeOptions() {
    return { currentDate: new Date(this.#options.wallMs()), clockTolerance: clockToleranceSeconds };
  }
}

/** A claim that is a list, such as `groups`, must contain the value. */
const matches = ({ audience, claims }: IssuerSigner, payload: JWTPayload): boolean => {
  const has = (name: string, value: string): boolean => [payload[name]].flat().includes(value);
  // Many issuers let their users enter any address.
  if ('email' in claims && [false, 'false'].some((no) => payload['email_verified'] === no))
    return false;
  return has('aud', audience) && Object.entries(claims).every(([name, value]) => has(name, value));
};

const verified = ({ id, user }: Owned<Signer>, { exp, sub, a }: JWTPayload): JwtResult => ({
  kind: 'verified',
  user,
  grant: {
    signerId: id,
    expiresMs: (exp ?? Number.POSITIVE_INFINITY) * 1000,
    isReadOnly: a === 'ro',
  },
  subject: typeof sub === 'string' ? sub.slice(0, subjectCharactersMax) : '',
});
