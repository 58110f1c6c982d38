// GET /db/backup. Any node makes the backup itself. Unless `noleader` is given it first catches up
// with the leader, so a follower's backup is as recent as the leader's.
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { CodedError } from '#base/errors.ts';
import { redirected, textOf } from '#http/openapi/schemas.ts';
import { callerOf } from '#http/plugins/auth.ts';
import { sendStream } from '#http/plugins/responses.ts';
import { querySchema } from '#http/query-parameters.ts';
import { checkAccess } from '#service/caller.ts';
import { catchUp, redirectTo, remoteLeaderUrl, waitForLeader } from './replies.ts';

export const backupRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'GET',
    url: '/db/backup',
    config: {
      permissions: ['backup'],
      errors: [
        'no_leader',
        'not_leader',
        'unreachable',
        'timeout',
        'queue_full',
        'not_ready',
        'replica_differs',
        'disk_full',
        'storage_failed',
        'statement_too_expensive',
      ],
    },
    schema: {
      summary: 'Returns the whole database, as a file or as SQL.',
      querystring: querySchema(
        'fmt',
        'compress',
        'vacuum',
        'tables',
        'noleader',
        'redirect',
        'timeout',
      ),
      response: {
        200: textOf('The database.', 'application/octet-stream', 'application/sql'),
        301: redirected,
      },
    },
    handler: sendBackup,
  });
};

const sendBackup = async (request: FastifyRequest, reply: FastifyReply): Promise<unknown> => {
  const { backend } = request.server.services;
  const { format, vacuum, tables, compress, noLeader, redirect } = request.state.parameters;
  if (format !== 'file' && vacuum === true)
    throw new CodedError('bad_request', 'invalid backup format');
  // The length of these formats is not known in advance, and HTTP/1.0 has no chunked encoding.
  if (request.raw.httpVersion === '1.0' && (format === 'sql' || compress)) {
    throw new CodedError('bad_request', 'Over HTTP/1.0 a truncated backup would look complete', {
      hint: 'Use HTTP/1.1 (nginx: proxy_http_version 1.1).',
    });
  }
  reply.type(format === 'sql' ? 'application/sql' : 'application/octet-stream');
  if (!noLeader) {
    await waitForLeader(request);
    const leaderUrl = redirect ? remoteLeaderUrl(request) : undefined;
    if (leaderUrl !== undefined) return redirectTo(reply, leaderUrl);
    await catchUp(request);
  }
  if (backend.view.quarantined) {
    throw new CodedError('replica_differs', "This node's data differs from the other replicas");
  }
  const source = await backend.backup(
    { format: format === 'sql' ? 'sql' : 'file', vacuum: vacuum ?? true, tables, compress },
    noLeader,
  );
  const chunks = whileAllowed(reply, source.chunks);
  return sendStream(reply, { bytes: source.bytes, chunks, release: () => source.release() });
};

/** A download can take hours. It is cut off when its user loses access. */
async function* whileAllowed(
  reply: FastifyReply,
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    try {
      checkAccess(callerOf(reply.request), ['backup']);
    } catch {
      reply.raw.destroy();
      return;
    }
    yield chunk;
  }
}
