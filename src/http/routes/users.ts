// The current user, and reloading the auth file.
import type { FastifyInstance } from 'fastify';
import { CodedError } from '#errors.ts';
import { principalOf } from '#http/plugins/auth.ts';
import { sendJson } from './replies.ts';

export const userRoutes = async (app: FastifyInstance): Promise<void> => {
  app.route({
    method: 'GET',
    url: '/whoami',
    config: { permissions: [] },
    schema: {
      summary: 'Returns the current user and its permissions.',
      parameters: ['pretty'],
      responses: { 200: 'user' },
    },
    handler: (request, reply) => {
      const { name, permissions } = principalOf(request);
      sendJson(reply, { user: name, permissions: [...permissions].sort() });
    },
  });

  app.route({
    method: 'POST',
    url: '/auth/reload',
    config: { permissions: ['admin'], mutates: true },
    schema: {
      summary: "Reloads this node's auth file. An invalid file changes nothing.",
      parameters: ['pretty'],
      responses: { 200: 'reload' },
      errors: ['auth_file_invalid'],
    },
    handler: async (request, reply) => {
      const result = await app.services.backend.reloadUsers(request.id);
      if (result.kind === 'kept') {
        // A missing or world-readable file is reported as invalid too.
        const isFileError = result.code !== 'not_ready' && result.code !== 'internal';
        throw new CodedError(isFileError ? 'auth_file_invalid' : result.code, result.message, {
          applied: 'no',
        });
      }
      const { added, removed, changed, revoked } = result.reload;
      return sendJson(reply, {
        added,
        removed,
        changed,
        revoked_tokens: revoked,
        connections_cut: result.cutOff,
      });
    },
  });
};
