// Configures `@libsql/client` with a `fetch` function that finds the leader of a Stockade cluster,
// and repeats a request safely when a node fails.

import type { Outcome } from './call.ts';
import { Dispatcher } from './dispatcher.ts';
import type { ConnectionOptions } from './options.ts';
import { pipelineFrom } from './pipeline.ts';

/** A `Config` of `@libsql/client`. It shows no credential, so it is safe to log. */
export interface Connection {
  /** The first of `urls`. The client requires one, but `fetch` chooses where each request goes. */
  readonly url: string;
  readonly fetch: (request: Request) => Promise<Response>;
  /** Lifts the client's own limit, because a call that waited for it would have no deadline. */
  readonly concurrency: number;
}

/**
 * Returns a configuration for `@libsql/client`, for tools that take no client. Calls fail over, and
 * have the same codes, as with our `createClient`.
 *
 * @example
 * const db = drizzle({ connection: connection({ urls, token, ca }) });
 *
 * @throws TypeError with the code `OPTION_INVALID`
 */
export const connection = (options: ConnectionOptions): Connection => {
  const dispatcher = new Dispatcher(options);
  const fetch = async (request: Request): Promise<Response> => {
    // A client that asks for a later version of the protocol falls back to this one.
    if (!request.url.endsWith('/v2/pipeline')) return new Response(null, { status: 404 });
    return responseOf(await dispatcher.run(pipelineFrom(await request.text())));
  };
  const [{ origin: url }] = dispatcher.settings.urls;
  return { url, fetch, concurrency: Number.MAX_SAFE_INTEGER };
};

const responseOf = (outcome: Outcome): Response => {
  // The client calls only `json`, which spares it from parsing the results again. It is defined,
  // not assigned, because Hono replaces Response with a class whose methods are read-only.
  if ('results' in outcome)
    return Object.defineProperty(new Response(), 'json', {
      value: async () => outcome,
      writable: true,
    });
  const { code, message } = outcome;
  // The client makes a LibsqlError of a response with exactly this type, and any error status.
  const headers = { 'content-type': 'application/json' };
  return new Response(JSON.stringify({ code, message }), { headers, status: 500 });
};
