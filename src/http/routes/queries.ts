// Lists and cancels the requests that are running in any of this node's API servers.
import type { FastifyInstance } from 'fastify';
import { refusalError, sendDone, sendJson } from './replies.ts';

export const queriesRoutes = async (app: FastifyInstance): Promise<void> => {
  app.route({
    method: 'GET',
    url: '/queries',
    config: { permissions: ['status'] },
    schema: {
      summary: 'Lists running requests, longest first.',
      parameters: ['pretty'],
      responses: { 200: 'queries' },
    },
    handler: async (_request, reply) => {
      const queries = await app.services.backend.queries();
      return sendJson(reply, { queries: queries.toSorted((left, right) => right.ms - left.ms) });
    },
  });

  app.route<{ Params: { id: string } }>({
    method: 'DELETE',
    url: '/queries/:id',
    config: { permissions: ['kill'], mutates: true },
    schema: {
      summary: 'Cancels a running request. Nothing of it is applied.',
      responses: { 200: 'none' },
      errors: ['not_found', 'not_killable'],
    },
    handler: async (request, reply) => {
      const result = await app.services.backend.kill(request.params.id);
      if (result.kind === 'refused') throw refusalError(result);
      return sendDone(reply);
    },
  });
};
