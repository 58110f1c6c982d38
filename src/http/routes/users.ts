// The current user, and reloading the auth file.
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import * as Type from 'typebox';
import { CodedError } from '#errors.ts';
import { principalOf } from '#http/plugins/auth.ts';
import { querySchema } from '#http/query-parameters.ts';
import { closedObject, count } from '#json/shapes.ts';

const names = Type.Immutable(Type.Array(Type.String()));

const reloaded = closedObject(
  { added: names, removed: names, changed: names, revoked_tokens: names, connections_cut: count() },
  { description: 'What has changed.' },
);

export const userRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'GET',
    url: '/whoami',
    config: { permissions: [] },
    schema: {
      summary: 'Returns the current user and its permissions.',
      querystring: querySchema('pretty'),
      response: {
        200: closedObject(
          { user: Type.String(), permissions: names },
          { description: 'The user of this request.' },
        ),
      },
    },
    handler: async (request) => {
      const { name, permissions } = principalOf(request);
      return { user: name, permissions: [...permissions].sort() };
    },
  });

  app.route({
    method: 'POST',
    url: '/auth/reload',
    config: { permissions: ['admin'], mutates: true, errors: ['auth_file_invalid'] },
    schema: {
      summary: "Reloads this node's auth file. An invalid file changes nothing.",
      querystring: querySchema('pretty'),
      response: { 200: reloaded },
    },
    handler: async (request) => {
      const result = await app.services.backend.reloadUsers(request.id);
      if (result.kind === 'kept') {
        // A missing or world-readable file is reported as invalid too.
        const isFileError = result.code !== 'not_ready' && result.code !== 'internal';
        throw new CodedError(isFileError ? 'auth_file_invalid' : result.code, result.message, {
          applied: 'no',
        });
      }
      const { added, removed, changed, revoked } = result.reload;
      return { added, removed, changed, revoked_tokens: revoked, connections_cut: result.cutOff };
    },
  });
};
