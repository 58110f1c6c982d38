// The webhook's HTTP client. It requires TLS 1.2 or newer, follows no redirects, and limits the
// time and size of responses. Errors never contain secrets.
import { createHmac } from 'node:crypto';
import type { ClientRequest, IncomingMessage } from 'node:http';
import { Agent, request as secureRequest } from 'node:https';
import type { WebhookSettings } from '#config/settings.ts';
import { CodedError } from '#errors.ts';
import { type FileSystem, readStart } from '#io/file-system.ts';
import { plainHttp } from '#io/plain-http.ts';
import { readPrivateFile } from '#io/private-path.ts';
import { jobChainBytes, withBoundedContext } from '#tls/secure-context.ts';
import { responseBytesMax, secretBytesMax } from './limits.ts';

/** Shorter keys can be guessed. */
const signatureKeyLengthMin = 32;

const readSecret = (path: string | undefined, files: FileSystem): string | undefined => {
  if (path === undefined) return undefined;
  const text = readPrivateFile(path, secretBytesMax, files).toString('utf8').trim();
  if (text !== '' && !/[^\x21-\x7e]/.test(text)) return text;
  throw new CodedError('config_invalid', `${path} does not contain a valid key`, {
    hint: 'Use one line of printable characters without spaces.',
  });
};

/** Enough for a long certificate chain. */
const pemBytesMax = 65_536;

const readPem = (path: string | undefined, files: FileSystem): string | undefined => {
  if (path === undefined) return undefined;
  return readStart(path, pemBytesMax, files, 'read-through-link').toString();
};

/** Sends to one receiver. */
export class WebhookClient {
  readonly #settings: WebhookSettings;
  readonly #agent: Agent;
  readonly #signatureKey: string | undefined;
  readonly #bearer: string | undefined;
  readonly #wallMs: () => number;

  /** Reads keys. @throws CodedError `config_invalid`, `file_permissions` */
  constructor(settings: WebhookSettings, files: FileSystem, wallMs: () => number) {
    const { tls, signatureKeyFile, bearerFile } = settings;
    this.#settings = settings;
    this.#wallMs = wallMs;
    this.#signatureKey = readSecret(signatureKeyFile, files);
    if ((this.#signatureKey?.length ?? signatureKeyLengthMin) < signatureKeyLengthMin) {
      throw new CodedError('config_invalid', `the key in ${signatureKeyFile} is too short`, {
        hint: `Use at least ${signatureKeyLengthMin} characters: openssl rand -hex 32.`,
      });
    }
    this.#bearer = readSecret(bearerFile, files);
    const key = tls.key === undefined ? undefined : readPrivateFile(tls.key, pemBytesMax, files);
    const options = {
      ca: readPem(tls.ca, files),
      cert: readPem(tls.certificate, files),
      key: key?.toString('utf8'),
      servername: tls.serverName,
    };
    const tlsOptions = Object.fromEntries(
      Object.entries(options).filter(([, value]) => value !== undefined),
    );
    this.#agent = new Agent({
      keepAlive: true,
      maxSockets: 1,
      ...withBoundedContext({ minVersion: 'TLSv1.2', ...tlsOptions }, jobChainBytes),
    });
  }

  /** Resolves to an error message, or undefined for a 2xx response. */
  post(body: Buffer): Promise<string | undefined> {
    return new Promise((resolve) => {
      const { endpoint, transmitTimeoutMs } = this.#settings;
      const url = new URL(endpoint);
      const options = { method: 'POST', headers: this.#headers(body) };
      const request: ClientRequest =
        url.protocol === 'https:'
          ? secureRequest(url, { ...options, agent: this.#agent })
          : plainHttp.request(url, options);
      const finish = (problem: string | undefined): void => {
        clearTimeout(timer);
        resolve(problem);
      };
      const timer = setTimeout(() => {
        finish(`no response within ${transmitTimeoutMs} ms`);
        request.destroy();
      }, transmitTimeoutMs);
      request.on('error', (error) => finish(error.message === '' ? String(error) : error.message));
      request.on('response', (response: IncomingMessage) => {
        let bytes = 0;
        response.on('data', (chunk: Buffer) => {
          bytes += chunk.length;
          if (bytes > responseBytesMax) request.destroy();
        });
        response.on('error', () => undefined);
        const { statusCode = 0 } = response;
        response.on('close', () =>
          finish(
            statusCode >= 200 && statusCode < 300
              ? undefined
              : `the receiver returned ${statusCode}`,
          ),
        );
      });
      request.end(body);
    });
  }

  #headers(body: Buffer): Record<string, string> {
    const headers: Record<string, string> = {
      'Content-Type': 'application/json',
      'Content-Length': String(body.length),
    };
    if (this.#bearer !== undefined) headers['Authorization'] = `Bearer ${this.#bearer}`;
    if (this.#signatureKey === undefined) return headers;
    const seconds = Math.floor(this.#wallMs() / 1000);
    const signature = createHmac('sha256', this.#signatureKey)
      .update(`${seconds}.`)
      .update(body)
      .digest('hex');
    headers['X-Stockade-Signature'] = `t=${seconds},v1=${signature}`;
    return headers;
  }
}
