// /db/execute, /db/query and /db/request run SQL. /db/sql only checks it.
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { goJsonString } from '#http/go-json.ts';
import { readParameters, resultParameters } from '#http/openapi/parameters.ts';
import { dataErrors, writeErrors } from '#http/openapi/route-schema.ts';
import { type BodyFault, type Statements, statementsFromText } from '#http/parse-request.ts';
import { callerOf } from '#http/plugins/auth.ts';
import type { AuthorizationResult } from '#protocol/authorization.ts';
import {
  parseBody,
  parseJsonBody,
  queueStatements,
  requireValid,
  runStatements,
  sendResults,
} from './statements.ts';

export const dbRoutes = async (app: FastifyInstance): Promise<void> => {
  app.route({
    method: 'POST',
    url: '/db/execute',
    config: { permissions: ['execute'], mutates: true },
    schema: {
      summary: 'Runs writes through the Raft log.',
      parameters: [
        ...resultParameters,
        'transaction',
        'timeout',
        'redirect',
        'queue',
        'wait',
        'noleader',
      ],
      accepts: 'statementsOrText',
      idempotent: true,
      responses: { 200: 'results', 301: 'none', 408: 'error' },
      errors: [...dataErrors, ...writeErrors],
    },
    handler: (request, reply) =>
      request.state.parameters.queue
        ? queueStatements(reply, parseBody(request))
        : runStatements(reply, 'execute', parseBody(request)),
  });

  app.route({
    method: ['GET', 'POST'],
    url: '/db/query',
    config: { permissions: ['query'] },
    schema: {
      summary: 'Runs reads at the requested consistency level.',
      parameters: [
        'q',
        ...resultParameters,
        ...readParameters,
        'transaction',
        'timeout',
        'redirect',
      ],
      accepts: 'statementsOrText',
      responses: { 200: 'results', 301: 'none' },
      errors: dataErrors,
    },
    handler: (request, reply) => {
      const { q = '' } = request.state.parameters;
      const parsed = request.method === 'GET' ? statementsFromText(q) : parseBody(request);
      return runStatements(reply, 'query', parsed);
    },
  });

  app.route({
    method: 'POST',
    url: '/db/request',
    config: { permissions: ['query', 'execute'], mutates: true },
    schema: {
      summary: 'Runs reads and writes together, as one log entry if there is a write.',
      parameters: [...resultParameters, ...readParameters, 'transaction', 'timeout', 'redirect'],
      accepts: 'statements',
      idempotent: true,
      responses: { 200: 'results', 301: 'none' },
      errors: [...dataErrors, ...writeErrors],
    },
    handler: (request, reply) => runStatements(reply, 'request', parseJsonBody(request)),
  });

  app.route({
    method: ['GET', 'POST'],
    url: '/db/sql',
    config: { permissions: ['query'] },
    schema: {
      summary: 'Checks statements without running them.',
      parameters: ['q', 'pretty', 'timings'],
      accepts: 'statements',
      responses: { 200: 'statements' },
      errors: [
        'timeout',
        'queue_full',
        'not_ready',
        'replica_differs',
        'shutting_down',
        'result_too_large',
      ],
    },
    handler: checkStatements,
  });
};

/** rqlite shows its rewriting of statements here. Stockade reports them unchanged. */
const checkStatements = async (
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<FastifyReply> => {
  const { texts, statements } = requireValid(statementsToCheck(request));
  const results = await request.server.services.data.check(callerOf(request), {
    texts,
    statements,
  });
  const entries = statements.map(({ text }) => renderCheckResult(texts[text] ?? '', results[text]));
  return sendResults(reply, { json: Buffer.from(entries.join(',')), error: '', raftIndex: 0 });
};

const statementsToCheck = (request: FastifyRequest): Statements | BodyFault => {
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
