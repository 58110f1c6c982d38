// The HTTP client for Consul and etcd, with time and size limits. It tries each endpoint in turn,
// then all of them once more after a pause.

import { messageOf } from '#base/errors.ts';
import { readBounded } from '#base/io/file-streams.ts';
import { sendHttpRequest } from '#base/io/http-request.ts';
import { lookUp, toLookupFunction } from '#base/io/name-lookup.ts';
import { withBoundedContext } from '#security/tls/secure-context.ts';

export interface StoreAccess {
  /** https://host:port, or http:// on loopback. */
  readonly endpoints: readonly string[];
  /** PEM. Defaults to the system's CAs. */
  readonly ca?: string;
  /** PEM of a client certificate and its key. */
  readonly cert?: string;
  readonly key?: string;
}

export interface StoreRequest {
  readonly method: 'GET' | 'PUT' | 'POST';
  /** Includes the query string. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string;
}

export interface StoreResponse {
  readonly status: number;
  readonly text: string;
}

const requestTimeoutMs = 3000;
const responseBytesMax = 1024 * 1024;
const rounds = 2;
const pauseMs = 250;

/**
 * Returns the first response with a status below 500, or else the last one, which has the reason.
 *
 * @throws Error with the last failure if no endpoint responded
 */
export const requestStore = async (
  access: StoreAccess,
  request: StoreRequest,
): Promise<StoreResponse> => {
  let reason = 'no endpoint is set';
  let failed: StoreResponse | undefined;
  for (let round = 0; round < rounds; round++) {
    if (round > 0) await new Promise((resolve) => setTimeout(resolve, pauseMs));
    for (const endpoint of access.endpoints) {
      try {
        const response = await sendRequest(endpoint, access, request);
        if (response.status < 500) return response;
        failed = response;
      } catch (error) {
        reason = `${endpoint}: ${messageOf(error)}`;
      }
    }
  }
  if (failed === undefined) throw new Error(reason);
  return failed;
};

/** The status and the store's own words. Those may contain keys, but not values or passwords. */
export const describeResponse = ({ status, text }: StoreResponse): string =>
  `${status} ${text.trim().slice(0, 300)}`;

const sendRequest = async (
  endpoint: string,
  { ca, cert, key }: StoreAccess,
  { method, path, headers, body }: StoreRequest,
): Promise<StoreResponse> => {
  const url = new URL(path, endpoint);
  const tls = { minVersion: 'TLSv1.2' as const, ca, cert, key };
  const response = await sendHttpRequest(url, {
    method,
    headers: body === undefined ? headers : { ...headers, 'content-type': 'application/json' },
    body,
    agent: false,
    lookup: toLookupFunction(lookUp),
    timeoutMs: requestTimeoutMs,
    ...(url.protocol === 'https:' && withBoundedContext(tls)),
  });
  const content = await readBounded(response, responseBytesMax);
  if (content.length > responseBytesMax) throw new Error('the response is too large');
  return { status: response.statusCode ?? 0, text: content.toString() };
};
