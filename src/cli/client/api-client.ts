// The HTTPS API client of the commands. It reuses connections, streams large bodies and converts
// failures to coded errors.

import { X509Certificate } from 'node:crypto';
import type { Agent as HttpAgent, IncomingMessage } from 'node:http';
import { Agent } from 'node:https';
import type { Readable } from 'node:stream';
import { CodedError, type ErrorCode, isErrorCode } from '#base/errors.ts';
import { readBounded } from '#base/io/file-streams.ts';
import { sendHttpRequest } from '#base/io/http-request.ts';
import { plainHttp } from '#base/io/plain-http.ts';
import { builtInAuthorityOf } from '#security/tls/certificate.ts';
import {
  type ConnectionOptions,
  resolveConnection,
  type ServerConnection,
} from './connection-options.ts';

/** A response whose body has not been read yet. */
export interface ApiResponse {
  readonly status: number;
  readonly body: IncomingMessage;
}

export interface ApiRequest {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'DELETE';
  readonly path: string;
  readonly body?: string | Readable;
  readonly type?: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** The idle timeout; 0 disables it. */
  readonly timeoutMs?: number;
  /** Closes the connection, which fails the request. */
  readonly signal?: AbortSignal | undefined;
}

/** The default idle timeout. */
const idleTimeoutMs = 120_000;
/**
 * The idle timeout for statements and backups. The server limits those itself, so this only has to
 * exceed the highest `db.statementDeadlineMs`.
 */
export const workTimeoutMs = 61 * 60_000;

/** Limits how much of an error response is read. */
const errorBytesMax = 64 * 1024;

/** A client for one server. Do not use it after `close`. */
export class ApiClient {
  readonly connection: ServerConnection;
  readonly #agent: Agent | HttpAgent;

  constructor(connection: ServerConnection) {
    this.connection = connection;
    const agentOptions = { keepAlive: true, maxSockets: 4 };
    this.#agent =
      connection.url.protocol === 'https:'
        ? new Agent({
            ...agentOptions,
            minVersion: 'TLSv1.2',
            ...(connection.ca === undefined ? {} : { ca: connection.ca }),
            ...(connection.certificate ?? {}),
          })
        : new plainHttp.Agent(agentOptions);
  }

  /**
   * Resolves for any status.
   *
   * @throws CodedError `unreachable`, `certificate_invalid`
   */
  async open(request: ApiRequest): Promise<ApiResponse> {
    const { method, path, body, type, timeoutMs = idleTimeoutMs, signal } = request;
    const { url, authorization } = this.connection;
    const response = await sendHttpRequest(new URL(path, url), {
      method: method ?? (body === undefined ? 'GET' : 'POST'),
      agent: this.#agent,
      body,
      timeoutMs,
      isIdleTimeout: true,
      signal,
      headers: {
        ...request.headers,
        ...(authorization === undefined ? {} : { authorization }),
        ...(body === undefined ? {} : { 'content-type': type ?? 'application/json' }),
      },
    }).catch((error: Error) => {
      throw connectionError(this.connection, error);
    });
    return { status: response.statusCode ?? 0, body: response };
  }

  /**
   * The body of a 2xx response.
   *
   * @throws CodedError the server's error
   */
  async request(request: ApiRequest): Promise<string> {
    const { body } = await this.openSuccessful(request);
    return Buffer.concat((await body.toArray()) as Buffer[]).toString('utf8');
  }

  /**
   * A 2xx response.
   *
   * @throws CodedError the server's error
   */
  async openSuccessful(request: ApiRequest): Promise<ApiResponse> {
    const response = await this.open(request);
    if (response.status >= 200 && response.status < 300) return response;
    throw responseError(response.status, String(await readBounded(response.body, errorBytesMax)));
  }

  close(): void {
    this.#agent.destroy();
  }
}

const certificateErrors: ReadonlySet<string> = new Set([
  'CERT_HAS_EXPIRED',
  'CERT_SIGNATURE_FAILURE',
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'ERR_TLS_CERT_ALTNAME_INVALID',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'UNABLE_TO_GET_ISSUER_CERT',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
]);

const isPeerCa = (pem: string): boolean => {
  try {
    return builtInAuthorityOf(new X509Certificate(pem).subject)?.kind === 'peer';
  } catch {
    return false;
  }
};

const certificateHint = (code: string | undefined, ca: string | undefined): string => {
  if (code === 'CERT_HAS_EXPIRED') return 'Renew it: see docs/guides/certificates.md.';
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') return 'Connect by a name that it has.';
  if (ca === undefined) return 'Specify its CA with --ca FILE.';
  const problem = isPeerCa(ca)
    ? 'That is the peer CA, which only nodes use'
    : 'Another CA issued it';
  return `${problem}: give --ca the cluster's client-ca.crt, or the https-ca.crt of stockade up.`;
};

const connectionError = (
  { url, ca }: ServerConnection,
  error: Error & { readonly code?: string },
): CodedError =>
  certificateErrors.has(error.code ?? '')
    ? new CodedError(
        'certificate_invalid',
        `the certificate of ${url.host} is not trusted: ${error.message}`,
        { hint: `${certificateHint(error.code, ca)} No request was sent.`, cause: error },
      )
    : new CodedError('unreachable', `${url.origin} cannot be reached: ${error.message}`, {
        hint: 'Check the URL, and that the node is running: stockade status',
        cause: error,
      });

/** What the routes of libSQL's protocol answer to a baton that is no longer valid. */
const expiredStreamCodes: readonly unknown[] = ['STREAM_EXPIRED', 'TRANSACTION_CLOSED'];

const codeOfStatus = (status: number): ErrorCode => {
  if (status === 401) return 'unauthenticated';
  if (status === 403) return 'permission_denied';
  if (status === 404) return 'not_found';
  if (status === 503) return 'not_ready';
  return status < 500 ? 'bad_request' : 'internal';
};

/** The error that a response with this status and body stands for. */
export const responseError = (status: number, text: string): CodedError => {
  let parsed: Readonly<
    Partial<Record<'error' | 'code' | 'hint' | 'applied' | 'statement', unknown>>
  > = {};
  try {
    parsed = (JSON.parse(text) as typeof parsed | null) ?? {};
  } catch {
    // rqlite returns errors as plain text.
  }
  const code =
    typeof parsed.code === 'string' && isErrorCode(parsed.code)
      ? parsed.code
      : codeOfStatus(status);
  const message = typeof parsed.error === 'string' ? parsed.error : text.trim().slice(0, 500);
  const { line, reason } = (parsed.statement ?? {}) as Record<'line' | 'reason', unknown>;
  return new CodedError(
    code,
    message === '' ? `the server responded with status ${status}` : message,
    {
      ...(expiredStreamCodes.includes(parsed.code) && { condition: 'stream-expired' }),
      ...(typeof parsed.hint === 'string' ? { hint: parsed.hint } : {}),
      ...(parsed.applied === 'no' || parsed.applied === 'unknown'
        ? { applied: parsed.applied }
        : {}),
      ...(typeof line === 'number' &&
        typeof reason === 'string' && { statement: { line, reason } }),
    },
  );
};

/**
 * Runs `work` with a client for the connection options.
 *
 * @throws CodedError
 */
export const withClient = async (
  options: ConnectionOptions,
  work: (client: ApiClient) => Promise<void>,
): Promise<void> => {
  const connection = await resolveConnection(options);
  const client = new ApiClient(connection);
  try {
    await work(client);
  } catch (error) {
    if (!(error instanceof CodedError) || error.code !== 'unauthenticated') throw error;
    throw new CodedError(error.code, error.message, {
      hint: connection.credentialsHint,
      cause: error,
    });
  } finally {
    client.close();
  }
};
