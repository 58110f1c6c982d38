// Interactive transactions. The leader holds them, or a reader if they are read-only. Other nodes
// forward each step.
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import * as Type from 'typebox';
import { CodedError, type ErrorCode } from '#base/errors.ts';
import { closedObject, count } from '#base/json/shapes.ts';
import { dataErrors } from '#http/openapi/route-errors.ts';
import { idempotencyHeader, redirected, results, statementsBody } from '#http/openapi/schemas.ts';
import { querySchema, resultParameters } from '#http/query-parameters.ts';
import { isTransactionId } from '#protocol/command.ts';
import { holderOf } from '#protocol/forward.ts';
import { idempotencyKeyOf, parseJsonBody, runRequest, runStatements } from './statements.ts';

const stepErrors: readonly ErrorCode[] = [
  ...dataErrors,
  'leadership_lost',
  'transaction_ended',
  'transaction_conflict',
];

/** For a step. The data service requires the others, unless the transaction is read-only. */
const permissions = ['query'] as const;

const params = Type.Object({ id: Type.String({ description: 'The id of the transaction.' }) });

const opened = closedObject(
  {
    id: Type.String(),
    idle_ms: count({ description: 'The idle timeout of the transaction.' }),
    total_ms: count({ description: 'The maximum duration of the transaction.' }),
    block_ms: Type.Optional(count({ description: 'How long it may block other writes.' })),
  },
  { description: 'The transaction is open.' },
);

const ended = closedObject(
  { state: Type.Enum(['committed', 'rolled_back']), raft_index: Type.Optional(Type.Integer()) },
  { description: 'The transaction has ended.' },
);

export const transactionRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'POST',
    url: '/db/transaction',
    config: {
      permissions: ['transaction', 'query', 'execute'],
      runsSql: true,
      mutates: true,
      errors: stepErrors,
    },
    schema: {
      summary: 'Opens an interactive transaction.',
      querystring: querySchema('concurrent', 'pretty', 'timeout', 'redirect'),
      response: { 200: opened, 301: redirected },
    },
    handler: async (request, reply) => {
      const concurrency = request.state.parameters.concurrent ? 'replayed' : undefined;
      return runRequest(reply, { kind: 'transaction-open', concurrency });
    },
  });

  app.route({
    method: 'POST',
    url: '/db/transaction/read-only',
    config: { permissions: ['query'], runsSql: true, errors: stepErrors },
    schema: {
      summary: 'Opens a transaction that reads from one snapshot, and does not hold the writer.',
      querystring: querySchema(
        'level',
        'freshness',
        'freshness_strict',
        'linearizable_timeout',
        'pretty',
        'timeout',
        'redirect',
      ),
      response: { 200: opened, 301: redirected },
    },
    handler: async (_request, reply) => runRequest(reply, { kind: 'read-begin' }),
  });

  app.route({
    method: 'POST',
    url: '/db/transaction/:id',
    config: {
      permissions,
      runsSql: true,
      mutates: true,
      rawBody: statementsBody,
      errors: [...stepErrors, 'statement_too_expensive'],
    },
    schema: {
      summary: 'Runs statements in a transaction. They see its earlier writes.',
      params,
      querystring: querySchema(...resultParameters, 'qualify_columns', 'timeout', 'redirect'),
      response: { 200: results, 301: redirected },
    },
    handler: async (request, reply) => {
      const id = requireTransactionId(request.params.id);
      const kind = holderOf(id) === undefined ? 'transaction-run' : 'query';
      return runStatements(reply, kind, await parseJsonBody(request), id);
    },
  });

  app.route({
    method: 'DELETE',
    url: '/db/transaction/:id',
    config: { permissions, runsSql: true, mutates: true, errors: stepErrors },
    schema: {
      summary: 'Rolls a transaction back.',
      params,
      querystring: querySchema('pretty', 'timeout', 'redirect'),
      response: { 200: ended, 301: redirected },
    },
    handler: async (request, reply) =>
      runRequest(reply, {
        kind: 'transaction-rollback',
        transactionId: requireTransactionId(request.params.id),
      }),
  });

  app.route({
    method: 'POST',
    url: '/db/transaction/:id/commit',
    config: {
      permissions,
      runsSql: true,
      mutates: true,
      errors: [...stepErrors, 'statement_too_expensive', 'key_reused', 'disk_full'],
    },
    schema: {
      summary: 'Commits a transaction. Repeating the request reports the outcome.',
      params,
      querystring: querySchema('pretty', 'timeout', 'redirect'),
      headers: idempotencyHeader,
      response: { 200: ended, 301: redirected },
    },
    handler: async (request, reply) =>
      runRequest(reply, {
        kind: 'transaction-commit',
        transactionId: requireTransactionId(request.params.id),
        idempotencyKey: idempotencyKeyOf(request),
      }),
  });
};

const requireTransactionId = (id: string): string => {
  if (isTransactionId(id) || holderOf(id) !== undefined) return id;
  throw new CodedError('transaction_ended', 'There is no such transaction');
};
