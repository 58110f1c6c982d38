// A minimal client of the socket for repeatable pipelines, for tests.
import type { Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { type ClientOptions, WebSocket } from 'ws';
import type { Post } from './repeatable-client.ts';

export interface CallReply {
  /** 0 if the socket has closed first. `text` is then `closed`. */
  readonly status: number;
  readonly text: string;
  readonly headers: { readonly 'stockade-mark'?: string | undefined };
}

const numberFrom = (header: string | undefined) => (header === undefined ? header : Number(header));

export class CallClient {
  readonly socket: WebSocket;
  /** The close code and reason, or the status and body of a refused handshake. */
  readonly closed: Promise<string>;
  /** Resolves to `open`, or as `closed`. */
  readonly opened: Promise<string>;
  readonly retired: Promise<void>;
  /** The ID of each message that has arrived. */
  readonly arrivals: number[] = [];
  lastId = 0;
  readonly #waiting = new Map<number, { text: string; resolve: (reply: CallReply) => void }>();

  constructor(port: number, options: ClientOptions, protocols = ['stockade1']) {
    const socket = new WebSocket(`wss://127.0.0.1:${port}/v3/socket`, protocols, options);
    const retired = Promise.withResolvers<void>();
    this.socket = socket;
    this.retired = retired.promise;
    this.closed = new Promise((resolve) => {
      socket.on('unexpected-response', (_request, response) =>
        resolve(text(response).then((body) => `${response.statusCode} ${body}`, String)),
      );
      socket.on('error', ({ message }) => resolve(message));
      socket.on('close', (code, reason) => resolve(`${code} ${reason.toString()}`.trim()));
    });
    this.opened = Promise.race([
      this.closed,
      new Promise<string>((resolve) => socket.on('open', () => resolve('open'))),
    ]);
    socket.on('message', (data: Buffer) => {
      const lineEnd = data.indexOf('\n');
      const { id, status, mark, retire } = JSON.parse(data.toString('utf8', 0, lineEnd));
      if (retire === true) return retired.resolve();
      this.arrivals.push(id);
      const call = this.#waiting.get(id);
      if (call === undefined) return;
      call.text = ((status ?? 200) === 200 ? call.text : '') + data.toString('utf8', lineEnd + 1);
      if (status === undefined) return;
      this.#waiting.delete(id);
      call.resolve({ status, text: call.text, headers: { 'stockade-mark': mark } });
    });
  }

  /** The TLS socket. */
  get raw(): Socket {
    return Reflect.get(this.socket, '_socket') as Socket;
  }

  /** Sends a call at once, so the socket must be open. */
  send(head: object, body: string): Promise<CallReply> {
    const id = ++this.lastId;
    const reply = new Promise<CallReply>((resolve) => this.#waiting.set(id, { text: '', resolve }));
    this.socket.send(`${JSON.stringify({ id, ...head })}\n${body}`, () => undefined);
    return Promise.race([
      reply,
      this.closed.then(() => ({ status: 0, text: 'closed', headers: {} })),
    ]);
  }

  /** Takes the headers of `/v3/repeatable`. The end of the socket has the code `closed`. */
  readonly post: Post = async (body, headers) => {
    const head = {
      key: headers['idempotency-key'],
      mark: headers['stockade-mark'],
      repeat: headers['stockade-repeat'] === '1',
      attempt: numberFrom(headers['stockade-attempt']),
      timeout_ms: numberFrom(headers['stockade-timeout-ms']),
    };
    const reply = await this.send(head, body);
    return reply.status === 0 ? { ...reply, text: '{"code":"closed","applied":"unknown"}' } : reply;
  };

  abandon(id = this.lastId): void {
    this.socket.send(JSON.stringify({ id, abandon: true }));
  }
}
