// The security headers of responses. helmet computes them once, because they never change.
import { IncomingMessage, type OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import helmet, { type HelmetOptions } from 'helmet';

const twoYearsSeconds = 63_072_000;

/** The headers for a response that may load only what `directives` allow, by lower-case name. */
export const securityHeadersFor = (
  directives: Readonly<Record<string, readonly string[]>>,
  crossOriginOpenerPolicy: HelmetOptions['crossOriginOpenerPolicy'] = false,
): OutgoingHttpHeaders => {
  const response = new ServerResponse(new IncomingMessage(new Socket()));
  helmet({
    contentSecurityPolicy: { useDefaults: false, directives },
    strictTransportSecurity: { maxAge: twoYearsSeconds },
    frameguard: { action: 'deny' },
    crossOriginOpenerPolicy,
    // These concern only obsolete browsers, and every header costs time on every response.
    originAgentCluster: false,
    dnsPrefetchControl: false,
    ieNoOpen: false,
    permittedCrossDomainPolicies: false,
    xssFilter: false,
  })(response.req, response, () => undefined);
  return { ...response.getHeaders(), 'cache-control': 'no-store' };
};

/** An API response is not a page: it may not load anything or be framed. */
export const securityHeaders = securityHeadersFor({
  'default-src': ["'none'"],
  'frame-ancestors': ["'none'"],
});
