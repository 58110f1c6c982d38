// The web console. Its files are a fixed list that is read at startup, so no request can name a
// path on disk.

import { createHash } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import type { FastifyHelmetOptions } from '@fastify/helmet';
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { CodedError } from '#errors.ts';
import { hranaSocketConfig, hranaSocketHandler } from '#http/hrana/socket-session.ts';
import { empty, textOf } from '#http/openapi/schemas.ts';
import type { ConsoleFiles } from '#http/plugins/context.ts';

const consolePath = '/console/';
const page = 'index.html';

export const consoleFileNames = [
  page,
  'console.css',
  'icon.svg',
  'main.js',
  'api.js',
  'backup.js',
  'cluster.js',
  'elements.js',
  'exact-json.js',
  'history.js',
  'present.js',
  'query.js',
  'schema.js',
  'split-statements.js',
] as const;

const contentTypes = {
  html: 'text/html; charset=utf-8',
  css: 'text/css; charset=utf-8',
  js: 'text/javascript; charset=utf-8',
  svg: 'image/svg+xml; charset=utf-8',
} as const;

const self = ["'self'"];
const none = ["'none'"];

/** The console may load its own files and call its own server. No inline code runs. */
const pageHeaders: FastifyHelmetOptions = {
  crossOriginOpenerPolicy: { policy: 'same-origin' },
  contentSecurityPolicy: {
    useDefaults: false,
    directives: {
      'default-src': none,
      'script-src': self,
      'style-src': self,
      'connect-src': self,
      'img-src': self,
      'frame-ancestors': none,
      'base-uri': none,
      'form-action': none,
    },
  },
};

/** Reads a UTF-8 text file. */
export type ReadConsoleFile = (path: string) => Promise<string>;

const contentTypeOf = (name: string): string =>
  Object.entries(contentTypes).find(([extension]) => name.endsWith(`.${extension}`))?.[1] ?? '';

export const readConsoleFiles = async (read: ReadConsoleFile): Promise<ConsoleFiles> => {
  const files = consoleFileNames.map(async (name) => {
    const body = await read(fileURLToPath(new URL(`../console/${name}`, import.meta.url)));
    const etag = `"${createHash('sha256').update(body).digest('base64url')}"`;
    return [name === page ? '' : name, { contentType: contentTypeOf(name), body, etag }] as const;
  });
  return new Map(await Promise.all(files));
};

const link = textOf('A link to the console.', 'text/html');
const unchanged = empty('The cached copy is current.');

export const consoleRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: ['GET', 'HEAD'],
    url: '/',
    config: { permissions: [], anonymous: true, webSocket: hranaSocketConfig },
    schema: {
      summary: 'Redirects to the web console, or opens the WebSocket of a libSQL client.',
      response: { 302: link },
    },
    handler: async (_request, reply) => redirectToConsole(reply, 302, 'Found'),
    wsHandler: hranaSocketHandler(),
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
    config: { permissions: ['ui'] },
    schema: {
      summary: 'The web console.',
      response: { 200: textOf('The page.', 'text/html'), 304: unchanged },
    },
    handler: sendConsoleFile,
  });

  app.route({
    method: ['GET', 'HEAD'],
    url: '/console/:id',
    config: { permissions: ['ui'], errors: ['not_found'] },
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
  reply.code(status).header('location', consolePath).type(contentTypes.html);
  return reply.send(`<a href="${consolePath}">${label}</a>.\n\n`);
};

const sendConsoleFile = async (
  { state, headers, server }: FastifyRequest,
  reply: FastifyReply,
): Promise<FastifyReply> => {
  const file = server.services.consoleFiles.get(state.path.slice(consolePath.length));
  if (file === undefined) throw new CodedError('not_found', 'There is no such file');
  reply.helmet(pageHeaders);
  // Browsers must revalidate, because an upgraded node has a different console.
  reply.header('cache-control', 'no-cache').header('etag', file.etag);
  if (matchesEtag(headers['if-none-match'], file.etag)) return reply.code(304).send();
  return reply.type(file.contentType).send(file.body);
};

/** Whether an If-None-Match header (RFC 9110, 13.1.2) names this version of a file. */
const matchesEtag = (header: string | undefined, etag: string): boolean =>
  (header ?? '').split(',').some((tag) => ['*', etag].includes(tag.trim().replace(/^W\//, '')));
