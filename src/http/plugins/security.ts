// Protections that do not depend on the user: unambiguous requests, the Host check, CORS and the
// defence against cross-site request forgery.
import type { FastifyReply, FastifyRequest } from 'fastify';
import { CodedError } from '#base/errors.ts';

/** Whether a name belongs to this server. It is given in lower case, without port or brackets. */
export type KnownHosts = (host: string) => boolean;

/**
 * The checks that precede authentication. A preflight gets its headers here. Unknown routes also
 * end here, not in a not-found handler, so that their bodies are never read.
 *
 * @throws CodedError `bad_request`, `not_found`, `method_not_allowed`
 */
export const checkTarget = (reply: FastifyReply, hosts: KnownHosts): 'route' | 'preflight' => {
  const { request } = reply;
  const crossOrigin = isAllowedOrigin(request);
  if (crossOrigin) addCorsHeaders(reply);
  checkUnambiguous(request);
  checkHost(request, hosts);
  const isPreflight = crossOrigin && request.method === 'OPTIONS';
  if (!isPreflight && matchesRoute(request)) return 'route';
  const methods = methodsOfPath(request);
  if (methods === '') throw new CodedError('not_found', 'There is no such path');
  if (!isPreflight) {
    reply.header('allow', methods);
    throw new CodedError('method_not_allowed', `This path accepts only ${methods}`);
  }
  reply.headers({
    'access-control-allow-methods': methods,
    'access-control-allow-headers': 'Authorization, Content-Type, Idempotency-Key',
    'access-control-max-age': '600',
  });
  return 'preflight';
};

const isAllowedOrigin = ({ headers, server }: FastifyRequest): boolean =>
  headers.origin !== undefined && server.services.allowOrigins.has(headers.origin);

const addCorsHeaders = (reply: FastifyReply): void => {
  reply.headers({
    'access-control-allow-origin': reply.request.headers.origin,
    'access-control-expose-headers':
      'X-Request-Id, X-RQLITE-SERVED-BY, X-Stockade-Warning, X-Stockade-History, Retry-After',
    vary: 'Origin',
  });
};

const countHeader = (rawHeaders: readonly string[], name: string): number => {
  let count = 0;
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const headerName = rawHeaders[at];
    if (headerName?.length === name.length && headerName.toLowerCase() === name) count += 1;
  }
  return count;
};

/** Refuses requests that a proxy might read differently (RFC 9112, 3.2). */
const checkUnambiguous = ({ raw, url }: FastifyRequest): void => {
  const hostHeaders = countHeader(raw.rawHeaders, 'host');
  if (hostHeaders > 1 || (hostHeaders === 0 && raw.httpVersion !== '1.0')) {
    throw new CodedError('bad_request', 'A request must have exactly one Host header');
  }
  if (countHeader(raw.rawHeaders, 'authorization') > 1) {
    throw new CodedError('bad_request', 'A request may have at most one Authorization header');
  }
  if (!url.startsWith('/')) {
    throw new CodedError('bad_request', 'The request target must be a valid path');
  }
};

const hostPattern = /^(?:\[([^\]]+)\]|([^:]*[^:.])\.?)(?::\d*)?$/;

/** Stops DNS rebinding. That takes a browser, and browsers always send Host. */
const checkHost = ({ headers, socket, state }: FastifyRequest, hosts: KnownHosts): void => {
  // Health checks send all kinds of names, and the routes that they use are public.
  if (headers.host === undefined || state.config.anonymous === true) return;
  const match = hostPattern.exec(headers.host);
  const host = (match?.[1] ?? match?.[2] ?? '').toLowerCase();
  if (hosts(host) || socket.localAddress?.replace(/^::ffff:/, '') === host) return;
  throw new CodedError('bad_request', "The name in the Host header is not this server's", {
    hint: 'Use a name in its certificate, or add the name to http.allowHosts.',
  });
};

/** The router decodes escapes, but `/%64b/query` must not slip past a proxy's path rules. */
const matchesRoute = ({ state: { route, path } }: FastifyRequest): boolean =>
  route === path || (route !== undefined && matchesPattern(route, path));

const matchesPattern = (pattern: string, path: string): boolean => {
  const expected = pattern.split('/');
  const actual = path.split('/', expected.length + 1);
  return (
    actual.length === expected.length &&
    expected.every((part, at) => (part.startsWith(':') ? actual[at] !== '' : actual[at] === part))
  );
};

const methodsOfPath = ({ state: { path }, server }: FastifyRequest): string => {
  const routes = server.routeList.filter(({ url }) => matchesPattern(url, path));
  // As in the router, a literal path takes precedence over a pattern.
  const literal = routes.filter(({ url }) => url === path);
  return (literal.length > 0 ? literal : routes).flatMap(({ method }) => method).join(', ');
};

/**
 * Refuses requests that another site's page makes with its visitor's cached credentials. Browsers
 * label these with headers that a page cannot forge, so the Content-Type does not matter. Reads are
 * refused too, because their timing reveals something about the data.
 */
export const checkCrossSite = (request: FastifyRequest): void => {
  const { config, path } = request.state;
  const sensitive = config.mutates === true || request.method === 'POST' || path.startsWith('/db/');
  if (sensitive && isCrossSite(request) && !isAllowedOrigin(request)) {
    throw new CodedError('permission_denied', 'Requests from pages of other sites are refused', {
      hint: 'To allow a site, add its origin to http.allowOrigins.',
    });
  }
};

const isCrossSite = ({ headers }: FastifyRequest): boolean => {
  const site = headers['sec-fetch-site'];
  if (site !== undefined && site !== 'same-origin' && site !== 'none') return true;
  return headers.origin !== undefined && headers.origin !== `https://${headers.host}`;
};
