// /db/execute, /db/query and /db/request run SQL. /db/sql only checks it.

import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import type { FastifyReply, FastifyRequest } from 'fastify';
import * as Type from 'typebox';
import { andThen } from '#base/io/awaitable.ts';
import { closedObject } from '#base/json/shapes.ts';
import { itemsOfText, mapSliced } from '#base/sliced.ts';
import { goJsonString } from '#http/go-json.ts';
import { dataErrors, writeErrors } from '#http/openapi/route-errors.ts';
import {
  errorBody,
  idempotencyHeader,
  redirected,
  results,
  statementsBody,
  statementsOrTextBody,
} from '#http/openapi/schemas.ts';
import { type BodyFault, statementsFromText } from '#http/parse-request.ts';
import { callerOf } from '#http/plugins/auth.ts';
import { querySchema, readParameters, resultParameters } from '#http/query-parameters.ts';
import type { AuthorizationResult } from '#protocol/authorization.ts';
import type { Sql } from '#protocol/command.ts';
import { inSlices } from '#service/time-slices.ts';
import {
  parseBody,
  parseJsonBody,
  queueStatements,
  requireValid,
  runStatements,
  sendResults,
} from './statements.ts';

const checkResults = closedObject(
  {
    results: Type.Array(
      closedObject({
        original: Type.String(),
        rewritten: Type.Optional(Type.String()),
        error: Type.Optional(Type.String()),
      }),
    ),
    time: Type.Optional(Type.Number()),
  },
  { description: 'One result for each statement.' },
);

export const dbRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'POST',
    url: '/db/execute',
    config: {
      permissions: ['execute'],
      mutates: true,
      runsSql: true,
      rawBody: statementsOrTextBody,
      errors: [...dataErrors, ...writeErrors],
    },
    schema: {
      summary: 'Runs writes through the Raft log.',
      querystring: querySchema(
        ...resultParameters,
        'transaction',
        'timeout',
        'redirect',
        'queue',
        'wait',
        'noleader',
      ),
      headers: idempotencyHeader,
      response: {
        200: results,
        301: redirected,
        408: { ...errorBody, description: 'With queue and wait: the write is still queued.' },
      },
    },
    handler: (request, reply) =>
      andThen(parseBody(request), (parsed) =>
        request.state.parameters.queue
          ? queueStatements(reply, parsed)
          : runStatements(reply, 'execute', parsed),
      ),
  });

  app.route({
    method: ['GET', 'POST'],
    url: '/db/query',
    config: {
      permissions: ['query'],
      runsSql: true,
      rawBody: statementsOrTextBody,
      errors: dataErrors,
    },
    schema: {
      summary: 'Runs reads at the requested consistency level.',
      querystring: querySchema(
        'q',
        ...resultParameters,
        ...readParameters,
        'transaction',
        'timeout',
        'redirect',
      ),
      response: { 200: results, 301: redirected },
    },
    handler: (request, reply) => {
      const { q = '' } = request.state.parameters;
      const parsed = request.method === 'GET' ? statementsFromText(q) : parseBody(request);
      return andThen(parsed, (statements) => runStatements(reply, 'query', statements));
    },
  });

  app.route({
    method: 'POST',
    url: '/db/request',
    config: {
      permissions: ['query', 'execute'],
      mutates: true,
      runsSql: true,
      rawBody: statementsBody,
      errors: [...dataErrors, ...writeErrors],
    },
    schema: {
      summary: 'Runs reads and writes together, as one log entry if there is a write.',
      querystring: querySchema(
        ...resultParameters,
        ...readParameters,
        'transaction',
        'timeout',
        'redirect',
      ),
      headers: idempotencyHeader,
      response: { 200: results, 301: redirected },
    },
    handler: (request, reply) =>
      andThen(parseJsonBody(request), (parsed) => runStatements(reply, 'request', parsed)),
  });

  app.route({
    method: ['GET', 'POST'],
    url: '/db/sql',
    config: {
      permissions: ['query'],
      rawBody: statementsBody,
      errors: [
        'timeout',
        'queue_full',
        'not_ready',
        'replica_differs',
        'shutting_down',
        'result_too_large',
      ],
    },
    schema: {
      summary: 'Checks statements without running them.',
      querystring: querySchema('q', 'pretty', 'timings'),
      response: { 200: checkResults },
    },
    handler: checkStatements,
  });
};

/** rqlite shows its rewriting of statements here. Stockade reports them unchanged. */
const checkStatements = async (request: FastifyRequest, reply: FastifyReply): Promise<void> => {
  const { texts, statements } = requireValid(await statementsToCheck(request));
  const results = await request.server.services.data.check(callerOf(request), {
    texts,
    statements,
  });
  const rendering = mapSliced(
    statements,
    ({ text }) => renderCheckResult(texts[text] ?? '', results[text]),
    ({ text }) => itemsOfText(texts[text] ?? ''),
  );
  const entries = await inSlices(request.state.user, rendering);
  return sendResults(reply, { json: Buffer.from(entries.join(',')), error: '', raftIndex: 0 });
};

const statementsToCheck = async (request: FastifyRequest): Promise<Sql | BodyFault> => {
  if (request.method !== 'GET') return parseJsonBody(request);
  const { q } = request.state.parameters;
  return q === undefined ? { fault: 'query not specified' } : statementsFromText(q);
};

const renderCheckResult = (
  text: string,
  authorization: AuthorizationResult | undefined,
): string => {
  const fault = textErrorOf(authorization);
  const original = goJsonString(text);
  return fault === undefined
    ? `{"original":${original},"rewritten":${original}}`
    : `{"original":${original},"error":${goJsonString(fault)}}`;
};

/** Only errors in the text itself count: a missing table may be created later. */
const textErrorOf = (authorization: AuthorizationResult | undefined): string | undefined => {
  if (authorization?.kind === 'refused') return authorization.reason;
  if (authorization?.kind !== 'error') return undefined;
  return /syntax error|incomplete input|unrecognized token/.test(authorization.message)
    ? authorization.message
    : undefined;
};
