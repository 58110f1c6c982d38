// A server on loopback that answers each attempt at one call as a script says. It runs no SQL.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import {
  createServer as createPlainServer,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type Server,
  type ServerResponse,
} from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type WebSocket, WebSocketServer } from 'ws';

/** How a node refuses a request as a whole. */
export interface NodeError {
  readonly status: number;
  readonly code: string;
  readonly applied: 'no' | 'unknown';
  readonly retry: boolean;
}

export interface Script {
  /** By default the server is a leader whose certificate is valid. */
  readonly server?:
    | 'closed'
    | 'without TLS'
    | 'of another CA'
    | 'of another host'
    | 'with endless probes';
  /** It accepts sockets, and answers whatever has `warmUpText` apart from the script. */
  readonly hasSocket: boolean;
  /** One pipeline precedes the call. It succeeds, and gets `mark-0`. */
  readonly hasPrelude: boolean;
  /** No connection is accepted after the last reply. */
  readonly closesAtEnd: boolean;
  /**
   * A node's reply to attempt N has `mark-N`. Besides its errors, there are:
   *
   * - `ok`, `ok without a baton`: each statement succeeds. The second drops the open transaction.
   * - `reset`, `hang`: no response.
   * - `cut`, `cut without a length`: a part of `ok`, and the end of the connection.
   * - `proxy STATUS`, `proxy STATUS in JSON`: a response that is not a node's.
   *
   * On a socket, the end of the connection is that of the socket.
   */
  readonly replies: readonly (NodeError | string)[];
}

interface Received {
  readonly path: string | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
  readonly isOnSocket: boolean;
}

interface Answer {
  readonly reply: NodeError | string;
  readonly pipeline: string;
  /** That of its mark, if it has one. */
  readonly number?: number;
}

/** In the SQL with which a client makes itself open its sockets. */
export const warmUpText = 'warm-up';

interface StreamRequest {
  readonly type: string;
  readonly batch?: { readonly steps: readonly unknown[] };
}

/** How a node of 1.7 answers the handshake. */
export const noSocketResponse = 'HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n';

/** Well above what the buffers of two sockets hold. */
const probeBytesMax = 64 * 2 ** 20;

export class ScriptedServer implements Disposable {
  /** The requests of the call. */
  readonly attempts: Received[] = [];
  /** What the client has done wrong besides. */
  readonly faults: string[] = [];
  url = '';
  socketCallCount = 0;
  /** The longest stall of this process, during which a deadline passes and no reply is sent. */
  slowestMs = 0;
  readonly #script: Script;
  readonly #server: Server;
  readonly #sockets = new WebSocketServer({ noServer: true });
  readonly #ticker: NodeJS.Timeout;
  #preludeKey: unknown;

  private constructor(directory: string, script: Script) {
    const read = (name: string) => readFileSync(join(directory, 'n1', 'certs', name));
    this.#script = script;
    this.#server =
      script.server === 'without TLS'
        ? createPlainServer()
        : createServer({ cert: read('https.crt'), key: read('https.key') });
    this.#server.on('request', (request, response) => {
      this.#serve(request, response).catch(() => response.destroy());
    });
    this.#server.on('upgrade', (request, raw, head) => {
      if (!script.hasSocket) raw.on('error', () => undefined).end(noSocketResponse);
      else
        this.#sockets.handleUpgrade(request, raw, head, (one) => this.#serveSocket(one, request));
    });
    let tickMs = performance.now();
    this.#ticker = setInterval(() => {
      this.slowestMs = Math.max(this.slowestMs, performance.now() - tickMs);
      tickMs = performance.now();
    }, 10);
  }

  /** @param directory has the files of a cluster, whose first node lends its certificate */
  static async start(directory: string, script: Script): Promise<ScriptedServer> {
    const server = new ScriptedServer(directory, script);
    const host = script.server === 'of another host' ? '127.0.0.2' : '127.0.0.1';
    await once(server.#server.listen(0, host), 'listening');
    server.url = `https://${host}:${(server.#server.address() as AddressInfo).port}`;
    if (script.server === 'closed') server.#server.close();
    return server;
  }

  [Symbol.dispose](): void {
    clearInterval(this.#ticker);
    this.#server.close().closeAllConnections();
    for (const socket of this.#sockets.clients) socket.terminate();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { server, closesAtEnd } = this.#script;
    const { method, url: path, headers } = request;
    if (server?.startsWith('of another')) this.faults.push('an unverified server got a request');
    // A kept connection would outlive the server, and a request on it would count as sent.
    if (closesAtEnd) response.setHeader('connection', 'close');
    if (method === 'GET') return this.#serveProbe(request, response);
    const body = await text(request);
    sendReply(response, this.#answer({ path, headers, body, isOnSocket: false }));
  }

  /** Records each call as the request that it stands for. */
  #serveSocket(socket: WebSocket, { headers: { authorization } }: IncomingMessage): void {
    socket.on('error', () => undefined);
    socket.on('message', (message: Buffer) => {
      const [line = '', body = ''] = String(message).split('\n');
      const { id, abandon, ...head } = JSON.parse(line);
      if (abandon || socket.readyState !== socket.OPEN) return;
      this.socketCallCount += 1;
      const headers = {
        authorization,
        'idempotency-key': head.key,
        'stockade-attempt': String(head.attempt),
        'stockade-timeout-ms': String(head.timeout_ms),
        'stockade-mark': head.mark,
        'stockade-repeat': head.repeat === true ? '1' : undefined,
      };
      const answer = this.#answer({ path: '/v3/repeatable', headers, body, isOnSocket: true });
      sendOnSocket(socket, id, answer);
      if (!this.#server.listening && answer.reply !== 'hang') socket.close();
    });
  }

  #answer(received: Received): Answer {
    const { hasPrelude, closesAtEnd, replies } = this.#script;
    const { body, headers } = received;
    const key = headers['idempotency-key'];
    if (body.includes(warmUpText)) return { reply: 'ok', pipeline: body };
    if (hasPrelude && this.#preludeKey === undefined) {
      this.#preludeKey = key;
      return { reply: 'ok', pipeline: body, number: 0 };
    }
    if (key === this.#preludeKey) this.faults.push('two calls share a key');
    const isOver = this.attempts.length >= replies.length;
    const isOtherCall = key !== this.attempts[0]?.headers['idempotency-key'];
    if (isOver && isOtherCall && !body.includes('INSERT') && !body.includes('COMMIT'))
      return { reply: 'ok', pipeline: body, number: 0 };
    const number = this.attempts.push(received);
    if (closesAtEnd && number === replies.length) this.#server.close();
    return { reply: replies[number - 1] ?? 'proxy 400', pipeline: body, number };
  }

  async #serveProbe({ headers }: IncomingMessage, response: ServerResponse): Promise<void> {
    if (headers.authorization !== undefined) this.faults.push('a probe has the token');
    const chunk = Buffer.alloc(2 ** 16);
    for (let sent = 0; this.#script.server === 'with endless probes'; sent += chunk.length) {
      // If the client closes the connection, this waits for good.
      if (!response.write(chunk)) await once(response, 'drain');
      if (sent < probeBytesMax) continue;
      this.faults.push("the client has read 64 MiB of a probe's response");
      break;
    }
    response.end();
  }
}

/** The whole response, of which some replies send less. */
const responseOf = ({ reply, pipeline, number }: Answer) => {
  const mark = number === undefined ? undefined : `mark-${number}`;
  if (typeof reply !== 'string') {
    const { status, ...fields } = reply;
    const message = 'The script says so';
    const error = `${reply.code}: ${message}`;
    return { status, mark, body: JSON.stringify({ message, error, ...fields }) };
  }
  const [, status, isJson] = /^proxy (\d+)( in JSON)?$/.exec(reply) ?? [];
  if (status === undefined)
    return { status: 200, mark, body: successOf(pipeline, reply !== 'ok without a baton') };
  const page = isJson ? '{"code":"down","error":"down","message":"down"}' : '<p>Down</p>';
  return { status: Number(status), mark: undefined, body: page };
};

/** It ends as the whole does, so only parsing shows that something is missing. */
const partOf = (body: string): string => body.slice(0, body.indexOf('}') + 1);

const sendReply = (response: ServerResponse, answer: Answer): void => {
  const { reply } = answer;
  const { status, mark, body } = responseOf(answer);
  const headers =
    mark === undefined
      ? { location: '/elsewhere' }
      : { 'content-type': 'application/json', 'stockade-mark': mark };
  if (reply === 'reset') {
    response.destroy();
  } else if (reply === 'cut') {
    response.writeHead(200, { ...headers, 'content-length': body.length });
    response.write(partOf(body), () => response.destroy());
  } else if (reply === 'cut without a length') {
    response.socket?.end(`HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n${partOf(body)}`);
  } else if (reply !== 'hang') {
    response.writeHead(status, headers).end(body);
  }
};

const sendOnSocket = (socket: WebSocket, id: number, answer: Answer): void => {
  const { reply } = answer;
  const { body, ...head } = responseOf(answer);
  const part = `{"id":${id}}\n${partOf(body)}`;
  if (reply === 'reset') socket.terminate();
  else if (reply === 'cut') socket.send(part, () => socket.terminate());
  else if (reply === 'cut without a length') socket.send(part, () => socket.close(1001));
  else if (reply !== 'hang') socket.send(`${JSON.stringify({ id, ...head })}\n${body}`);
};

/** The body of a response in which every statement has succeeded, without rows. */
const successOf = (pipeline: string, keepsStream: boolean): string => {
  const { requests } = JSON.parse(pipeline) as { requests: readonly StreamRequest[] };
  const result = { cols: [], rows: [], affected_row_count: 0, last_insert_rowid: null };
  const results = requests.map(({ type, batch: { steps } = { steps: [] } }) => {
    const batch = { step_results: steps.map(() => result), step_errors: steps.map(() => null) };
    const fields = {
      execute: { result },
      batch: { result: batch },
      get_autocommit: { is_autocommit: false },
    }[type];
    return { type: 'ok', response: { type, ...fields } };
  });
  const isOpen = keepsStream && requests.at(-1)?.type !== 'close';
  const baton = pipeline.includes(warmUpText) ? `r~${warmUpText}` : 'r~baton';
  // Only the shell reads this.
  const isInTransaction =
    isOpen && /BEGIN|"baton":"r~/.test(pipeline) && !/ROLLBACK/.test(pipeline);
  const transaction = { state: isInTransaction ? 'open' : 'none' };
  return JSON.stringify({ results, transaction, baton: isOpen ? baton : null, base_url: null });
};
