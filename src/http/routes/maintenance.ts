// Maintenance on demand: snapshots, freeing disk space, and comparing the replicas.
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import type { FastifyReply } from 'fastify';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { closedObject, count } from '#base/json/shapes.ts';
import { empty } from '#http/openapi/schemas.ts';
import { querySchema } from '#http/query-parameters.ts';
import { refusalError, sendJson, toJson } from './replies.ts';

const reaped = closedObject(
  { snapshots_reaped: count(), wals_checkpointed: count() },
  { description: 'What was freed.' },
);

const report = Type.Object(
  {
    leader: Type.String(),
    term: Type.Optional(count()),
    running: Type.Optional(Type.Boolean()),
    content_error: Type.Optional(Type.String()),
  },
  { description: 'docs/reference/http.md has the keys.', additionalProperties: true },
);

const reportErrors = [
  'no_leader',
  'not_leader',
  'unreachable',
  'timeout',
  'not_ready',
  'queue_full',
] as const;

export const maintenanceRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'POST',
    url: '/snapshot',
    config: { permissions: ['snapshot'], mutates: true, errors: ['not_ready', 'storage_failed'] },
    schema: {
      summary: 'Takes a snapshot on this node and compacts its log.',
      querystring: querySchema('trailing_logs'),
      response: {
        200: empty('A snapshot was taken.'),
        204: empty('Nothing has changed since the last one.'),
      },
    },
    handler: async (request, reply) => {
      const result = await app.services.backend.snapshot(request.state.parameters.trailingLogs);
      if (result.kind === 'refused') throw refusalError(result);
      return reply.code(result.made ? 200 : 204).send();
    },
  });

  app.route({
    method: 'POST',
    url: '/reap',
    config: { permissions: ['snapshot'], mutates: true, errors: ['not_ready'] },
    schema: {
      summary: 'Deletes replaced databases on this node and checkpoints its WAL.',
      response: { 200: reaped },
    },
    handler: async (_request, reply) => {
      const result = await app.services.backend.reap();
      if (result.kind === 'refused') throw refusalError(result, 'reap: ');
      const body = { snapshots_reaped: result.generations, wals_checkpointed: result.checkpoints };
      // rqlite ends this one with a newline, and never indents it.
      return sendJson(reply, Buffer.from(`${toJson(body)}\n`));
    },
  });

  app.route({
    method: 'GET',
    url: '/consistency',
    config: { permissions: ['status'], errors: reportErrors },
    schema: {
      summary: 'Reports whether the replicas are known to be identical.',
      querystring: querySchema('timeout', 'pretty'),
      response: { 200: report },
    },
    handler: async (_request, reply) => sendConsistencyReport(reply, false),
  });

  app.route({
    method: 'POST',
    url: '/consistency',
    config: { permissions: ['admin'], mutates: true, errors: reportErrors },
    schema: {
      summary: 'Hashes the whole database on every node and compares the results.',
      querystring: querySchema('timeout', 'pretty'),
      response: { 200: report },
    },
    handler: async (_request, reply) => sendConsistencyReport(reply, true),
  });
};

const sendConsistencyReport = async (
  reply: FastifyReply,
  hashContent: boolean,
): Promise<FastifyReply> => {
  const waitMs = Math.ceil(reply.request.state.parameters.timeoutMs);
  const result = await reply.server.services.backend.consistency(hashContent, waitMs);
  if (result.kind === 'refused') throw new CodedError(result.code, result.message);
  return sendJson(reply, result.report);
};
