// The published keys of an issuer (OpenID Connect Discovery 1.0, section 4). Unlike jose's remote
// key set, this keeps its keys while the issuer is down, and pauses after failed fetches too.
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { getCACertificates } from 'node:tls';
import { createLocalJWKSet, errors, type JWTVerifyGetKey } from 'jose';
import * as Type from 'typebox';
import { messageOf } from '#errors.ts';
import { withTimeout } from '#io/timers.ts';
import { parseMessage } from '#json/schema.ts';

/** Anyone can send a token with an unknown key ID, so fetches are at least this far apart. */
export const fetchPauseMs = 5000;
/** Older keys are fetched again, so that one that the issuer withdrew stops working. */
export const keysAgeMsMax = 5 * 60_000;
/** How long a token with a known key waits for that. */
const refreshWaitMs = 1000;
const fetchTimeoutMs = 5000;
const documentBytesMax = 2 ** 20;

const configurationSchema = Type.Object({ issuer: Type.String(), jwks_uri: Type.String() });

export interface IssuerOptions {
  /** Returns CAs (PEM) for issuers' HTTPS certificates, in addition to those of Node.js. */
  readonly readIssuerCa?: (() => string) | undefined;
  /** A monotonic clock. */
  readonly nowMs: () => number;
}

export class IssuerKeys {
  readonly #issuer: string;
  readonly #options: IssuerOptions;
  #keys: JWTVerifyGetKey = createLocalJWKSet({ keys: [] });
  #fetchedMs = Number.NEGATIVE_INFINITY;
  #nextFetchMs = Number.NEGATIVE_INFINITY;
  #fetching: Promise<void> | undefined;
  /** Why the last fetch failed; undefined if it succeeded. */
  failure: string | undefined;

  constructor(issuer: string, options: IssuerOptions) {
    this.#issuer = issuer;
    this.#options = options;
  }

  /** Finds the key that a token names, for `jwtVerify`. */
  readonly find: JWTVerifyGetKey = async (header, token) => {
    if (this.#options.nowMs() - this.#fetchedMs > keysAgeMsMax)
      await withTimeout(this.#refresh(), this.failure === undefined ? refreshWaitMs : 0, undefined);
    try {
      return await this.#keys(header, token);
    } catch (error) {
      if (!(error instanceof errors.JWKSNoMatchingKey)) throw error;
      await this.#refresh();
      return this.#keys(header, token);
    }
  };

  /** Never rejects. */
  async #refresh(): Promise<void> {
    if (this.#options.nowMs() >= this.#nextFetchMs) {
      this.#fetching ??= this.#fetch().finally(() => {
        this.#fetching = undefined;
        this.#nextFetchMs = this.#options.nowMs() + fetchPauseMs;
      });
    }
    await this.#fetching;
  }

  async #fetch(): Promise<void> {
    try {
      const url = `${this.#issuer.replace(/\/$/, '')}/.well-known/openid-configuration`;
      const configuration = parseMessage(configurationSchema, await this.#download(url));
      if (configuration?.issuer !== this.#issuer)
        throw new Error(`${url} does not describe this issuer`);
      this.#keys = createLocalJWKSet(JSON.parse(await this.#download(configuration.jwks_uri)));
      this.#fetchedMs = this.#options.nowMs();
      this.failure = undefined;
    } catch (error) {
      this.failure = messageOf(error);
    }
  }

  /** Only HTTPS, and no redirects. */
  async #download(url: string): Promise<string> {
    const { readIssuerCa } = this.#options;
    const ca = readIssuerCa && [...getCACertificates(), readIssuerCa()];
    const request = get(url, { ca, agent: false, signal: AbortSignal.timeout(fetchTimeoutMs) });
    // After the response has begun, errors also end the loop below.
    request.on('error', () => undefined);
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    let text = '';
    for await (const chunk of response.setEncoding('utf8')) {
      text += chunk;
      if (text.length > documentBytesMax) throw new Error(`${url} is too large`);
    }
    if (response.statusCode !== 200) throw new Error(`${url} returned ${response.statusCode}`);
    return text;
  }
}
