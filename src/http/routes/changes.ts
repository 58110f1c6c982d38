// GET /db/changes: captured changes as server-sent events, from any node that captures them.
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import type { FastifyReply, FastifyRequest } from 'fastify';
import * as Type from 'typebox';
import { textOf } from '#http/openapi/schemas.ts';
import { callerOf, principalOf } from '#http/plugins/auth.ts';
import { sendStream } from '#http/plugins/responses.ts';
import { querySchema } from '#http/query-parameters.ts';

const lastEventId = Type.String({
  description: 'Sent by a client that reconnects. It takes precedence over from.',
  title: 'the ID of an event, or a log index',
  pattern: '^(\\d{1,15}(-[0-9a-z]{1,32})?)?$',
});

export const changesRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'GET',
    url: '/db/changes',
    config: {
      permissions: ['changes'],
      errors: [
        'changes_off',
        'changes_gone',
        'not_ready',
        'queue_full',
        'replica_differs',
        'timeout',
        'shutting_down',
        'storage_failed',
        'killed',
      ],
    },
    schema: {
      summary: 'Streams changed rows as server-sent events.',
      querystring: querySchema('from', 'history', 'tables'),
      headers: Type.Object({ 'last-event-id': Type.Optional(lastEventId) }),
      response: { 200: textOf('The events.', 'text/event-stream') },
    },
    handler: streamChanges,
  });
};

const streamChanges = async (request: FastifyRequest, reply: FastifyReply): Promise<void> => {
  const { socket, state } = request;
  const source = await request.server.services.changes.open({
    caller: callerOf(request),
    ...lastSeen(request),
    history: state.parameters.history,
    tables: state.parameters.tables,
  });
  if (principalOf(request).limits.audit_reads === true)
    request.server.services.readAudit.recordSubscription(
      callerOf(request),
      state.parameters.tables,
    );
  // The server tolerates half-closed connections, but here that means the subscriber has left.
  const disconnect = (): void => {
    socket.destroy();
  };
  if (socket.readableEnded) disconnect();
  socket.once('end', disconnect);
  // nginx would otherwise hold events back until its buffer is full.
  reply.type('text/event-stream').header('x-accel-buffering', 'no');
  reply.header('x-stockade-history', source.history);
  await sendStream(reply, source);
  socket.off('end', disconnect);
};

const lastSeen = ({ headers, state }: FastifyRequest) => {
  const [index = '', historyOfId] = String(headers['last-event-id'] ?? '').split('-');
  if (index !== '') return { after: Number(index), historyOfId };
  const { from } = state.parameters;
  return { after: from === undefined ? undefined : Math.max(0, from - 1), historyOfId };
};
