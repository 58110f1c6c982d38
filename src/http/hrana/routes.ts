// The fastify plugin for Hrana over HTTP, in JSON: the protocol of libSQL's clients and of the
// ORMs that use them. See docs/guides/orms.md.
import type { FastifyInstance, FastifyReply, FastifySchema } from 'fastify';
import { MemoryBudget } from '#http/memory-budget.ts';
import { bodyOf } from '#http/plugins/bodies.ts';
import { prepareError } from '#http/plugins/errors.ts';
import { resultBytesInFlightMax } from '#limits.ts';
import { DataClient } from './data-client.ts';
import { Interpreter, isFinalRollback } from './interpreter.ts';
import { Failure, parseCursor, parsePipeline } from './messages.ts';
import { Stream } from './stream.ts';

/** Writes and transactions need further permissions, which the stream checks per statement. */
const config = { permissions: ['query'], mutates: true } as const;

const probeSchema: FastifySchema = {
  summary: 'Tells a libSQL client that this version of Hrana is served.',
  hrana: true,
  responses: { 200: 'none' },
};
const pipelineSchema: FastifySchema = {
  summary: 'Runs the requests of a libSQL client on a stream.',
  hrana: true,
  accepts: 'pipeline',
  responses: { 200: 'pipeline' },
};
const cursorSchema: FastifySchema = {
  summary: 'Runs a batch of a libSQL client, and returns one line of JSON per entry.',
  hrana: true,
  accepts: 'cursor',
  responses: { 200: 'cursor' },
};

const streamExpired = new Failure(
  'STREAM_EXPIRED',
  "The stream has expired: its baton is unknown, already used or another user's, or the leader has changed. Nothing of this request ran; open a new stream",
);

export const hranaRoutes = async (app: FastifyInstance): Promise<void> => {
  const budget = new MemoryBudget(resultBytesInFlightMax);

  app.setErrorHandler((error, _request, reply) => {
    const { code, message } = prepareError(reply, error);
    const failure = new Failure(
      code === 'unauthenticated' ? 'UNAUTHORIZED' : code.toUpperCase(),
      message,
    );
    sendFailure(reply, failure);
  });

  for (const version of ['/v2', '/v3']) {
    // Clients may probe which versions are served.
    app.get(
      version,
      { config: { permissions: ['query'] }, schema: probeSchema },
      (_request, reply) => {
        reply.send();
      },
    );

    app.post(`${version}/pipeline`, { config, schema: pipelineSchema }, (request, reply) => {
      const { baton, requests } = parsePipeline(bodyOf(request));
      return serve(
        reply,
        budget,
        { baton, mayBeExpired: isFinalRollback(requests) },
        async (interpreter) => {
          return `,"results":[${await interpreter.runPipeline(requests)}]}`;
        },
      );
    });
  }

  app.post('/v3/cursor', { config, schema: cursorSchema }, (request, reply) => {
    const { baton, steps } = parseCursor(bodyOf(request));
    return serve(reply, budget, { baton, mayBeExpired: false }, async (interpreter) => {
      return `}\n${await interpreter.runCursor(steps)}`;
    });
  });
};

/** Runs a request on its stream. `run` returns the part of the body that follows `base_url`. */
const serve = async (
  reply: FastifyReply,
  budget: MemoryBudget,
  { baton, mayBeExpired }: { readonly baton: string | null; readonly mayBeExpired: boolean },
  run: (interpreter: Interpreter) => Promise<string>,
): Promise<FastifyReply> => {
  const client = new DataClient(reply.request, budget);
  let stream = await Stream.open(client, baton);
  if (mayBeExpired) stream ??= Stream.expired(client, streamExpired);
  if (stream === undefined) return sendFailure(reply.code(400), streamExpired);
  try {
    const rest = await run(new Interpreter(stream, client));
    const next = await stream.suspend();
    // Without a base URL, the client keeps using its load balancer.
    return sendJson(reply, `{"baton":${JSON.stringify(next)},"base_url":null${rest}`);
  } catch (error) {
    await stream.close();
    throw error;
  } finally {
    client.close();
  }
};

/** The Go client shows only `error`, and the others read `message` and `code`. */
const sendFailure = (reply: FastifyReply, { message, code }: Failure): FastifyReply =>
  sendJson(reply, JSON.stringify({ message, code, error: `${code}: ${message}` }));

/** fastify adds a charset for a string, and `@libsql/client` then ignores the body of an error. */
const sendJson = (reply: FastifyReply, json: string): FastifyReply =>
  reply.type('application/json').send(Buffer.from(json));
