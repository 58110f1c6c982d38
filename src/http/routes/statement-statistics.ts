// Shows and resets the statement statistics of the whole cluster.
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import * as Type from 'typebox';
import { statementStatisticsBody } from '#base/json/statement-statistics.ts';
import { querySchema } from '#http/query-parameters.ts';

const roundMs = (ms: number): number => Math.round(ms * 1000) / 1000;

export const statementStatisticsRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'GET',
    url: '/statements',
    config: { permissions: ['status'] },
    schema: {
      summary: 'Lists totals by user and statement for the cluster, most total time first.',
      querystring: querySchema('pretty'),
      response: { 200: statementStatisticsBody },
    },
    handler: async () => {
      const { statements, unanswered } = await app.services.backend.statistics();
      return {
        statements: statements.map(({ totalMs, longestMs, writerMs, ...counts }) => ({
          ...counts,
          total_ms: roundMs(totalMs),
          longest_ms: roundMs(longestMs),
          writer_ms: roundMs(writerMs),
        })),
        unanswered,
      };
    },
  });

  app.route({
    method: 'DELETE',
    url: '/statements',
    config: { permissions: ['admin'], mutates: true },
    schema: {
      summary: 'Resets the statement statistics of the cluster.',
      response: {
        200: Type.Pick(statementStatisticsBody, ['unanswered'], {
          description: 'All other members were reset.',
        }),
      },
    },
    handler: async () => ({ unanswered: await app.services.backend.resetStatistics() }),
  });
};
