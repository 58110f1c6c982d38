// Lists and cancels the requests that are running in any of this node's API servers.
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import * as Type from 'typebox';
import { empty } from '#http/openapi/schemas.ts';
import { querySchema } from '#http/query-parameters.ts';
import { closedObject, count } from '#json/shapes.ts';
import { forwardKinds } from '#protocol/forward.ts';
import { refusalError, sendDone } from './replies.ts';

const runningQuery = closedObject({
  id: Type.String(),
  user: Type.String(),
  address: Type.String(),
  kind: Type.Enum(forwardKinds),
  text: Type.String(),
  statements: count(),
  ms: count(),
  state: Type.Enum([
    'waiting',
    'authorizing',
    'reading',
    'executing',
    'proposed',
    'forwarded',
    'sending',
  ]),
});

export const queriesRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'GET',
    url: '/queries',
    config: { permissions: ['status'] },
    schema: {
      summary: 'Lists running requests, longest first.',
      querystring: querySchema('pretty'),
      response: {
        200: closedObject({ queries: Type.Array(runningQuery) }, { description: 'The requests.' }),
      },
    },
    handler: async () => {
      const queries = await app.services.backend.queries();
      return { queries: queries.toSorted((left, right) => right.ms - left.ms) };
    },
  });

  app.route({
    method: 'DELETE',
    url: '/queries/:id',
    config: { permissions: ['kill'], mutates: true, errors: ['not_found', 'not_killable'] },
    schema: {
      summary: 'Cancels a running request. Nothing of it is applied.',
      params: Type.Object({ id: Type.String({ description: 'The id of the request.' }) }),
      response: { 200: empty('The request was cancelled.') },
    },
    handler: async (request, reply) => {
      const result = await app.services.backend.kill(request.params.id);
      if (result.kind === 'refused') throw refusalError(result);
      return sendDone(reply);
    },
  });
};
