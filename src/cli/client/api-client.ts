// The HTTPS API client of the commands. It reuses connections, streams large bodies and converts
// failures to coded errors.

import type { Agent as HttpAgent, IncomingMessage } from 'node:http';
import { Agent, request as httpsRequest, type RequestOptions } from 'node:https';
import type { Readable } from 'node:stream';
import type { CommandInput } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { CodedError, type ErrorCode, isErrorCode } from '#errors.ts';
import { plainHttp } from '#io/plain-http.ts';
import { type ServerPlace, serverPlaceFrom } from './connection-options.ts';

/** A response whose body has not been read yet. */
export interface OpenAnswer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>;
  readonly body: Readable;
}

export interface Question {
  readonly method?: 'GET' | 'POST' | 'DELETE';
  readonly path: string;
  readonly body?: string | Readable;
  readonly type?: string;
  /** The idle timeout; 0 disables it. */
  readonly timeoutMs?: number;
}

/** The default idle timeout. */
const silenceMsMax = 120_000;

/** Limits how much of an error response is read. */
const errorBytesMax = 64 * 1024;

/** A client for one server. Do not use it after `close`. */
export class ApiClient {
  readonly place: ServerPlace;
  readonly #agent: Agent | HttpAgent;

  constructor(place: ServerPlace) {
    this.place = place;
    const kept = { keepAlive: true, maxSockets: 4 };
    this.#agent =
      place.url.protocol === 'https:'
        ? new Agent({
            ...kept,
            minVersion: 'TLSv1.2',
            ...(place.ca === undefined ? {} : { ca: place.ca }),
            ...(place.certificate ?? {}),
          })
        : new plainHttp.Agent(kept);
  }

  /**
   * Resolves for any status.
   *
   * @throws CodedError `unreachable`, `certificate_invalid`
   */
  open({ method, path, body, type, timeoutMs = silenceMsMax }: Question): Promise<OpenAnswer> {
    const { url, authorization } = this.place;
    const options: RequestOptions = {
      method: method ?? (body === undefined ? 'GET' : 'POST'),
      agent: this.#agent,
      timeout: timeoutMs,
      headers: {
        ...(authorization === undefined ? {} : { authorization }),
        ...(body === undefined ? {} : { 'content-type': type ?? 'application/json' }),
      },
    };
    return new Promise((resolve, reject) => {
      const fail = (error: Error): void => reject(notReached(url, error));
      const take = (answer: IncomingMessage): void =>
        resolve({ status: answer.statusCode ?? 0, headers: answer.headers, body: answer });
      const target = new URL(path, url);
      const asked =
        url.protocol === 'https:'
          ? httpsRequest(target, options, take)
          : plainHttp.request(target, options, take);
      asked.on('timeout', () => asked.destroy(new Error('the request timed out')));
      asked.on('error', fail);
      if (typeof body === 'object') {
        body.on('error', (error) => asked.destroy(error));
        body.pipe(asked);
      } else asked.end(body);
    });
  }

  /**
   * The body of a 2xx response.
   *
   * @throws CodedError the server's error
   */
  async ask(question: Question): Promise<string> {
    const answer = await this.openGood(question);
    const chunks: Buffer[] = [];
    for await (const chunk of answer.body) chunks.push(chunk as Buffer);
    return Buffer.concat(chunks).toString('utf8');
  }

  /**
   * A 2xx response.
   *
   * @throws CodedError the server's error
   */
  async openGood(question: Question): Promise<OpenAnswer> {
    const answer = await this.open(question);
    if (answer.status >= 200 && answer.status < 300) return answer;
    throw refusedBy(answer.status, await beginningOf(answer.body));
  }

  close(): void {
    this.#agent.destroy();
  }
}

const beginningOf = async (body: Readable): Promise<string> => {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of body) {
    chunks.push(chunk as Buffer);
    bytes += (chunk as Buffer).length;
    if (bytes > errorBytesMax) break;
  }
  return Buffer.concat(chunks).toString('utf8');
};

const certificateErrors: ReadonlySet<string> = new Set([
  'CERT_HAS_EXPIRED',
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'ERR_TLS_CERT_ALTNAME_INVALID',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'UNABLE_TO_GET_ISSUER_CERT',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
]);

const notReached = (url: URL, error: Error & { readonly code?: string }): CodedError =>
  certificateErrors.has(error.code ?? '')
    ? new CodedError(
        'certificate_invalid',
        `the certificate of ${url.host} is not trusted: ${error.message}`,
        { hint: 'Specify its CA with --ca FILE. No request was sent.', cause: error },
      )
    : new CodedError('unreachable', `${url.origin} cannot be reached: ${error.message}`, {
        hint: 'Check the address and that the node is running: stockade status',
        cause: error,
      });

const codeOfStatus = (status: number): ErrorCode => {
  if (status === 401) return 'unauthenticated';
  if (status === 403) return 'permission_denied';
  if (status === 404) return 'not_found';
  if (status === 503) return 'not_ready';
  return status < 500 ? 'bad_request' : 'internal';
};

const refusedBy = (status: number, text: string): CodedError => {
  let said: { readonly error?: unknown; readonly code?: unknown; readonly hint?: unknown } = {};
  try {
    said = (JSON.parse(text) as typeof said | null) ?? {};
  } catch {
    // rqlite returns errors as plain text.
  }
  const code =
    typeof said.code === 'string' && isErrorCode(said.code) ? said.code : codeOfStatus(status);
  const message = typeof said.error === 'string' ? said.error : text.trim().slice(0, 500);
  return new CodedError(code, message === '' ? `the server responded with status ${status}` : message, {
    ...(typeof said.hint === 'string' ? { hint: said.hint } : {}),
  });
};


/**
 * Runs `work` with a client for the connection options, and resolves to the exit code.
 *
 * @throws CodedError
 */
export const withClient = async (
  input: CommandInput,
  work: (client: ApiClient) => Promise<void>,
): Promise<number> => {
  const place = await serverPlaceFrom(input);
  const client = new ApiClient(place);
  try {
    await work(client);
    return exitCodes.done;
  } catch (error) {
    if (!(error instanceof CodedError) || error.code !== 'unauthenticated') throw error;
    throw new CodedError(error.code, error.message, { hint: place.whose, cause: error });
  } finally {
    client.close();
  }
};
