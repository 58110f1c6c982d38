// One HTTPS request to a node.
import { type Agent, request } from 'node:https';

export interface HttpResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly bytes: Buffer;
  readonly text: string;
  /** The parsed body, or undefined if it is not JSON. */
  readonly json: unknown;
}

export interface RequestOptions {
  readonly method?: string;
  readonly body?: string | Buffer;
  readonly headers?: Readonly<Record<string, string>>;
  readonly user?: { readonly name: string; readonly password: string } | undefined;
  /** The longest silence. It starts again with every byte, unlike the timeout of a `signal`. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
  /** By default, loopback. */
  readonly host?: string;
}

/** Sends a request; the agent holds the CA. */
export const sendRequest = (
  agent: Agent,
  port: number,
  path: string,
  options: RequestOptions,
): Promise<HttpResponse> => {
  const { body, user, signal, host = '127.0.0.1', timeoutMs = 90_000 } = options;
  return new Promise((resolve, reject) => {
    const outgoing = request(
      {
        host,
        port,
        path,
        method: options.method ?? (body === undefined ? 'GET' : 'POST'),
        agent,
        timeout: timeoutMs,
        signal,
        headers: {
          ...(body === undefined ? {} : { 'content-type': 'application/json' }),
          ...options.headers,
        },
        ...(user === undefined ? {} : { auth: `${user.name}:${user.password}` }),
      },
      (response) => {
        const chunks: Buffer[] = [];
        response.on('data', (chunk: Buffer) => chunks.push(chunk));
        response.on('end', () => {
          const bytes = Buffer.concat(chunks);
          const text = bytes.toString();
          let json: unknown;
          try {
            json = JSON.parse(text);
          } catch {
            json = undefined;
          }
          const { statusCode: status = 0, headers } = response;
          resolve({ status, headers, bytes, text, json });
        });
        response.on('error', reject);
      },
    );
    outgoing.on('timeout', () => outgoing.destroy(new Error('no response in time')));
    outgoing.on('error', reject);
    outgoing.end(body);
  });
};
