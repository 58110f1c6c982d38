// Authenticates the Authorization header of a request against the current users.
//
// Password checks are cached, because bcrypt is slow. The caches sit behind the login limiter:
// otherwise a throttled guesser could still recognize the right password. Only a connection that
// has itself presented the right password bypasses the limiter.
import { hash, timingSafeEqual } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { isUserName } from '#base/identity/names.ts';
import { sourceOf } from '#base/io/addresses.ts';
import { dayMs, warningPeriodMs } from '#security/tls/certificate-expiry.ts';
import {
  type AuthFileRules,
  type AuthReload,
  anonymousName,
  type Credential,
  diffUsers,
  type FileUser,
  parseAuthFile,
} from './auth-file.ts';
import {
  bcryptCostDefault,
  type FileToken,
  isBearer,
  matchesToken,
  normalizePassword,
  parseBasicCredentials,
  parseBearerToken,
  parseJwt,
  passwordProblem,
} from './credentials.ts';
import { Hasher, type HashResult } from './hasher.ts';
import { grantFrom, type JwtOptions, JwtVerifier, tokenIdOf } from './jwt/jwt-verifier.ts';
import { type Attempt, type Connection, LoginLimiter } from './login-limiter.ts';
import { type Login, loginOf, type Permission, Principal } from './principal.ts';

export interface AuthOptions extends AuthFileRules, Pick<JwtOptions, 'readIssuerCa' | 'lookUp'> {
  /** Returns the current users in the format of the auth file. */
  readonly readText: () => string;
  /** A monotonic clock. */
  readonly nowMs: () => number;
  /** Milliseconds since 1970, for token expiry. */
  readonly wallMs: () => number;
  /** At least 128 random bits, private to this process. Keys the digests in the caches. */
  readonly processKey: string;
}

/**
 * The result of authentication. `user` is safe to log: it is empty unless it names an existing
 * user, because an unknown name may be a misplaced password. `reason` must not reach the client.
 */
export type AuthDecision =
  | { readonly kind: 'authenticated'; readonly login: Login }
  | { readonly kind: 'rejected'; readonly reason: string; readonly user: string }
  | { readonly kind: 'wait'; readonly seconds: number; readonly user: string };

/** A successful password check. It is void once the user's stored password changes. */
interface Proof {
  readonly user: string;
  readonly stored: string;
  readonly verifiedMs: number;
  usedMs: number;
}

/** A JSON Web Token whose signature and claims were valid. */
interface JwtProof {
  readonly user: string;
  readonly tokenId: string;
  readonly subject: string;
  readonly isKeyValid: () => boolean;
  readonly verifiedMs: number;
}

interface PasswordAttempt extends Attempt {
  readonly address: string;
  readonly password: string;
  /** Keyed digest of the Authorization header. */
  readonly digest: string;
}

const cacheEntriesMax = 10_000;
const proofIdleMs = 60_000;
const proofAgeMsMax = 15 * 60_000;
const proofsPerConnectionMax = 256;
const busySeconds = 2;
/** After this time a token is verified again, which waits for a fetch of keys that is overdue. */
const jwtProofAgeMsMax = 60_000;

/** What remains for a JSON Web Token with the claim `"a": "ro"`. */
const readOnlyPermissions: ReadonlySet<Permission> = new Set(['query', 'ready', 'ui']);

/** Failures from one source, or waiting comparisons, that indicate a flood. See `#verify`. */
const floodFailures = 20;
const floodComparisons = 4;
/** Longer than a comparison at the highest accepted cost. */
const floodFailureMs = 2000;

/** @throws CodedError `auth_file_invalid` */
export const openAuth = (options: AuthOptions): Auth => {
  const auth = new Auth(options);
  auth.reload();
  return auth;
};

/** The authenticator of one API server. Create it with {@link openAuth}. */
export class Auth {
  readonly #options: AuthOptions;
  readonly #limiter: LoginLimiter;
  readonly #hasher: Hasher;
  /** Keyed by digest, and again by digest and address. */
  readonly #proofs = new LRUCache<string, Proof>({ max: cacheEntriesMax });
  readonly #connectionProofs = new WeakMap<Connection, Map<string, Proof>>();
  /** Rejected headers by digest and address: repeating a wrong password is not a new guess. */
  readonly #rejected = new LRUCache<string, true>({ max: cacheEntriesMax });
  readonly #principals = new Map<string, Principal>();
  readonly #tokens = new Map<string, { token: FileToken; principal: Principal }>();
  readonly #jwtVerifier: JwtVerifier;
  /** By digest of the header. */
  readonly #jwtProofs = new LRUCache<string, JwtProof>({ max: cacheEntriesMax });
  /** By the ID of the signer. */
  readonly #signers = new Map<string, { principal: Principal; readOnly: Principal }>();
  /** When each token was last used, by ID. */
  readonly #tokenUsedMs = new LRUCache<string, number>({ max: cacheEntriesMax });
  #users: ReadonlyMap<string, FileUser> = new Map();
  #credentials: readonly Credential[] = [];

  constructor(options: AuthOptions) {
    this.#options = options;
    this.#limiter = new LoginLimiter(options.nowMs);
    this.#jwtVerifier = new JwtVerifier(options);
    this.#hasher = new Hasher((source) => this.#limiter.failuresFrom(source) > 0);
  }

  /** Logs in the user `*`, which applies to requests without credentials. */
  anonymousLogin(address: string): Login | undefined {
    const current = (): Principal | undefined =>
      allowedFrom(address, this.#principals.get(anonymousName));
    return loginOf('nothing', '', current);
  }

  /**
   * The rights of a user that a client certificate or another node has authenticated, narrowed to
   * its token unless `tokenId` is empty. Undefined if it may not log in from `address` now.
   */
  currentPrincipal(user: string, tokenId: string, address: string): Principal | undefined {
    if (tokenId === '') return allowedFrom(address, this.#principal(user));
    const grant = grantFrom(tokenId);
    if (grant !== undefined) {
      const signer = this.#signers.get(grant.signerId);
      if (signer?.principal.name !== user || !(this.#options.wallMs() < grant.expiresMs))
        return undefined;
      return allowedFrom(address, grant.isReadOnly ? signer.readOnly : signer.principal);
    }
    const entry = this.#tokens.get(tokenId);
    const isValid = entry?.principal.name === user && !this.#hasExpired(entry.token);
    return isValid ? allowedFrom(address, entry.principal) : undefined;
  }

  /**
   * The synchronous path for tokens and cached passwords. If it returns undefined, the caller must
   * call {@link authenticate}, which counts the guess.
   */
  authenticateCached(header: string, address: string, connection?: Connection): Login | undefined {
    if (isBearer(header)) {
      const decision = this.#authenticateToken(header, address);
      if (decision.kind === 'authenticated') return decision.login;
      const proof = this.#jwtProofs.get(this.#digest(header));
      const isFresh = proof && this.#options.nowMs() - proof.verifiedMs < jwtProofAgeMsMax;
      return isFresh ? this.#loginWithJwt(proof, address) : undefined;
    }
    const digest = this.#digest(header);
    const connectionProof = connection && this.#connectionProofs.get(connection)?.get(digest);
    if (connectionProof !== undefined) return this.#loginWithProof(connectionProof, address);
    const attempt = this.#parseAttempt(header, address, connection);
    if ('kind' in attempt || !this.#limiter.isIdle(attempt)) return undefined;
    return this.#fromCache(attempt);
  }

  /** Authenticates a header. Under a flood of logins this can take many seconds. */
  async authenticate(
    header: string,
    address: string,
    connection?: Connection,
  ): Promise<AuthDecision> {
    const jwt = parseJwt(header);
    if (jwt !== undefined) return this.#authenticateJwt(jwt, this.#digest(header), address);
    const next = isBearer(header)
      ? this.#authenticateToken(header, address)
      : this.#parseAttempt(header, address, connection);
    return 'kind' in next ? next : this.#authenticatePassword(next);
  }

  /**
   * Replaces the users with those of `readText`.
   *
   * @throws CodedError `auth_file_invalid`; the previous users stay in force
   */
  reload(): AuthReload {
    const users = parseAuthFile(this.#options.readText(), this.#options);
    const reload = diffUsers(this.#users, users);
    this.#users = users;
    this.#credentials = [...users.values()]
      .map((user) => user.credential)
      .filter((credential) => credential.kind !== 'none');
    this.#rejected.clear();
    this.#principals.clear();
    this.#tokens.clear();
    this.#signers.clear();
    this.#jwtProofs.clear();
    this.#jwtVerifier.setSigners(
      [...users.values()].flatMap(({ name, signers }) =>
        signers.map((signer) => ({ ...signer, user: name })),
      ),
    );
    for (const user of users.values()) {
      const owner = new Principal(user.name, user);
      this.#principals.set(user.name, owner);
      for (const token of user.tokens) {
        const principal =
          token.permissions === undefined ? owner : owner.narrowedTo(new Set(token.permissions));
        this.#tokens.set(token.id, { token, principal });
      }
      for (const { id } of user.signers)
        this.#signers.set(id, {
          principal: owner,
          readOnly: owner.narrowedTo(readOnlyPermissions),
        });
    }
    return reload;
  }

  /** The last use of each token. */
  tokenUses(): { readonly id: string; readonly atMs: number }[] {
    return Array.from(this.#tokenUsedMs, ([id, atMs]) => ({ id, atMs }));
  }

  /** A message for each token that expires soon or has expired, and was used recently. */
  expiringTokens(): readonly string[] {
    const nowMs = this.#options.wallMs();
    return [...this.#tokenUsedMs].flatMap(([id, usedMs]) => {
      const entry = this.#tokens.get(id);
      if (entry === undefined) return [];
      const { token, principal } = entry;
      const warningMs = warningPeriodMs(token.lifetimeMs);
      // Two days, so that a nightly job keeps the alarm active.
      const isInUse = nowMs - usedMs < Math.min(warningMs, 2 * dayMs);
      if (!isInUse || token.expiresMs - nowMs >= warningMs) return [];
      const end = `${this.#hasExpired(token) ? 'expired' : 'expires'} on ${new Date(token.expiresMs).toISOString()}`;
      return [
        `token ${id} of ${principal.name} is in use and ${end}: replace it with "stockade user token add ${principal.name}", then revoke it`,
      ];
    });
  }

  /** A message for each issuer of JSON Web Tokens whose keys cannot be fetched. */
  unreachableIssuers(): readonly string[] {
    return this.#jwtVerifier.unreachableIssuers();
  }

  /** Stops the hasher thread and the fetching of keys. */
  async close(): Promise<void> {
    this.#jwtVerifier.close();
    await this.#hasher.close();
  }

  /** Tokens are not rate-limited: 256 random bits cannot be guessed. */
  #authenticateToken(header: string, address: string): AuthDecision {
    const bearer = parseBearerToken(header);
    const entry = bearer && this.#tokens.get(bearer.id);
    if (bearer === undefined || entry === undefined || !matchesToken(bearer.token, entry.token)) {
      return this.#reject('', 'no such token');
    }
    const { token, principal } = entry;
    const { name } = principal;
    const login = loginOf('token', token.id, () => {
      if (this.#tokens.get(token.id)?.token.digest !== token.digest) return undefined;
      // A WebSocket or a stream presents its token only once, but keeps asking for its rights.
      this.#tokenUsedMs.set(token.id, this.#options.wallMs());
      return this.currentPrincipal(name, token.id, address);
    });
    if (login !== undefined) return { kind: 'authenticated', login };
    return this.#reject(
      name,
      this.#hasExpired(token) ? 'the token has expired' : 'not from this address',
    );
  }

  /** Not rate-limited either: checking a signature costs less than a TLS handshake. */
  async #authenticateJwt(jwt: string, digest: string, address: string): Promise<AuthDecision> {
    const result = await this.#jwtVerifier.verify(jwt);
    if (result.kind === 'invalid') return this.#reject('', `JSON Web Token: ${result.reason}`);
    const { user, subject, grant, isKeyValid } = result;
    const proof = {
      user,
      subject,
      isKeyValid,
      tokenId: tokenIdOf(grant),
      verifiedMs: this.#options.nowMs(),
    };
    const login = this.#loginWithJwt(proof, address);
    if (login === undefined)
      return this.#reject(user, 'JSON Web Token: expired, or not from this address');
    this.#jwtProofs.set(digest, proof);
    return { kind: 'authenticated', login };
  }

  #loginWithJwt(
    { user, tokenId, subject, isKeyValid }: JwtProof,
    address: string,
  ): Login | undefined {
    const login = loginOf('jwt', tokenId, () =>
      isKeyValid() ? this.currentPrincipal(user, tokenId, address) : undefined,
    );
    return login && { ...login, subject };
  }

  #hasExpired(token: FileToken): boolean {
    return this.#options.wallMs() >= token.expiresMs;
  }

  #principal(name: string): Principal | undefined {
    return name === anonymousName ? undefined : this.#principals.get(name);
  }

  #parseAttempt(
    header: string,
    address: string,
    connection: Connection | undefined,
  ): PasswordAttempt | AuthDecision {
    const credentials = parseBasicCredentials(header);
    if (credentials.kind === 'malformed') return this.#reject('', credentials.reason);
    const { user, password } = credentials;
    if (!isUserName(user)) return this.#reject('', 'invalid user name');
    if (passwordProblem(password) !== undefined) return this.#reject(user, 'invalid password');
    return {
      user,
      password: normalizePassword(password),
      digest: this.#digest(header),
      address,
      source: sourceOf(address),
      connection,
    };
  }

  async #authenticatePassword(attempt: PasswordAttempt): Promise<AuthDecision> {
    const { user } = attempt;
    const turn = await this.#limiter.acquire(attempt);
    if (turn.kind === 'refused') return this.#defer(user, Math.ceil(turn.retryMs / 1000));
    if (this.#rejected.get(addressKey(attempt)) === true) {
      turn.finish(false);
      return this.#reject(user, 'the same wrong credentials again');
    }
    const login = this.#fromCache(attempt);
    const decision: AuthDecision =
      login === undefined ? await this.#verify(attempt) : { kind: 'authenticated', login };
    // A full hasher counts as a failure too: the cache miss has already told the client something.
    turn.finish(decision.kind !== 'authenticated');
    return decision;
  }

  /**
   * A failure must take equally long whether or not the user exists. Normally an unknown name is
   * compared with a dummy hash. In a flood that would crowd out real users, so the dummy is
   * skipped and every failure is padded to a fixed duration instead.
   */
  async #verify(attempt: PasswordAttempt): Promise<AuthDecision> {
    const { user, source } = attempt;
    const users = this.#users;
    const credential = users.get(user)?.credential ?? { kind: 'none' };
    const isFlood =
      this.#limiter.failuresFrom(source) >= floodFailures ||
      this.#hasher.waiting >= floodComparisons;
    const padding = isFlood
      ? new Promise((resolve) => setTimeout(resolve, floodFailureMs))
      : undefined;
    const needsDummy = credential.kind === 'none' && !isFlood;
    const result = await this.#compare(attempt, needsDummy ? this.#dummyFor(user) : credential);
    const stored = storedPassword(credential);
    if (result === 'match' && stored !== undefined) {
      const nowMs = this.#options.nowMs();
      const login = this.#accept(attempt, { user, stored, verifiedMs: nowMs, usedMs: nowMs });
      if (login !== undefined) return { kind: 'authenticated', login };
    }
    await padding;
    if (result === 'busy' || result === 'failed') return this.#defer(user, busySeconds);
    // A reload in the meantime may have made this password right.
    if (users === this.#users) this.#rejected.set(addressKey(attempt), true);
    return this.#reject(user, 'wrong user, password or address');
  }

  #compare({ source, password }: PasswordAttempt, credential: Credential): Promise<HashResult> {
    if (credential.kind === 'none') {
      // The same result as the hasher would give for a real user.
      const isBusy = this.#hasher.isFull && this.#limiter.failuresFrom(source) > 0;
      return Promise.resolve(isBusy ? 'busy' : 'mismatch');
    }
    if (credential.kind === 'bcrypt') {
      return new Promise((resolve) =>
        this.#hasher.compare(source, password, credential.hash, resolve),
      );
    }
    const actual = Buffer.from(this.#digest(password));
    const expected = Buffer.from(this.#digest(normalizePassword(credential.password)));
    return Promise.resolve(timingSafeEqual(actual, expected) ? 'match' : 'mismatch');
  }

  /** Has the cost of a real user's credential, and always the same one for a given name. */
  #dummyFor(user: string): Credential {
    const digest = this.#digest(user);
    const choice = Buffer.from(digest, 'base64').readUInt32LE(0);
    const real = this.#credentials[choice % Math.max(1, this.#credentials.length)];
    if (real?.kind === 'plaintext') return { kind: 'plaintext', password: digest };
    const cost = real?.kind === 'bcrypt' ? real.cost : bcryptCostDefault;
    return { kind: 'bcrypt', cost, hash: `$2b$${cost}$${'.'.repeat(53)}` };
  }

  #fromCache(attempt: PasswordAttempt): Login | undefined {
    // A full hasher refuses guesses, so logins cached for other addresses must not confirm them.
    const proof = this.#proofs.get(this.#hasher.isFull ? addressKey(attempt) : attempt.digest);
    if (proof === undefined) return undefined;
    const nowMs = this.#options.nowMs();
    if (nowMs - proof.usedMs > proofIdleMs || nowMs - proof.verifiedMs > proofAgeMsMax)
      return undefined;
    return this.#accept(attempt, proof);
  }

  /** Logs in with a proof and caches it, unless it is void or the address is not allowed. */
  #accept(attempt: PasswordAttempt, proof: Proof): Login | undefined {
    const { address, connection, digest } = attempt;
    const login = this.#loginWithProof(proof, address);
    if (login === undefined) return undefined;
    this.#proofs.set(digest, proof).set(addressKey(attempt), proof);
    if (connection !== undefined) {
      const proofs = this.#connectionProofs.get(connection) ?? new Map<string, Proof>();
      if (proofs.size >= proofsPerConnectionMax) proofs.clear();
      this.#connectionProofs.set(connection, proofs.set(digest, proof));
    }
    return login;
  }

  #loginWithProof(proof: Proof, address: string): Login | undefined {
    const login = loginOf('password', '', () =>
      storedPassword(this.#users.get(proof.user)?.credential) === proof.stored
        ? this.currentPrincipal(proof.user, '', address)
        : undefined,
    );
    if (login !== undefined) proof.usedMs = this.#options.nowMs();
    return login;
  }

  #reject(name: string, reason: string): AuthDecision {
    return { kind: 'rejected', reason, user: this.#principal(name)?.name ?? '' };
  }

  #defer(name: string, seconds: number): AuthDecision {
    return { kind: 'wait', seconds, user: this.#principal(name)?.name ?? '' };
  }

  #digest(text: string): string {
    return hash('sha256', this.#options.processKey + text, 'base64');
  }
}

const allowedFrom = (address: string, principal: Principal | undefined): Principal | undefined =>
  principal?.allowsAddress(address) === true ? principal : undefined;

const addressKey = ({ digest, address }: PasswordAttempt): string => `${digest} ${address}`;

const storedPassword = (credential: Credential | undefined): string | undefined => {
  if (credential?.kind === 'bcrypt') return credential.hash;
  return credential?.kind === 'plaintext' ? credential.password : undefined;
};
