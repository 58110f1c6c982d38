// GET /db/changes: captured changes as server-sent events, from any node that captures them.
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { CodedError } from '#errors.ts';
import { callerOf } from '#http/plugins/auth.ts';
import { sendStream } from '#http/plugins/responses.ts';

export const changesRoutes = async (app: FastifyInstance): Promise<void> => {
  app.route({
    method: 'GET',
    url: '/db/changes',
    config: { permissions: ['changes'] },
    schema: {
      summary: 'Streams changed rows as server-sent events.',
      parameters: ['from', 'tables'],
      responses: { 200: 'events' },
      errors: [
        'changes_off',
        'changes_gone',
        'queue_full',
        'replica_differs',
        'timeout',
        'shutting_down',
        'storage_failed',
        'killed',
      ],
    },
    handler: streamChanges,
  });
};

const streamChanges = async (request: FastifyRequest, reply: FastifyReply): Promise<void> => {
  const { socket, state } = request;
  const source = await request.server.services.changes.open({
    caller: callerOf(request),
    after: lastSeenIndex(request),
    tables: state.parameters.tables,
  });
  // The server tolerates half-closed connections, but here that means the subscriber has left.
  const disconnect = (): void => {
    socket.destroy();
  };
  if (socket.readableEnded) disconnect();
  socket.once('end', disconnect);
  // nginx would otherwise hold events back until its buffer is full.
  reply.type('text/event-stream').header('x-accel-buffering', 'no');
  await sendStream(reply, source);
  socket.off('end', disconnect);
};

/** A reconnecting client sends Last-Event-ID, which takes precedence over `from`. */
const lastSeenIndex = ({ headers, state }: FastifyRequest): number | undefined => {
  const lastEventId = String(headers['last-event-id'] ?? '');
  if (/^\d{1,15}$/.test(lastEventId)) return Number(lastEventId);
  if (lastEventId !== '') throw new CodedError('bad_request', 'Last-Event-ID must be a log index');
  const { from } = state.parameters;
  if (Number.isNaN(from)) throw new CodedError('bad_request', 'from is not a valid integer');
  return from === undefined ? undefined : Math.max(0, from - 1);
};
