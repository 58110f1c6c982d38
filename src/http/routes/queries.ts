// Lists and cancels the requests that are running on this node, or on any member.
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import * as Type from 'typebox';
import { listedQueryFields } from '#base/json/cluster-overview.ts';
import { closedObject } from '#base/json/shapes.ts';
import { empty } from '#http/openapi/schemas.ts';
import { querySchema } from '#http/query-parameters.ts';
import { forwardKinds } from '#protocol/forward.ts';
import { refusalError, sendDone } from './replies.ts';

const runningQuery = closedObject({
  ...listedQueryFields,
  kind: Type.Unsafe<string>(Type.Enum(forwardKinds)),
  node: Type.Optional(Type.String({ description: 'With cluster: the member that has it.' })),
});

const queryList = closedObject(
  {
    queries: Type.Array(runningQuery),
    unanswered: Type.Optional(
      Type.Array(Type.String(), { description: 'With cluster: the members left out, if any.' }),
    ),
  },
  { description: 'The requests.' },
);

export const queriesRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'GET',
    url: '/queries',
    config: { permissions: ['status'] },
    schema: {
      summary: 'Lists running requests and open transactions, longest first.',
      querystring: querySchema('cluster', 'pretty'),
      response: { 200: queryList },
    },
    handler: async (request) => {
      if (request.state.parameters.cluster) {
        const { queries, unanswered } = await app.services.backend.overview();
        return { queries, ...(unanswered.length > 0 && { unanswered }) };
      }
      const queries = await app.services.backend.queries();
      return { queries: queries.toSorted((left, right) => right.ms - left.ms) };
    },
  });

  app.route({
    method: 'DELETE',
    url: '/queries/:id',
    config: {
      permissions: ['kill'],
      mutates: true,
      errors: ['not_found', 'not_killable', 'unreachable'],
    },
    schema: {
      summary: 'Cancels a running request or a listed transaction. What it has committed stays.',
      querystring: querySchema('cluster'),
      params: Type.Object({ id: Type.String({ description: 'The id in the list.' }) }),
      response: { 200: empty('The request was cancelled.') },
    },
    handler: async (request, reply) => {
      const { backend } = app.services;
      const { id } = request.params;
      const result = await (request.state.parameters.cluster
        ? backend.killAnywhere(id)
        : backend.kill(id));
      if (result.kind === 'refused') throw refusalError(result);
      return sendDone(reply);
    },
  });
};
