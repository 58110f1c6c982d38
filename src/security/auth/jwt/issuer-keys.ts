// The published keys of an issuer (OpenID Connect Discovery 1.0, section 4). Unlike jose's remote
// key set, this keeps its keys for a day while the issuer is down, pauses after failed fetches too,
// and can tell whether the key of an open login is still published.

import { createPublicKey, hash, type KeyObject } from 'node:crypto';
import { getCACertificates } from 'node:tls';
import type { JWK, JWTVerifyGetKey } from 'jose';
import * as errors from 'jose/errors';
import { createLocalJWKSet } from 'jose/jwks/local';
import * as Type from 'typebox';
import { messageOf } from '#base/errors.ts';
import { readBounded } from '#base/io/file-streams.ts';
import { sendHttpRequest } from '#base/io/http-request.ts';
import { type LookUp, toLookupFunction } from '#base/io/name-lookup.ts';
import { parseMessage } from '#base/json/schema.ts';
import { withBoundedContext } from '#security/tls/secure-context.ts';

/** Anyone can send a token with an unknown key, so fetches begin at least this far apart. */
export const fetchPauseMs = 5000;
/** A login waits for a fetch if the last one is older. Background fetches normally prevent that. */
export const keysAgeMsMax = 5 * 60_000;
/** How long keys work without a successful fetch. It bounds what blocking the issuer gains. */
export const keysKeptMs = 24 * 3_600_000;
/** The intervals of background fetches, after a success and after a failure. */
const refreshMs = 4 * 60_000;
const retryMs = 30_000;
const fetchTimeoutMs = 5000;
const documentBytesMax = 2 ** 20;

const configurationSchema = Type.Object({ issuer: Type.String(), jwks_uri: Type.String() });

export interface IssuerOptions {
  /** Returns CAs (PEM) for issuers' HTTPS certificates, in addition to those of Node.js. */
  readonly readIssuerCa?: (() => string | Promise<string>) | undefined;
  /** Resolves a host name, in place of this process's resolver. */
  readonly lookUp?: LookUp;
  /** A monotonic clock. */
  readonly nowMs: () => number;
}

/** Identifies a public key by its content, because an issuer may reuse a key ID. */
export const fingerprintOf = (key: KeyObject): string =>
  hash('sha256', JSON.stringify(key.export({ format: 'jwk' })), 'base64');

/** A set may contain keys of unknown types, which verify nothing (RFC 7517, section 5). */
const fingerprintsOf = (keys: readonly JWK[]): readonly string[] =>
  keys.flatMap((key) => {
    try {
      return [fingerprintOf(createPublicKey({ key: { ...key }, format: 'jwk' }))];
    } catch {
      return [];
    }
  });

export class IssuerKeys {
  readonly #issuer: string;
  readonly #options: IssuerOptions;
  #keys = createLocalJWKSet({ keys: [] });
  #fingerprints: ReadonlySet<string> = new Set();
  /** When the last finished fetch began, and the last successful one. */
  #attemptedMs = Number.NEGATIVE_INFINITY;
  #fetchedMs = Number.NEGATIVE_INFINITY;
  #fetching: Promise<void> | undefined;
  /** Why the last fetch failed; undefined if it succeeded. */
  failure: string | undefined;

  constructor(issuer: string, options: IssuerOptions) {
    this.#issuer = issuer;
    this.#options = options;
  }

  /** Runs `verify` with the known keys, and again with newer ones if none of them fits. */
  async use<Result>(verify: (find: JWTVerifyGetKey) => Promise<Result>): Promise<Result> {
    const arrivedMs = this.#options.nowMs();
    await this.#fetchAfter(arrivedMs - keysAgeMsMax);
    try {
      return await this.#tryKeys(verify);
    } catch (error) {
      const mayBeNewKey =
        error instanceof errors.JWKSNoMatchingKey ||
        error instanceof errors.JWSSignatureVerificationFailed;
      if (!mayBeNewKey) throw error;
      await this.#fetchAfter(arrivedMs - fetchPauseMs);
      return this.#tryKeys(verify);
    }
  }

  /** Whether the key with this result of {@link fingerprintOf} is still valid. */
  has(fingerprint: string): boolean {
    return this.#fingerprints.has(fingerprint) && !this.#hasExpired();
  }

  /** Starts a fetch if one is due. An issuer is not contacted before a token names it. */
  refresh(): void {
    if (this.#attemptedMs === Number.NEGATIVE_INFINITY) return;
    const intervalMs = this.failure === undefined ? refreshMs : retryMs;
    void this.#fetchAfter(this.#options.nowMs() - intervalMs);
  }

  /** Several keys fit a token if the issuer lists one twice, or gives them the same ID or none. */
  async #tryKeys<Result>(verify: (find: JWTVerifyGetKey) => Promise<Result>): Promise<Result> {
    try {
      return await verify(this.#find);
    } catch (error) {
      if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error;
      for await (const key of error) {
        try {
          return await verify(() => key);
        } catch (failure) {
          if (!(failure instanceof errors.JWSSignatureVerificationFailed)) throw failure;
        }
      }
      throw new errors.JWSSignatureVerificationFailed();
    }
  }

  readonly #find: JWTVerifyGetKey = (header, token) => {
    if (this.#hasExpired()) throw new errors.JWKSNoMatchingKey();
    return this.#keys(header, token);
  };

  #hasExpired(): boolean {
    return this.#options.nowMs() - this.#fetchedMs > keysKeptMs;
  }

  /** Resolves once a fetch that began after `ms` has finished, successfully or not. */
  async #fetchAfter(ms: number): Promise<void> {
    while (this.#attemptedMs <= ms) {
      this.#fetching ??= this.#fetch().finally(() => {
        this.#fetching = undefined;
      });
      await this.#fetching;
    }
  }

  async #fetch(): Promise<void> {
    const startedMs = this.#options.nowMs();
    try {
      const url = `${this.#issuer.replace(/\/$/, '')}/.well-known/openid-configuration`;
      const configuration = parseMessage(configurationSchema, await this.#download(url));
      if (configuration?.issuer !== this.#issuer)
        throw new Error(`${url} does not describe this issuer`);
      const keySet = JSON.parse(await this.#download(configuration.jwks_uri));
      // This also checks the shape of the set.
      this.#keys = createLocalJWKSet(keySet);
      this.#fingerprints = new Set(fingerprintsOf(keySet.keys));
      this.#fetchedMs = startedMs;
      this.failure = undefined;
    } catch (error) {
      this.failure = messageOf(error);
    }
    this.#attemptedMs = startedMs;
  }

  /** Only HTTPS, and no redirects. */
  async #download(url: string): Promise<string> {
    const { readIssuerCa, lookUp } = this.#options;
    const target = new URL(url);
    if (target.protocol !== 'https:') throw new Error(`${url} is not an HTTPS URL`);
    const ca = readIssuerCa && [...getCACertificates(), await readIssuerCa()];
    const response = await sendHttpRequest(target, {
      ...withBoundedContext({ ca }),
      agent: false,
      timeoutMs: fetchTimeoutMs,
      ...(lookUp && { lookup: toLookupFunction(lookUp) }),
    });
    const content = await readBounded(response, documentBytesMax);
    if (content.length > documentBytesMax) throw new Error(`${url} is too large`);
    if (response.statusCode !== 200) throw new Error(`${url} returned ${response.statusCode}`);
    return content.toString();
  }
}
