// A minimal client of Hrana over WebSocket, for tests.
import { type ClientOptions, WebSocket } from 'ws';
import type { StreamResult } from './client.ts';

export class SocketClient {
  readonly socket: WebSocket;
  /** The close code and reason, or the error of a failed handshake. */
  readonly closed: Promise<string>;
  readonly #opened: Promise<unknown>;
  /** By request id. A `hello` has none. */
  readonly #waiting = new Map<number | undefined, (result: StreamResult) => void>();
  #requestCount = 0;

  constructor(port: number, options: ClientOptions, protocols = ['hrana3']) {
    const socket = new WebSocket(`wss://127.0.0.1:${port}`, protocols, {
      generateMask: (mask) => void mask.fill(0),
      ...options,
    });
    this.socket = socket;
    this.closed = new Promise((resolve) => {
      socket.on('error', ({ message }) => resolve(message));
      socket.on('close', (code, reason) => resolve(`${code} ${reason.toString()}`.trim()));
    });
    this.#opened = Promise.race([
      this.closed,
      new Promise((resolve) => socket.on('open', resolve)),
    ]);
    socket.on('message', (data: Buffer) => {
      const message = JSON.parse(data.toString()) as StreamResult & { request_id?: number };
      this.#waiting.get(message.request_id)?.(message);
      this.#waiting.delete(message.request_id);
    });
  }

  /** Resolves when the handshake has ended, well or badly. */
  async opened(): Promise<this> {
    await this.#opened;
    return this;
  }

  /** Returns `ok` or the error code. */
  async hello(token: string | null): Promise<string> {
    const { error } = await this.#exchange(undefined, { type: 'hello', jwt: token });
    return error?.code ?? 'ok';
  }

  /** Sends the requests on a stream at once. Those without a response get the code `closed`. */
  send(streamId: number, ...requests: readonly object[]): Promise<readonly StreamResult[]> {
    return Promise.all(
      requests.map((fields) => {
        const id = ++this.#requestCount;
        const request = { stream_id: streamId, ...fields };
        return this.#exchange(id, { type: 'request', request_id: id, request });
      }),
    );
  }

  async #exchange(id: number | undefined, message: object): Promise<StreamResult> {
    await this.#opened;
    const response = new Promise<StreamResult>((resolve) => this.#waiting.set(id, resolve));
    this.socket.send(JSON.stringify(message), () => undefined);
    const lost = this.closed.then((reason) => ({ error: { code: 'closed', message: reason } }));
    return Promise.race([response, lost]);
  }
}

export const openStream = { type: 'open_stream' };
export const closeStream = { type: 'close_stream' };
