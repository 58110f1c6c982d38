// The fastify plugin for Hrana over HTTP, in JSON: the protocol of libSQL's clients and of the
// ORMs that use them. See docs/guides/orms.md.

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import type { FastifyReply } from 'fastify';
import * as Type from 'typebox';
import { isErrorCode } from '#base/errors.ts';
import { andThen } from '#base/io/awaitable.ts';
import { closedObject, count, nullable } from '#base/json/shapes.ts';
import { firstChunkBytes } from '#base/limits.ts';
import { statusOf } from '#http/error-response.ts';
import { empty } from '#http/openapi/schemas.ts';
import { prepareError } from '#http/plugins/errors.ts';
import { sendStream } from '#http/plugins/responses.ts';
import { querySchema } from '#http/query-parameters.ts';
import { inSlices } from '#http/time-slices.ts';
import type { Sliced } from '#protocol/sliced.ts';
import { type Baton, formatBaton, parseBaton } from './batons.ts';
import { DataClient, type Defaults } from './data-client.ts';
import { Interpreter, isFinalRollback } from './interpreter.ts';
import {
  type BatchStep,
  batchBody,
  cursorBody,
  executeBody,
  Failure,
  pipelineBody,
  requestFailure,
  requestFrom,
  requestsFrom,
  type StreamRequest,
  stepsFrom,
} from './messages.ts';
import { ExpiredBaton, Stream } from './stream.ts';

/** Writes and transactions need further permissions, which the data service checks in each call. */
const config = { permissions: ['query'], mutates: true, hrana: true } as const;

const failed = closedObject(
  { message: Type.String(), code: Type.String(), error: Type.String() },
  { description: 'The request failed as a whole. docs/reference/libsql.md has the codes.' },
);

const pipelineResults = closedObject(
  { baton: nullable(Type.String()), base_url: Type.Null(), results: Type.Array(Type.Object({})) },
  { description: "One result for each request, as in Hrana's specification." },
);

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
const transactionStatus = closedObject({
  state: Type.Enum(['none', 'open', 'ended']),
  idle_ms: Type.Optional(count()),
  total_ms: Type.Optional(count()),
  block_ms: Type.Optional(count()),
});
const shellSchema = {
  summary: "Runs Hrana's requests on a stream that has the cluster's defaults, for the shell.",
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

const streamExpired = new Failure(
  'STREAM_EXPIRED',
  "The stream has expired: its baton is unknown, already used or another user's, or the leader has changed. Nothing of this request ran; open a new stream",
);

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
        return serve(reply, opening, (interpreter, stream) =>
          interpreter.runPipeline(requests, () => stream.suspend().then(batonMembers)),
        );
      }),
    );
  }

  // The cluster's defaults have a route of their own, and not a parameter of `/v3/pipeline`. An
  // older node would ignore that parameter and turn foreign keys on, so that a DELETE could
  // cascade.
  app.post('/db/pipeline', { config, schema: shellSchema }, async ({ body }, reply) => {
    const { baton = null } = body;
    const requests = await converted(reply, requestsFrom(body.requests));
    const opening = { baton, mayBeExpired: false, defaults: 'cluster' } as const;
    return serve(reply, opening, (interpreter, stream) =>
      interpreter.runPipeline(requests, async () => {
        const status = JSON.stringify(stream.transactionStatus);
        return `"transaction":${status},${batonMembers(await stream.suspend())}`;
      }),
    );
  });

  app.post('/v3/cursor', { config, schema: cursorSchema }, async ({ body }, reply) => {
    const { baton = null } = body;
    const steps = await converted(reply, stepsFrom(body.batch));
    return serve(reply, { baton, mayBeExpired: false }, (interpreter, stream) =>
      cursorLines(stream, interpreter, steps),
    );
  });
};

const converted = <Result>({ request }: FastifyReply, conversion: Sliced<Result>) =>
  inSlices(request.state.user, conversion);

/** `base_url` would send the stream's next request to one node, past the client's load balancer. */
const batonMembers = (baton: Baton | null): string =>
  `"baton":${JSON.stringify(baton && formatBaton(baton))},"base_url":null`;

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
      yield `{${batonMembers(sentBaton)}}\n`;
    }
    yield unsent;
    unsent = '';
  }
  const baton = await stream.suspend(sentBaton);
  if (sentBaton === undefined) yield `{${batonMembers(baton)}}\n${unsent}`;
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
  serve(reply, { baton: null, mayBeExpired: false }, async function* (interpreter, stream) {
    let hasBegun = false;
    for await (const part of interpreter.run(request, true)) {
      if (part instanceof Failure) throw new FailedRequest(part);
      // No `type` precedes the fields here, so a brace replaces the comma before the first.
      yield hasBegun ? part : `{${part.slice(1)}`;
      hasBegun = true;
    }
    await stream.close();
    yield '}';
  });

/** How a request gets its stream. */
interface Opening {
  /** Null opens a new stream. */
  readonly baton: string | null;
  /** The request only rolls back, which must succeed on any baton. See `isFinalRollback`. */
  readonly mayBeExpired: boolean;
  readonly defaults?: Defaults;
}

/** Runs a request on its stream. `run` yields the body, and suspends the stream. */
const serve = async (
  reply: FastifyReply,
  { baton, mayBeExpired, defaults }: Opening,
  run: (interpreter: Interpreter, stream: Stream) => AsyncGenerator<string>,
): Promise<void> => {
  const client = new DataClient(reply.request, defaults);
  let stream: Stream;
  if (baton === null) stream = Stream.create(client);
  else if (mayBeExpired) stream = await resumeForRollback(client, parseBaton(baton));
  else stream = await Stream.resume(client, parseBaton(baton));
  let isComplete = false;
  try {
    const pieces = run(new Interpreter(stream, client), stream);
    isComplete = await sendPieces(reply, client, stream, pieces);
    return reply;
  } finally {
    // The client cannot continue this stream, whose transaction would block writes until it
    // expires.
    if (!isComplete) await stream.close();
  }
};

/** Like `Stream.resume`, but an expired baton gives a stream on which ROLLBACK succeeds. */
const resumeForRollback = async (client: DataClient, baton: Baton): Promise<Stream> => {
  try {
    const stream = await Stream.resume(client, baton);
    await stream.checkBaton();
    return stream;
  } catch (error) {
    if (error instanceof ExpiredBaton) return Stream.expired(client, streamExpired);
    throw error;
  }
};

/** Sends a small body at once, and streams a large one. Returns whether all of it was generated. */
const sendPieces = async (
  reply: FastifyReply,
  client: DataClient,
  stream: Stream,
  pieces: AsyncGenerator<string>,
): Promise<boolean> => {
  const head: string[] = [];
  if (await collectHead(pieces, head)) {
    sendJson(reply, head.join(''));
    return true;
  }
  // An expired baton needs status 400, and the status cannot change once streaming has begun.
  await stream.checkBaton();
  let isComplete = false;
  const handOver = async (text: string): Promise<Buffer> => {
    if (text.length > firstChunkBytes) {
      // Building this text has blocked the event loop, and encoding it will again. Requests that
      // arrived meanwhile go first. They take two turns of the loop to be read and handled.
      await nextTurn();
      await client.yieldTurn();
    }
    client.release(text.length);
    return Buffer.from(text);
  };
  async function* chunks(): AsyncGenerator<Buffer> {
    // The last piece may be a row of megabytes, which joining would copy once more. The pieces are
    // removed from `head`, which would otherwise keep them in memory for the whole response.
    yield handOver(head.splice(0, head.length - 1).join(''));
    yield handOver(head.pop() ?? '');
    for await (const piece of pieces) yield handOver(piece);
    isComplete = true;
  }
  reply.type('application/json');
  await sendStream(reply, { bytes: undefined, chunks: chunks(), release: () => undefined });
  // If the client left early, a read is still suspended, and would keep its reader's snapshot.
  await pieces.return(undefined);
  return isComplete;
};

/** Moves pieces to `head` until it is large. Returns whether they have ended. */
const collectHead = async (pieces: AsyncGenerator<string>, head: string[]): Promise<boolean> => {
  for (let length = 0; length <= firstChunkBytes; ) {
    const piece = await pieces.next();
    if (piece.done === true) return true;
    head.push(piece.value);
    length += piece.value.length;
  }
  return false;
};

/** The Go client shows only `error`, and the others read `message` and `code`. */
const sendFailure = (reply: FastifyReply, { message, code }: Failure): FastifyReply =>
  sendJson(reply, JSON.stringify({ message, code, error: `${code}: ${message}` }));

/**
 * Sends a Buffer, because fastify adds a charset to the media type of a string. `@libsql/client`
 * would then not recognize the type, and ignore the body of an error.
 */
const sendJson = (reply: FastifyReply, json: string): FastifyReply =>
  reply.type('application/json').send(Buffer.from(json));
