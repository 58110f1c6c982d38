// Sends every HTTP request of the server and the commands, except those of the AWS SDK. It follows
// no redirects.

import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import { request as httpsRequest, type RequestOptions } from 'node:https';
import type { Readable } from 'node:stream';
import { version } from '#base/version.ts';
import { plainHttp } from './plain-http.ts';

export interface HttpRequest extends Omit<RequestOptions, 'timeout' | 'headers'> {
  readonly headers?: OutgoingHttpHeaders;
  readonly body?: string | Buffer | Readable | undefined;
  /** Counts to the end of the response's body. 0 disables it. */
  readonly timeoutMs: number;
  /** `timeoutMs` limits only a silence, so that a transfer may take any time. */
  readonly isIdleTimeout?: boolean;
}

export class RequestTimeout extends Error {}

/** Some firewalls refuse a request without one. */
const userAgent = `stockade/${version}`;

/**
 * Resolves for any status. The caller must read or destroy the body, which fails in the same ways.
 *
 * @throws RequestTimeout, or the error of Node.js
 */
export const sendHttpRequest = (url: URL, request: HttpRequest): Promise<IncomingMessage> =>
  new Promise((resolve, reject) => {
    const { body, timeoutMs, isIdleTimeout = false, headers, ...options } = request;
    const send = url.protocol === 'http:' ? plainHttp.request : httpsRequest;
    const outgoing = send(url, {
      ...options,
      headers: { 'user-agent': userAgent, ...headers },
      ...(isIdleTimeout && { timeout: timeoutMs }),
    });
    let response: IncomingMessage | undefined;
    const expire = (): void => {
      const error = new RequestTimeout(`the request timed out after ${timeoutMs} ms`);
      (response ?? outgoing).destroy(error);
    };
    if (isIdleTimeout) outgoing.on('timeout', expire);
    else if (timeoutMs > 0) {
      const timer = setTimeout(expire, timeoutMs);
      outgoing.on('close', () => clearTimeout(timer));
    }
    outgoing.on('error', reject).on('response', (incoming: IncomingMessage) => {
      response = incoming;
      resolve(incoming);
    });
    if (typeof body === 'object' && 'pipe' in body)
      body.on('error', (error) => outgoing.destroy(error)).pipe(outgoing);
    else outgoing.end(body);
  });
