// Interactive transactions. The leader holds them, and other nodes forward each step to it.
import type { FastifyInstance } from 'fastify';
import { CodedError, type ErrorCode } from '#errors.ts';
import { resultParameters } from '#http/openapi/parameters.ts';
import { dataErrors } from '#http/openapi/route-schema.ts';
import { isTransactionId } from '#protocol/command.ts';
import { emptyRequest, parseJsonBody, runStatements } from './statements.ts';

const stepErrors: readonly ErrorCode[] = [...dataErrors, 'leadership_lost', 'transaction_ended'];

export const transactionRoutes = async (app: FastifyInstance): Promise<void> => {
  app.route({
    method: 'POST',
    url: '/db/transaction',
    config: { permissions: ['transaction', 'query', 'execute'], mutates: true },
    schema: {
      summary: 'Opens an interactive transaction.',
      parameters: ['pretty', 'timeout', 'redirect'],
      responses: { 200: 'transaction', 301: 'none' },
      errors: stepErrors,
    },
    handler: (_request, reply) => {
      return runStatements(reply, 'transaction-open', emptyRequest);
    },
  });

  app.route<{ Params: { id: string } }>({
    method: 'POST',
    url: '/db/transaction/:id',
    config: { permissions: ['transaction', 'query', 'execute'], mutates: true },
    schema: {
      summary: 'Runs statements in a transaction. They see its earlier writes.',
      parameters: [...resultParameters, 'qualify_columns', 'timeout', 'redirect'],
      accepts: 'statements',
      responses: { 200: 'results', 301: 'none' },
      errors: [...stepErrors, 'statement_too_expensive'],
    },
    handler: (request, reply) => {
      const id = requireTransactionId(request.params.id);
      return runStatements(reply, 'transaction-run', parseJsonBody(request), id);
    },
  });

  app.route<{ Params: { id: string } }>({
    method: 'DELETE',
    url: '/db/transaction/:id',
    config: { permissions: ['transaction', 'query', 'execute'], mutates: true },
    schema: {
      summary: 'Rolls a transaction back.',
      parameters: ['pretty', 'timeout', 'redirect'],
      responses: { 200: 'transactionEnd', 301: 'none' },
      errors: stepErrors,
    },
    handler: (request, reply) => {
      return runStatements(
        reply,
        'transaction-rollback',
        emptyRequest,
        requireTransactionId(request.params.id),
      );
    },
  });

  app.route<{ Params: { id: string } }>({
    method: 'POST',
    url: '/db/transaction/:id/commit',
    config: { permissions: ['transaction', 'query', 'execute'], mutates: true },
    schema: {
      summary: 'Commits a transaction. Repeating the request reports the outcome.',
      parameters: ['pretty', 'timeout', 'redirect'],
      idempotent: true,
      responses: { 200: 'transactionEnd', 301: 'none' },
      errors: [...stepErrors, 'statement_too_expensive', 'key_reused', 'disk_full'],
    },
    handler: (request, reply) => {
      return runStatements(
        reply,
        'transaction-commit',
        emptyRequest,
        requireTransactionId(request.params.id),
      );
    },
  });
};

const requireTransactionId = (id: string): string => {
  if (isTransactionId(id)) return id;
  throw new CodedError('transaction_ended', 'There is no such transaction');
};
