// POST /db/load and POST /boot. As in rqlite, the first bytes of the body decide whether it is a
// database file or SQL text.
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { CodedError, type ErrorCode } from '#base/errors.ts';
import { socketIdleMsMin } from '#http/limits.ts';
import { empty, idempotencyHeader, redirected, results, textOf } from '#http/openapi/schemas.ts';
import { callerOf } from '#http/plugins/auth.ts';
import { querySchema } from '#http/query-parameters.ts';
import { objectionKindsFrom } from '#protocol/load-objections.ts';
import type { DataResult } from '#service/data-request.ts';
import { load } from '#service/load.ts';
import { redirectTo, remoteLeaderUrl, setServedBy, waitForLeader } from './replies.ts';
import { idempotencyKeyOf, sendResults } from './statements.ts';

const fileLoadErrors = [
  'body_too_large',
  'queue_full',
  'no_leader',
  'not_leader',
  'statement_refused',
  'unreachable',
  'timeout',
  'shutting_down',
  'not_ready',
  'database_locked',
  'disk_full',
  'storage_failed',
  'statement_too_expensive',
  'leadership_lost',
  'result_lost',
] as const satisfies readonly ErrorCode[];

const fileBody = textOf(
  'A database file or SQL text, optionally gzipped.',
  'application/octet-stream',
);

export const loadRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'POST',
    url: '/db/load',
    config: {
      permissions: ['load'],
      mutates: true,
      runsSql: true,
      streamsBody: true,
      rawBody: fileBody,
      errors: [...fileLoadErrors, 'key_reused', 'schema_changed'],
    },
    schema: {
      summary: 'Replaces the database with a file, or runs SQL text on it.',
      querystring: querySchema(
        'timings',
        'pretty',
        'redirect',
        'replace',
        'plan',
        'allow',
        'timeout',
      ),
      headers: idempotencyHeader,
      response: { 200: results, 301: redirected },
    },
    handler: loadDatabase,
  });

  app.route({
    method: 'POST',
    url: '/boot',
    config: {
      permissions: ['load'],
      mutates: true,
      streamsBody: true,
      rawBody: fileBody,
      errors: fileLoadErrors,
    },
    schema: {
      summary: 'Replaces the database of a single node with a file or a dump.',
      querystring: querySchema('allow', 'timeout'),
      response: { 200: empty('The database was replaced.') },
    },
    handler: boot,
  });
};

const loadDatabase = async (request: FastifyRequest, reply: FastifyReply): Promise<void> => {
  if (idempotencyKeyOf(request) !== undefined && request.state.parameters.plan !== 'step') {
    throw new CodedError(
      'bad_request',
      'A load cannot be deduplicated; send it without an Idempotency-Key',
    );
  }
  await waitForLeader(request);
  const leaderUrl = request.state.parameters.redirect ? remoteLeaderUrl(request) : undefined;
  if (leaderUrl !== undefined) return redirectTo(reply, leaderUrl);
  const { json, error, servedBy } = await loadBody(
    request,
    reply,
    request.state.parameters.replace,
  );
  if (error === '') setServedBy(reply, servedBy);
  return sendResults(reply, { json, error, raftIndex: 0 });
};

/** The file still goes through the log, so that nodes that join later receive it. */
const boot = async (request: FastifyRequest, reply: FastifyReply): Promise<void> => {
  const { backend } = request.server.services;
  await waitForLeader(request);
  if (backend.view.role !== 'leader') throw cannotBoot('not leader');
  const nodes = await backend.nodes(true, request.state.parameters.timeoutMs);
  if (nodes.length > 1) throw cannotBoot('not single-node');
  const { servedBy } = await loadBody(request, reply, true);
  return setServedBy(reply, servedBy).send();
};

const cannotBoot = (message: string): CodedError =>
  new CodedError('not_leader', message, {
    hint: 'Only a single node can be booted. Load a cluster with /db/load.',
  });

const loadBody = async (
  request: FastifyRequest,
  reply: FastifyReply,
  replace: boolean,
): Promise<DataResult> => {
  const { plan, timings, timeoutMs } = request.state.parameters;
  const list = request.state.parameters.allow;
  const allow = list === undefined ? [] : objectionKindsFrom(list);
  try {
    const idempotencyKey = idempotencyKeyOf(request);
    const options = { replace, plan, allow, timings, timeoutMs, idempotencyKey };
    const { services } = request.server;
    const result = await load(services, callerOf(request), readBody(request), options);
    if (result.warning !== '') {
      request.log.warn(result.warning);
      reply.header('x-stockade-warning', result.warning);
    }
    return result;
  } finally {
    request.socket.setTimeout(socketIdleMsMin);
  }
};

async function* readBody(request: FastifyRequest): AsyncGenerator<Buffer> {
  const truncated = (cause?: unknown): CodedError =>
    new CodedError('bad_request', 'The request body is incomplete', { applied: 'no', cause });
  try {
    // The connection must outlive an error, so that the response can be sent.
    for await (const chunk of request.raw.iterator({ destroyOnReturn: false })) {
      yield chunk as Buffer;
    }
  } catch (error) {
    throw truncated(error);
  }
  if (!request.raw.complete) throw truncated();
  // The connection is silent from here on. Each remaining phase has its own deadline.
  request.socket.setTimeout(0);
}
