// Turns errors into responses. Hooks and handlers throw, and the error handler chooses the format,
// so a plugin for another protocol can install its own handler and still use `prepareError`.
import { randomUUID } from 'node:crypto';
import { STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { CodedError } from '#base/errors.ts';
import { headerBytesMax, headersMax } from '#base/limits.ts';
import {
  type ErrorResponse,
  errorResponse,
  errorResponseFrom,
  renderErrorBody,
} from '#http/error-response.ts';
import { jsonType } from '#http/go-json.ts';
import { apiSecurityHeaders } from './security-headers.ts';

/** An error that carries its exact response, for cases that a CodedError cannot express. */
export class HttpError extends Error {
  readonly response: ErrorResponse;

  constructor(response: ErrorResponse) {
    super(response.message);
    this.response = response;
  }
}

/** The refusal of new work by a node that is stopping. */
export const stoppingError = (): CodedError =>
  new CodedError('shutting_down', 'This node is stopping and takes no new requests');

export const registerErrorHandler = (app: FastifyInstance): void => {
  app.setErrorHandler(async (error, request, reply) => {
    const response = prepareError(reply, error);
    return reply.type(jsonType).send(renderErrorBody(response, request.id));
  });
};

/** Logs an unexpected error under `id`, and returns what the client is told. */
export const reportError = (
  { server, state }: FastifyRequest,
  id: string,
  error: unknown,
): ErrorResponse => {
  const response = responseFor(error);
  // The data service has logged the errors whose outcome it reports.
  const unexpected =
    response.code === 'internal' && response.applied === undefined && !(error instanceof HttpError);
  if (unexpected) server.services.onFault(id, error);
  if (state.config.mutates !== true) return { ...response, applied: undefined };
  return { ...response, applied: response.applied ?? (unexpected ? 'unknown' : 'no') };
};

/** Like `reportError`, and sets the status and headers. */
export const prepareError = (reply: FastifyReply, error: unknown): ErrorResponse => {
  const { request } = reply;
  const response = reportError(request, request.id, error);
  request.state.errorCode = response.code;
  reply.code(response.status);
  if (response.status === 401) {
    // The scheme Basic would open the browser's own login box over the console.
    const scheme = reply.request.headers['sec-fetch-site'] === 'same-origin' ? 'Bearer' : 'Basic';
    reply.header('www-authenticate', `${scheme} realm="rqlite"`);
  }
  if (response.retryAfterSeconds !== undefined) {
    reply.header('retry-after', response.retryAfterSeconds);
  }
  return response;
};

const responseFor = (error: unknown): ErrorResponse => {
  if (error instanceof HttpError) return error.response;
  // fastify's own errors about a request carry a 4xx status.
  if (error instanceof Error && 'statusCode' in error && Number(error.statusCode) < 500) {
    return errorResponse('bad_request', error.message);
  }
  return errorResponseFrom(error);
};

/** Handles a request that Node's HTTP parser rejected, or whose headers timed out. */
export const handleClientError = ({ code }: { readonly code?: string }, socket: Socket): void => {
  if (code === 'ECONNRESET') socket.destroy();
  else if (code === 'ERR_HTTP_REQUEST_TIMEOUT') rejectSlowRequest(socket);
  else if (code === 'HPE_HEADER_OVERFLOW') rejectConnection(socket, 431, headersTooLarge);
  else rejectConnection(socket, 400, 'The request is not valid HTTP');
};

const headersTooLarge = `The URL and headers exceed ${headerBytesMax} bytes, or there are more than ${headersMax} headers. Send long statements in the body of a POST`;

export const rejectSlowRequest = (socket: Socket): void => {
  rejectConnection(socket, 408, 'The request took too long to arrive');
};

/** Without a request, no hook can add them. They are known before the server listens. */
let securityHeaders: readonly string[] = [];
void apiSecurityHeaders.then((headers) => {
  securityHeaders = Object.entries(headers).map(([name, value]) => `${name}: ${value}`);
});

/** Writes an error directly to a connection that cannot carry further requests, and closes it. */
export const rejectConnection = (socket: Socket, status: number, message: string): void => {
  if (socket.writableEnded) return;
  if (!socket.writable) {
    socket.destroy();
    return;
  }
  socket.on('error', () => socket.destroy());
  // Adding a 'data' listener makes Node detach its parser from the socket.
  socket.removeAllListeners('data');
  socket.on('data', () => socket.pause());
  const requestId = randomUUID();
  const body = renderErrorBody(errorResponse('bad_request', message), requestId);
  const head = [
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}`,
    `Content-Type: ${jsonType}`,
    `Content-Length: ${body.length}`,
    `X-Request-Id: ${requestId}`,
    'Connection: close',
    // HSTS is only for TLS (RFC 6797, 7.2).
    ...securityHeaders.filter((line) => 'encrypted' in socket || !line.startsWith('strict-')),
  ];
  socket.end(`${head.join('\r\n')}\r\n\r\n${body.toString()}`, () => socket.destroy());
};
