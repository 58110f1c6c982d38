// A client that sends exact bytes, for tests of connections and of unusual requests.
import { once } from 'node:events';
import { connect as connectTcp, type Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { type ConnectionOptions, connect } from 'node:tls';
import { basic, type TestApiServer, testPassword } from './test-api-server.ts';

/** An Authorization header line. */
export const credentialsOf = (user: string): string =>
  `Authorization: ${basic(user, testPassword)}\r\n`;

export const getRequest = (path: string, headers = ''): string =>
  `GET ${path} HTTP/1.1\r\nHost: a\r\n${headers}\r\n`;

export const queryRequest = (sql: string, headers = ''): string => {
  const body = JSON.stringify([sql]);
  return `POST /db/query HTTP/1.1\r\nHost: a\r\n${credentialsOf('admin')}${headers}Content-Length: ${body.length}\r\n\r\n${body}`;
};

export class RawClient {
  readonly socket: Socket;
  /** Resolves with everything received. */
  readonly closed: Promise<string>;
  #received = '';

  constructor(t: TestContext, socket: Socket) {
    this.socket = socket;
    t.after(() => socket.destroy());
    socket.on('error', () => socket.destroy());
    socket.on('data', (chunk: Buffer) => {
      this.#received += chunk.toString();
    });
    this.closed = new Promise((resolve) => socket.once('close', () => resolve(this.#received)));
  }

  /** Sends a request with a small response. Returns its status, or 0 if the connection closes. */
  async status(request: string): Promise<number> {
    const start = this.#received.length;
    this.socket.write(request);
    await Promise.race([this.closed, new Promise((resolve) => this.socket.once('data', resolve))]);
    return Number(/^HTTP\/1\.1 (\d+)/.exec(this.#received.slice(start))?.[1] ?? 0);
  }
}

export const openTcp = async (t: TestContext, { port }: TestApiServer): Promise<RawClient> => {
  const client = new RawClient(t, connectTcp(port, '127.0.0.1'));
  await once(client.socket, 'connect');
  return client;
};

/** Resolves after the handshake, or when the server closes the connection. */
export const openTls = async (
  t: TestContext,
  { port, certificate }: TestApiServer,
  options: ConnectionOptions = {},
): Promise<RawClient> => {
  const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca, ...options });
  const client = new RawClient(t, socket);
  await Promise.race([
    client.closed,
    new Promise((resolve) => socket.once('secureConnect', resolve)),
  ]);
  return client;
};

/** The sum of the samples of a metric, optionally only those with a given `reason` label. */
export const metricOf = ({ apiServer }: TestApiServer, metric: string, reason?: string): number =>
  apiServer
    .samples()
    .filter(({ name, labels }) => name === `stockade_${metric}` && labels['reason'] === reason)
    .reduce((sum, { value }) => sum + value, 0);
