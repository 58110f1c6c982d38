// The webhook's HTTP client. It requires TLS 1.2 or newer, follows no redirects, and limits the
// time and size of responses. Errors never contain secrets.
import { createHmac } from 'node:crypto';
import { Agent } from 'node:https';
import { CodedError, messageOf } from '#base/errors.ts';
import { readBounded } from '#base/io/file-streams.ts';
import { type FileSystem, systemErrorCode } from '#base/io/file-system.ts';
import { RequestTimeout, sendHttpRequest } from '#base/io/http-request.ts';
import { readPrivateFile } from '#base/io/private-path.ts';
import { textOf } from '#base/text/decode.ts';
import { readCertificates, readClientPair } from '#config/data-directory/pem-files.ts';
import type { WebhookSettings } from '#config/settings.ts';
import { jobChainBytes, withBoundedContext } from '#security/tls/secure-context.ts';
import { responseBytesMax, secretBytesMax } from './limits.ts';

/** Shorter keys can be guessed. */
const signatureKeyLengthMin = 32;

const readSecret = (path: string | undefined, files: FileSystem): string | undefined => {
  if (path === undefined) return undefined;
  const text = textOf(readPrivateFile(path, secretBytesMax, files), path).trim();
  if (text !== '' && !/[^\x21-\x7e]/.test(text)) return text;
  throw new CodedError('config_invalid', `${path} does not contain a valid key`, {
    hint: 'Use one line of printable characters without spaces.',
  });
};

/** What the files of the settings held when they were last read. */
interface Credentials {
  readonly agent: Agent;
  readonly signatureKey: string | undefined;
  readonly bearer: string | undefined;
}

const readCredentials = (settings: WebhookSettings, files: FileSystem): Credentials => {
  const { tls, signatureKeyFile, bearerFile } = settings;
  const signatureKey = readSecret(signatureKeyFile, files);
  if ((signatureKey?.length ?? signatureKeyLengthMin) < signatureKeyLengthMin) {
    throw new CodedError('config_invalid', `the key in ${signatureKeyFile} is too short`, {
      hint: `Use at least ${signatureKeyLengthMin} characters: openssl rand -hex 32.`,
    });
  }
  const bearer = readSecret(bearerFile, files);
  const options = {
    ca: tls.ca && readCertificates(tls.ca, files),
    ...(tls.certificate && tls.key && readClientPair(tls.certificate, tls.key, files)),
    servername: tls.serverName,
  };
  const tlsOptions = Object.fromEntries(
    Object.entries(options).filter(([, value]) => value !== undefined),
  );
  const agent = new Agent({
    keepAlive: true,
    maxSockets: 1,
    ...withBoundedContext({ minVersion: 'TLSv1.2', ...tlsOptions }, jobChainBytes),
  });
  return { agent, signatureKey, bearer };
};

/** Why a request did not get a 2xx response. */
export interface PostFailure {
  /**
   * `unfinished`: the receiver ran out of time or closed the connection, which the size of the body
   * may have caused.
   */
  readonly kind: 'too-large' | 'unfinished' | 'other';
  readonly message: string;
}

/** By HTTP status or system error code. */
const failureKinds = new Map<number | string | undefined, PostFailure['kind']>([
  [413, 'too-large'],
  [408, 'unfinished'],
  [504, 'unfinished'],
  ['ECONNRESET', 'unfinished'],
  ['EPIPE', 'unfinished'],
]);

const failureOfStatus = (status: number): PostFailure | undefined =>
  status >= 200 && status < 300
    ? undefined
    : { kind: failureKinds.get(status) ?? 'other', message: `the receiver returned ${status}` };

const failureOfError = (error: unknown): PostFailure => ({
  kind: failureKinds.get(systemErrorCode(error)) ?? 'other',
  message: messageOf(error) || String(error),
});

/** Sends to one receiver, one request at a time. */
export class WebhookClient {
  readonly #settings: WebhookSettings;
  readonly #files: FileSystem;
  readonly #wallMs: () => number;
  #credentials: Credentials;
  /** The agent of the last request. A reload of the credentials must not interrupt that request. */
  #agentInUse: Agent | undefined;

  /** Reads keys. @throws CodedError `config_invalid`, `file_permissions` */
  constructor(settings: WebhookSettings, files: FileSystem, wallMs: () => number) {
    this.#settings = settings;
    this.#files = files;
    this.#wallMs = wallMs;
    this.#credentials = readCredentials(settings, files);
  }

  /** Reads keys and certificates again. @throws as the constructor, and keeps the previous ones */
  reload(): void {
    this.#credentials = readCredentials(this.#settings, this.#files);
  }

  /** Resolves to undefined for a 2xx response. After a failure, it reloads. */
  async post(body: Buffer): Promise<PostFailure | undefined> {
    const failure = await this.#send(body);
    if (failure === undefined) return undefined;
    try {
      // Receivers refuse an outdated secret with all kinds of statuses, or in the TLS handshake.
      this.reload();
      return failure;
    } catch (error) {
      return { ...failure, message: `${failure.message}, and ${messageOf(error)}` };
    }
  }

  async #send(body: Buffer): Promise<PostFailure | undefined> {
    const { agent } = this.#credentials;
    if (agent !== this.#agentInUse) this.#agentInUse?.destroy();
    this.#agentInUse = agent;
    const { endpoint, transmitTimeoutMs: timeoutMs } = this.#settings;
    const url = new URL(endpoint);
    let status: number | undefined;
    try {
      const response = await sendHttpRequest(url, {
        method: 'POST',
        headers: this.#headers(body),
        body,
        timeoutMs,
        ...(url.protocol === 'https:' && { agent }),
      });
      status = response.statusCode;
      await readBounded(response, responseBytesMax);
    } catch (error) {
      if (error instanceof RequestTimeout)
        return { kind: 'unfinished', message: `no response within ${timeoutMs} ms` };
      // A status counts even if its body breaks off.
      if (status === undefined) return failureOfError(error);
    }
    return failureOfStatus(status ?? 0);
  }

  #headers(body: Buffer): Record<string, string> {
    const { bearer, signatureKey } = this.#credentials;
    const headers: Record<string, string> = {
      'Content-Type': 'application/json',
      'Content-Length': String(body.length),
    };
    if (bearer !== undefined) headers['Authorization'] = `Bearer ${bearer}`;
    if (signatureKey === undefined) return headers;
    const seconds = Math.floor(this.#wallMs() / 1000);
    const signature = createHmac('sha256', signatureKey)
      .update(`${seconds}.`)
      .update(body)
      .digest('hex');
    headers['X-Stockade-Signature'] = `t=${seconds},v1=${signature}`;
    return headers;
  }
}
