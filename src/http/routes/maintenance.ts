// Maintenance on demand: snapshots, freeing disk space, and comparing the replicas.
import type { FastifyInstance, FastifyReply } from 'fastify';
import { CodedError } from '#errors.ts';
import { jsonType } from '#http/go-json.ts';
import { refusalError, sendJsonText, toJson } from './replies.ts';

export const maintenanceRoutes = async (app: FastifyInstance): Promise<void> => {
  app.route({
    method: 'POST',
    url: '/snapshot',
    config: { permissions: ['snapshot'], mutates: true },
    schema: {
      summary: 'Takes a snapshot on this node and compacts its log.',
      parameters: ['trailing_logs'],
      responses: { 200: 'none', 204: 'none' },
      errors: ['not_ready', 'storage_failed'],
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
    config: { permissions: ['snapshot'], mutates: true },
    schema: {
      summary: 'Deletes replaced databases on this node and checkpoints its WAL.',
      responses: { 200: 'reaped' },
      errors: ['not_ready'],
    },
    handler: async (_request, reply) => {
      const result = await app.services.backend.reap();
      if (result.kind === 'refused') throw refusalError(result, 'reap: ');
      const body = { snapshots_reaped: result.generations, wals_checkpointed: result.checkpoints };
      return reply.type(jsonType).send(`${toJson(body)}\n`);
    },
  });

  app.route({
    method: 'GET',
    url: '/consistency',
    config: { permissions: ['status'] },
    schema: {
      summary: 'Reports whether the replicas are known to be identical.',
      parameters: ['timeout', 'pretty'],
      responses: { 200: 'report' },
      errors: ['no_leader', 'not_leader', 'unreachable', 'timeout', 'not_ready', 'queue_full'],
    },
    handler: (_request, reply) => sendConsistencyReport(reply, false),
  });

  app.route({
    method: 'POST',
    url: '/consistency',
    config: { permissions: ['admin'], mutates: true },
    schema: {
      summary: 'Hashes the whole database on every node and compares the results.',
      parameters: ['timeout', 'pretty'],
      responses: { 200: 'report' },
      errors: ['no_leader', 'not_leader', 'unreachable', 'timeout', 'not_ready', 'queue_full'],
    },
    handler: (_request, reply) => sendConsistencyReport(reply, true),
  });
};

const sendConsistencyReport = async (
  reply: FastifyReply,
  hashContent: boolean,
): Promise<FastifyReply> => {
  const waitMs = Math.ceil(reply.request.state.parameters.timeoutMs);
  const result = await reply.server.services.backend.consistency(hashContent, waitMs);
  if (result.kind === 'refused') throw new CodedError(result.code, result.message);
  return sendJsonText(reply, result.report);
};
