// Serves the web console, which tools/bundle.mjs builds from src/console. Its files hold no data,
// so the login page needs no credentials. They are a fixed list: no request names a path on disk.

import { hash } from 'node:crypto';
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { LRUCache } from 'lru-cache';
import { CodedError } from '#base/errors.ts';
import { hranaSocketConfig, hranaSocketHandler } from '#http/hrana/socket-session.ts';
import { empty, textOf } from '#http/openapi/schemas.ts';
import { securityHeadersFor } from '#http/plugins/security-headers.ts';

const consolePath = '/console/';
const htmlType = 'text/html; charset=utf-8';

/** By the path after `/console/`. */
const files = new Map([
  ['', { name: 'index.html', type: htmlType }],
  ['console.js', { name: 'console.js', type: 'text/javascript; charset=utf-8' }],
  ['console.css', { name: 'console.css', type: 'text/css; charset=utf-8' }],
  ['icon.svg', { name: 'icon.svg', type: 'image/svg+xml; charset=utf-8' }],
]);

const self = ["'self'"];
const none = ["'none'"];

/** The console may load its own files and call its own server. Text never becomes HTML or code. */
const pageHeaders = securityHeadersFor(
  {
    'default-src': none,
    'script-src': self,
    'style-src': self,
    'connect-src': self,
    'img-src': self,
    'font-src': ['data:'],
    'require-trusted-types-for': ["'script'"],
    'trusted-types': none,
    'frame-ancestors': none,
    'base-uri': none,
    'form-action': none,
  },
  { policy: 'same-origin' },
);

const link = textOf('A link to the console.', 'text/html');
const unchanged = empty('The cached copy is current.');

export const consoleRoutes: FastifyPluginAsyncTypebox = async (app) => {
  // Read on first use, because most API servers never serve the console.
  const contents = new LRUCache<string, { body: Buffer; etag: string }>({
    max: files.size,
    fetchMethod: async (name) => {
      const body = Buffer.from(await app.services.readConsoleFile(name));
      return { body, etag: `"${hash('sha256', body, 'base64url')}"` };
    },
  });

  const sendConsoleFile = async ({ state, headers }: FastifyRequest, reply: FastifyReply) => {
    const file = files.get(state.path.slice(consolePath.length));
    if (file === undefined) throw new CodedError('not_found', 'There is no such file');
    const { body, etag } = await contents.forceFetch(file.name);
    reply.headers(await pageHeaders);
    // Browsers must revalidate, because an upgraded node has a different console.
    reply.header('cache-control', 'no-cache').header('etag', etag);
    if (matchesEtag(headers['if-none-match'], etag)) return reply.code(304).send();
    return reply.type(file.type).send(body);
  };

  app.route({
    method: ['GET', 'HEAD'],
    url: '/',
    config: { permissions: [], anonymous: true, webSocket: hranaSocketConfig },
    schema: {
      summary: 'Redirects to the web console, or opens the WebSocket of a libSQL client.',
      response: { 302: link },
    },
    handler: async (_request, reply) => redirectToConsole(reply, 302, 'Found'),
    wsHandler: hranaSocketHandler,
  });

  app.route({
    method: ['GET', 'HEAD'],
    url: '/console',
    config: { permissions: [], anonymous: true },
    schema: {
      summary: 'Redirects to the web console.',
      response: { 301: link },
    },
    handler: async (_request, reply) => redirectToConsole(reply, 301, 'Moved Permanently'),
  });

  app.route({
    method: ['GET', 'HEAD'],
    url: '/console/',
    config: { permissions: ['ui'], anonymous: true },
    schema: {
      summary: 'The web console.',
      response: { 200: textOf('The page.', 'text/html'), 304: unchanged },
    },
    handler: sendConsoleFile,
  });

  app.route({
    method: ['GET', 'HEAD'],
    url: '/console/:id',
    config: { permissions: ['ui'], anonymous: true, errors: ['not_found'] },
    schema: {
      summary: 'A script, style sheet or image of the web console.',
      response: {
        200: textOf('The file.', 'text/css', 'text/javascript', 'image/svg+xml'),
        304: unchanged,
      },
    },
    handler: sendConsoleFile,
  });
};

/** The body is the one that rqlite sends. */
const redirectToConsole = (reply: FastifyReply, status: number, label: string): FastifyReply => {
  reply.code(status).header('location', consolePath).type(htmlType);
  return reply.send(`<a href="${consolePath}">${label}</a>.\n\n`);
};

/** Whether an If-None-Match header (RFC 9110, 13.1.2) names this version of a file. */
const matchesEtag = (header: string | undefined, etag: string): boolean =>
  (header ?? '').split(',').some((tag) => ['*', etag].includes(tag.trim().replace(/^W\//, '')));
