// A real OpenID Connect server on loopback, whose keys a test can change and use.
import { generateKeyPairSync, type KeyObject, randomUUID, sign } from 'node:crypto';
import { once } from 'node:events';
import { Agent, createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import Provider, { type Adapter } from 'oidc-provider';
import { clusterIdFrom } from '#base/identity/names.ts';
import { sendRequest } from '#test/harness/request.ts';
import { createAuthority, issueHttps } from '#test/security/tls/test-pki.ts';

const audience = 'https://stockade.test';
const secret = 'the secret of every client';

interface SigningKey {
  readonly kid: string;
  readonly privateKey: KeyObject;
  readonly publicKey: KeyObject;
}

export const newSigningKey = (): SigningKey => ({
  kid: randomUUID(),
  ...generateKeyPairSync('rsa', { modulusLength: 2048 }),
});

const firstKey = newSigningKey();

export class OidcIssuer {
  readonly ca: string;
  readonly #server: Server;
  #handle: ReturnType<Provider['callback']> | undefined;
  #key = firstKey;
  /** The number of requests for its configuration or its keys. */
  fetches = 0;
  state: 'up' | 'failing' | 'silent' = 'up';
  /** How long it takes to respond. */
  delayMs = 0;
  /** Served in place of the provider's keys, which must have different IDs. */
  listedKeys: readonly SigningKey[] | undefined;

  private constructor() {
    const cluster = clusterIdFrom('0'.repeat(32));
    const authority = createAuthority({ cluster, kind: 'client' });
    const { certificate, key } = issueHttps({ cluster, authority, hosts: ['127.0.0.1'] });
    this.ca = authority.certificate;
    this.#server = createServer({ cert: certificate, key }, (request, response) => {
      if (request.method === 'GET') this.fetches += 1;
      // As behind a firewall with AWS's core rules.
      if (request.method === 'GET' && !request.headers['user-agent']) response.writeHead(403).end();
      else if (request.url === '/jwks' && this.listedKeys !== undefined) {
        const keys = this.listedKeys.map(({ kid, publicKey }) => ({
          ...publicKey.export({ format: 'jwk' }),
          kid,
        }));
        response.end(JSON.stringify({ keys }));
      } else if (this.state === 'up')
        setTimeout(() => void this.#handle?.(request, response), this.delayMs);
      else if (this.state === 'failing') response.writeHead(503).end();
    });
  }

  static async start(): Promise<OidcIssuer> {
    const issuer = new OidcIssuer();
    await once(issuer.#server.listen(0, '127.0.0.1'), 'listening');
    issuer.publish(issuer.#key);
    return issuer;
  }

  get url(): string {
    return `https://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  get key(): SigningKey {
    return this.#key;
  }

  /** Restarts the provider with these keys. It signs with the first. */
  publish(current: SigningKey, ...older: readonly SigningKey[]): void {
    this.#key = current;
    const keys = [current, ...older].map(({ kid, privateKey }) => ({
      ...privateKey.export({ format: 'jwk' }),
      kid,
    }));
    this.#handle = new Provider(this.url, {
      jwks: { keys },
      // Nothing is stored for these tokens.
      adapter: () => ({}) as Adapter,
      clients: ['billing', 'stranger'].map((client_id) => ({
        client_id,
        client_secret: secret,
        grant_types: ['client_credentials'],
        redirect_uris: [],
        response_types: [],
      })),
      ttl: { ClientCredentials: 3600 },
      features: {
        devInteractions: { enabled: false },
        clientCredentials: { enabled: true },
        resourceIndicators: {
          enabled: true,
          getResourceServerInfo: () => ({ scope: '', accessTokenFormat: 'jwt' }),
        },
      },
    }).callback();
  }

  /** Gets an access token as a client does. Its subject is the client. */
  async token(client = 'billing', resource = audience): Promise<string> {
    const port = Number(new URL(this.url).port);
    const { json, text } = await sendRequest(new Agent({ ca: this.ca }), port, '/token', {
      user: { name: client, password: secret },
      headers: { 'content-type': 'application/x-www-form-urlencoded' },
      body: new URLSearchParams({ grant_type: 'client_credentials', resource }).toString(),
    });
    const token = (json as { access_token?: string }).access_token;
    if (token === undefined) throw new Error(text);
    return token;
  }

  /** Signs claims that the provider would not issue. */
  sign(claims: object, kid = this.#key.kid): string {
    const exp = Date.now() / 1000 + 3600;
    const payload = { iss: this.url, aud: audience, sub: 'billing', exp, ...claims };
    const text = [{ alg: 'RS256', kid }, payload]
      .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
      .join('.');
    return `${text}.${sign('sha256', Buffer.from(text), this.#key.privateKey).toString('base64url')}`;
  }

  /** An entry for `signers` in the auth file. */
  signer(claims: Readonly<Record<string, string>>): object {
    return { issuer: this.url, audience, claims };
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }
}
