// The fastify plugin for Hrana over HTTP, in JSON: the protocol of libSQL's clients and of the
// ORMs that use them. See docs/reference/libsql.md.

import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import type { FastifyReply } from 'fastify';
import * as Type from 'typebox';
import { isErrorCode } from '#base/errors.ts';
import { andThen } from '#base/io/awaitable.ts';
import { closedObject } from '#base/json/shapes.ts';
import { firstChunkBytes } from '#base/limits.ts';
import type { Sliced } from '#base/sliced.ts';
import { statusOf } from '#http/error-response.ts';
import { empty } from '#http/openapi/schemas.ts';
import { prepareError } from '#http/plugins/errors.ts';
import { querySchema } from '#http/query-parameters.ts';
import { inSlices } from '#service/time-slices.ts';
import { type Baton, formatBaton } from './batons.ts';
import { isFinalRollback } from './closing.ts';
import type { Interpreter } from './interpreter.ts';
import {
  type BatchStep,
  batchBody,
  cursorBody,
  executeBody,
  type Failure,
  pipelineBody,
  requestFailure,
  requestFrom,
  requestsFrom,
  type StreamRequest,
  stepsFrom,
} from './messages.ts';
import {
  batonMembers,
  config,
  failed,
  HttpExchange,
  pipelineResults,
  sendFailure,
  serve,
  streamExpired,
  transactionStatus,
} from './serve.ts';
import { ExpiredBaton, type Stream } from './stream.ts';

const probeSchema = {
  summary: 'Tells a libSQL client that this version of Hrana is served.',
  response: { 200: empty('It is served.'), default: failed },
};
const singleResult = closedObject(
  { result: Type.Object({}) },
  { description: "The result, as in Hrana's specification." },
);
const executeSchema = {
  summary: 'Runs one statement of a libSQL client on a new stream.',
  body: executeBody,
  response: { 200: singleResult, default: failed },
};
const batchSchema = {
  summary: 'Runs one batch of a libSQL client on a new stream.',
  body: batchBody,
  response: { 200: singleResult, default: failed },
};
const pipelineSchema = {
  summary: 'Runs the requests of a libSQL client on a stream.',
  body: pipelineBody,
  response: { 200: pipelineResults, default: failed },
};
const shellSchema = {
  summary:
    "Runs Hrana's requests on a stream that has the cluster's defaults, for the shell of 2.0.",
  querystring: querySchema('level', 'timeout'),
  body: pipelineBody,
  response: {
    200: closedObject(
      { ...pipelineResults.properties, transaction: transactionStatus },
      { description: 'One result for each request, and the state of the transaction after them.' },
    ),
    default: failed,
  },
};
/** Clients expect this media type, although only each line is JSON. */
const cursorEntries = {
  description: 'The baton, then the entries.',
  content: { 'application/json': { schema: Type.Unknown() } },
};
const cursorSchema = {
  summary: 'Runs a batch of a libSQL client, and returns one line of JSON per entry.',
  body: cursorBody,
  response: { 200: cursorEntries, default: failed },
};

/**
 * Serves `/v1`, `/v2`, `/v3` and `/db/pipeline`. From version 2 on, the error of a statement is
 * part of a response with status 200. A request that fails as a whole gets an error status and
 * `{ message, code, error }`, such as 400 and STREAM_EXPIRED for a baton that is not valid.
 */
export const hranaRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.setErrorHandler(async (error, _request, reply) => {
    if (error instanceof ExpiredBaton) return sendFailure(reply.code(400), streamExpired);
    if (error instanceof FailedRequest) return sendFailure(reply.code(error.status), error.failure);
    return sendFailure(reply, requestFailure(prepareError(reply, error)));
  });

  app.post('/v1/execute', { config, schema: executeSchema }, async ({ body }, reply) =>
    serveVersion1(reply, await converted(reply, requestFrom({ type: 'execute', stmt: body.stmt }))),
  );
  app.post('/v1/batch', { config, schema: batchSchema }, async ({ body }, reply) =>
    serveVersion1(reply, await converted(reply, requestFrom({ type: 'batch', batch: body.batch }))),
  );

  for (const version of ['/v2', '/v3']) {
    // Clients probe which versions are served, some without their token.
    app.get(
      version,
      { config: { permissions: [], anonymous: true, hrana: true }, schema: probeSchema },
      async (_request, reply) => reply.code(200).send(),
    );

    app.post(`${version}/pipeline`, { config, schema: pipelineSchema }, ({ body }, reply) =>
      andThen(converted(reply, requestsFrom(body.requests)), (requests) => {
        const opening = { baton: body.baton ?? null, mayBeExpired: isFinalRollback(requests) };
        return serve(new HttpExchange(reply), opening, (interpreter, stream) =>
          interpreter.runPipeline(requests, () => andThen(stream.suspend(), membersOf)),
        );
      }),
    );
  }

  // Like `/v3/pipeline`, but with the cluster's defaults instead of libSQL's.
  const shellRoute = { config: { ...config, runsSql: true }, schema: shellSchema };
  app.post('/db/pipeline', shellRoute, async ({ body }, reply) => {
    const { baton = null } = body;
    const requests = await converted(reply, requestsFrom(body.requests));
    const opening = { baton, mayBeExpired: false, defaults: 'cluster' } as const;
    return serve(new HttpExchange(reply), opening, (interpreter, stream) =>
      interpreter.runPipeline(requests, async () => {
        const status = JSON.stringify(stream.transactionStatus);
        return `"transaction":${status},${membersOf(await stream.suspend())}`;
      }),
    );
  });

  app.post('/v3/cursor', { config, schema: cursorSchema }, async ({ body }, reply) => {
    const { baton = null } = body;
    const steps = await converted(reply, stepsFrom(body.batch));
    return serve(new HttpExchange(reply), { baton, mayBeExpired: false }, (interpreter, stream) =>
      cursorLines(stream, interpreter, steps),
    );
  });
};

const converted = <Result>({ request }: FastifyReply, conversion: Sliced<Result>) =>
  inSlices(request.state.user, conversion);

const membersOf = (baton: Baton | null): string => batonMembers(baton && formatBaton(baton));

/**
 * Yields the body of a cursor. The protocol puts the baton in the first line, although it stands
 * for the state after the last step. A small result is buffered until that state is known. A large
 * one would take too much memory, so its baton is chosen in advance.
 */
async function* cursorLines(
  stream: Stream,
  interpreter: Interpreter,
  steps: readonly BatchStep[],
): AsyncGenerator<string> {
  let sentBaton: Baton | undefined;
  let unsent = '';
  for await (const entries of interpreter.runCursor(steps)) {
    unsent += entries.map((entry) => `${entry}\n`).join('');
    if (sentBaton === undefined) {
      if (unsent.length <= firstChunkBytes) continue;
      sentBaton = stream.batonBefore(interpreter.pendingSteps);
      yield `{${membersOf(sentBaton)}}\n`;
    }
    yield unsent;
    unsent = '';
  }
  const baton = await stream.suspend(sentBaton);
  if (sentBaton === undefined) yield `{${membersOf(baton)}}\n${unsent}`;
}

/**
 * The statuses of version 1. Other codes of libSQL get 400, because Django's backend would not
 * raise IntegrityError for a violated constraint with any other status.
 */
const statusOfLibsqlCode: Readonly<Record<string, number>> = {
  UNAUTHORIZED: 401,
  OUTCOME_UNKNOWN: 500,
  SQLITE_BUSY: 503,
  SQLITE_FULL: 507,
};

/** Carries the failure of a request of version 1 to the error handler. */
class FailedRequest extends Error {
  readonly failure: Failure;
  readonly status: number;

  constructor(failure: Failure) {
    super(failure.message);
    const ownCode = failure.code.toLowerCase();
    this.failure = failure;
    this.status = isErrorCode(ownCode)
      ? statusOf(ownCode)
      : (statusOfLibsqlCode[failure.code] ?? 400);
  }
}

/** Version 1 has a stream for each request, and reports a failure by its status. */
const serveVersion1 = (reply: FastifyReply, request: StreamRequest): Promise<void> =>
  serve(new HttpExchange(reply), { baton: null, mayBeExpired: false }, (interpreter, stream) =>
    interpreter.runAlone(request, (failure) => {
      if (failure !== undefined) throw new FailedRequest(failure);
      return stream.close();
    }),
  );
