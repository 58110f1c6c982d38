// The security headers of responses. They never change, so @fastify/helmet computes them once, for
// an injected request. On the real routes it would parse its options again for every request.
import helmet, { type FastifyHelmetOptions } from '@fastify/helmet';
import fastify from 'fastify';

const twoYearsSeconds = 63_072_000;

/** The headers for a response that may load only what `directives` allow, by lower-case name. */
export const securityHeadersFor = async (
  directives: Readonly<Record<string, readonly string[]>>,
  crossOriginOpenerPolicy: FastifyHelmetOptions['crossOriginOpenerPolicy'] = false,
): Promise<Readonly<Record<string, string>>> => {
  // A slow machine must not fail the start.
  await using app = fastify({ pluginTimeout: 0 });
  await app.register(helmet, {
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
  });
  app.get('/', (_request, reply) => reply.header('cache-control', 'no-store').getHeaders());
  return (await app.inject('/')).json();
};

/** An API response is not a page: it may not load anything or be framed. */
export const apiSecurityHeaders = securityHeadersFor({
  'default-src': ["'none'"],
  'frame-ancestors': ["'none'"],
});
