// The ways to send a repeatable pipeline (repeatable.ts): a request, and a call on a WebSocket.
//
// They are routes of their own, because a server that ignored the key would write twice.

import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import type { FastifyReply, FastifyRequest } from 'fastify';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { andThen } from '#base/io/awaitable.ts';
import { closedObject } from '#base/json/shapes.ts';
import { empty } from '#http/openapi/schemas.ts';
import { prepareError, stoppingError } from '#http/plugins/errors.ts';
import { querySchema } from '#http/query-parameters.ts';
import { inSlices } from '#service/time-slices.ts';
import { callSocketPath, callSubprotocol } from './call-messages.ts';
import { CallSocket } from './call-socket.ts';
import type { Defaults } from './data-client.ts';
import {
  currentMark,
  keySchema,
  markSchema,
  pipelineFrom,
  type RepeatableExchange,
  refusalOf,
  repeatableBody,
  serveRepeatable,
} from './repeatable.ts';
import {
  config,
  failed,
  HttpExchange,
  pipelineResults,
  type Sending,
  sendJson,
  transactionStatus,
} from './serve.ts';

const wholeNumber = (description: string) =>
  Type.Optional(Type.String({ description, title: 'a whole number', pattern: '^[0-9]{1,16}$' }));

const headers = Type.Object({
  'idempotency-key': keySchema,
  'stockade-mark': Type.Optional(markSchema),
  'stockade-repeat': Type.Optional(
    Type.Enum(['1'], { description: 'An earlier attempt may have run.' }),
  ),
  'stockade-attempt': wholeNumber('Counts the attempts with this key, from 1.'),
  'stockade-timeout-ms': wholeNumber("The time until the client's deadline."),
});

const refused = closedObject(
  {
    ...failed.properties,
    applied: Type.Enum(['no', 'unknown'], { description: 'Concerns only this attempt.' }),
    retry: Type.Boolean({ description: 'Whether another attempt may succeed.' }),
  },
  { description: 'The request failed as a whole. docs/reference/libsql.md has the codes.' },
);

const schema = {
  summary: 'Runs the requests of a libSQL client so that they can be repeated.',
  headers,
  body: repeatableBody,
  response: {
    200: closedObject(
      { ...pipelineResults.properties, state: Type.Optional(Type.String()) },
      { description: "One result for each request, as in Hrana's specification." },
    ),
    default: refused,
  },
};

const shellSchema = {
  ...schema,
  summary: "Like /v3/repeatable, on a stream that has the cluster's defaults, for the shell.",
  querystring: querySchema('level', 'timeout'),
  response: {
    200: closedObject(
      { ...schema.response[200].properties, transaction: Type.Optional(transactionStatus) },
      { description: 'One result for each request, and the state of the transaction after them.' },
    ),
    default: refused,
  },
};

const socketSchema = {
  summary: 'Opens a WebSocket for the requests of /v3/repeatable.',
  response: { 101: empty(`It has the subprotocol ${callSubprotocol}.`), default: refused },
};

/** Their errors are `{ message, code, error, applied, retry }`. */
export const repeatableRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.setErrorHandler(async (error, _request, reply) =>
    new RepeatableRequest(reply).fail(error, false),
  );

  app.post('/v3/repeatable', { config, schema }, (request, reply) =>
    serveRequest(new RepeatableRequest(reply), request.headers, request.body),
  );

  const shellRoute = { config: { ...config, runsSql: true }, schema: shellSchema };
  app.post('/db/repeatable', shellRoute, (request, reply) =>
    serveRequest(new RepeatableRequest(reply, 'cluster'), request.headers, request.body),
  );

  app.route({
    method: 'GET',
    url: callSocketPath,
    config,
    schema: socketSchema,
    preHandler: async (request) => checkHandshake(request),
    handler: () => Promise.reject(wrongHandshake()),
    wsHandler: (socket, request) => void new CallSocket(socket, request),
  });
};

const serveRequest = (
  exchange: RepeatableRequest,
  sent: Type.Static<typeof headers>,
  body: Type.Static<typeof repeatableBody>,
) => {
  const fields = {
    key: sent['idempotency-key'],
    mark: sent['stockade-mark'],
    isRepeat: sent['stockade-repeat'] !== undefined,
    number: numberFrom(sent['stockade-attempt']),
    timeoutMs: numberFrom(sent['stockade-timeout-ms']),
  };
  return andThen(inSlices(exchange.request.state.user, pipelineFrom(body)), (pipeline) =>
    serveRepeatable(exchange, fields, pipeline),
  );
};

const numberFrom = (header: string | undefined): number | undefined =>
  header === undefined ? undefined : Number(header);

const wrongHandshake = (): CodedError =>
  new CodedError(
    'bad_request',
    `This path takes only a WebSocket with the subprotocol ${callSubprotocol}`,
  );

/** @throws CodedError `bad_request`, `shutting_down` */
const checkHandshake = ({ headers: sent, server, state }: FastifyRequest): void => {
  const offered = sent['sec-websocket-protocol']?.split(',') ?? [];
  if (!offered.some((name) => name.trim() === callSubprotocol)) throw wrongHandshake();
  if (server.services.listener.isRetired(state.connection)) throw stoppingError();
};

class RepeatableRequest extends HttpExchange implements RepeatableExchange {
  readonly defaults: Defaults;

  constructor(reply: FastifyReply, defaults: Defaults = 'libsql') {
    super(reply);
    this.defaults = defaults;
  }

  get startedMs(): number {
    return this.request.state.startedMs;
  }

  override send(text: string): Sending {
    addMark(this.reply, currentMark(this.request));
    return super.send(text);
  }

  override sendInParts(pieces: AsyncIterable<string>): Promise<void> {
    addMark(this.reply, currentMark(this.request));
    return super.sendInParts(pieces);
  }

  /** After status 200, only a broken connection can tell the client that the attempt has failed. */
  breakOff(): void {
    if (this.reply.sent) this.reply.raw.destroy();
  }

  fail(error: unknown, mayBeApplied: boolean, mark?: string): Sending {
    const { reply } = this;
    const { status, body } = refusalOf(error, mayBeApplied, () => prepareError(reply, error));
    addMark(reply, mark);
    return sendJson(reply.code(status), body);
  }
}

const addMark = (reply: FastifyReply, mark: string | undefined): void => {
  if (mark !== undefined) reply.header('stockade-mark', mark);
};
