// An HTTPS proxy in front of the first node, like a load balancer. A test can take its responses.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, request, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { WebSocket, WebSocketServer } from 'ws';
import type { Cluster } from '#test/harness/cluster.ts';
import { noSocketResponse } from '../scripted-server.ts';

/** A cluster of `stockade up`. */
export type Upstream = Pick<Cluster, 'directory' | 'portBase'>;

/** A response that the node has sent, and that the client has not got. */
export interface HeldResponse {
  /** Sends half of the body, and closes the connection. */
  cut(): void;
  /** Closes the connection without a response. */
  drop(): void;
  /** Answers in the node's place. */
  replace(status: number, headers?: Readonly<Record<string, string>>): void;
}

/** A socket of a client, and the one to the node that its messages are passed on to. */
export interface RelayedSocket {
  readonly client: WebSocket;
  /** The connection beneath `client`. */
  readonly raw: Duplex;
  readonly node: WebSocket;
  /** The messages that the client has sent. */
  readonly calls: string[];
  /** While it is set, it gets the node's messages instead of the client. */
  divert?: ((message: string) => void) | undefined;
}

export class Relay implements Disposable {
  /** Each request that has arrived. */
  readonly requests: IncomingMessage[] = [];
  /** Each handshake for a socket that has arrived. */
  readonly handshakes: IncomingMessage[] = [];
  readonly sockets: RelayedSocket[] = [];
  /** Without it, the relay refuses handshakes, as a node of 1.7 does. */
  hasSocket = false;
  /** Changes each message that a client sends on a socket. */
  rewrite = (message: string): string => message;
  /** Called as each pipeline arrives over HTTPS. */
  onPipeline = (): void => undefined;
  readonly #acceptor = new WebSocketServer({ noServer: true });
  readonly #pipelines = new Map<IncomingMessage, Buffer>();
  readonly #server: Server;
  #cluster: Upstream;
  #holder: { readonly pattern: RegExp; readonly resolve: (held: HeldResponse) => void } | undefined;

  private constructor(cluster: Upstream) {
    this.#cluster = cluster;
    this.#server = createServer(this.#certificate('https'));
    this.#server.on('upgrade', (incoming, raw, head) => {
      this.handshakes.push(incoming);
      raw.on('error', () => undefined);
      if (this.hasSocket) this.#forwardSocket(incoming, raw, head);
      else raw.end(noSocketResponse);
    });
    this.#server.on('request', (incoming, outgoing) => {
      this.requests.push(incoming);
      this.#forward(incoming, outgoing).catch(() => outgoing.destroy());
    });
  }

  /** It has the node's certificate, which is not valid for every `host` on loopback. */
  static async start(cluster: Upstream, host = '127.0.0.1'): Promise<Relay> {
    const relay = new Relay(cluster);
    await once(relay.#server.listen(0, host), 'listening');
    return relay;
  }

  static async withSocket(cluster: Upstream, hasSocket = true): Promise<Relay> {
    return Object.assign(await Relay.start(cluster), { hasSocket });
  }

  /** The calls that have arrived on sockets. */
  readonly countSocketCalls = (): number =>
    this.sockets.reduce((sum, { calls }) => sum + calls.length, 0);

  /** The bodies of the requests that have arrived. */
  get pipelines(): readonly string[] {
    return Array.from(this.#pipelines.values(), String);
  }

  /** Later connections meet a certificate from another CA. */
  changeCertificate(): void {
    this.#server.setSecureContext(this.#certificate('peer'));
  }

  get url(): string {
    const { address, port } = this.#server.address() as AddressInfo;
    return `https://${address}:${port}`;
  }

  /**
   * Holds the next response with status 200 to a pipeline that matches `pattern`. Resolves once the
   * node has sent it.
   */
  holdNext(pattern = /./): Promise<HeldResponse> {
    return new Promise((resolve) => {
      this.#holder = { pattern, resolve };
    });
  }

  /** Sends the first pipeline that matches again, as a proxy that has held it for long would. */
  async replay(pattern: RegExp): Promise<void> {
    await buffer(await this.#send(...this.find(pattern)));
  }

  /** The request and the body of the first pipeline that matches. */
  find(pattern: RegExp): readonly [IncomingMessage, Buffer] {
    return [...this.#pipelines].find(([, body]) => pattern.test(String(body))) ?? assert.fail();
  }

  /** Forwards later requests to another cluster. */
  switchTo(cluster: Upstream): void {
    this.#cluster = cluster;
  }

  [Symbol.dispose](): void {
    this.#server.close().closeAllConnections();
    for (const { raw } of this.sockets) raw.destroy();
  }

  #certificate(name: string) {
    const read = (file: string) => readFileSync(join(this.#cluster.directory, 'n1', 'certs', file));
    return { cert: read(`${name}.crt`), key: read(`${name}.key`) };
  }

  #forwardSocket(incoming: IncomingMessage, raw: Duplex, head: Buffer): void {
    const { portBase, directory } = this.#cluster;
    const { authorization = '' } = incoming.headers;
    const options = {
      ca: readFileSync(join(directory, 'https-ca.crt')),
      headers: { authorization },
    };
    const node = new WebSocket(`wss://127.0.0.1:${portBase}/v3/socket`, 'stockade1', options);
    node.on('error', () => undefined).on('close', () => raw.end());
    raw.on('close', () => node.terminate());
    node.on('open', () =>
      this.#acceptor.handleUpgrade(incoming, raw, head, (client) => {
        const socket: RelayedSocket = { client, raw, node, calls: [] };
        this.sockets.push(socket);
        client.on('error', () => undefined);
        client.on('message', (message: Buffer) => {
          socket.calls.push(String(message));
          node.send(this.rewrite(String(message)));
        });
        node.on('message', (message: Buffer) =>
          (socket.divert ?? ((text) => this.#passReply(socket, text)))(String(message)),
        );
      }),
    );
  }

  #passReply({ client, calls }: RelayedSocket, message: string): void {
    const holder = this.#holder;
    const [, id] = /^\{"id":(\d+),"status":200/.exec(message) ?? [];
    const call = holder && calls.findLast((one) => one.startsWith(`{"id":${id},`));
    if (!call || !holder?.pattern.test(call)) {
      client.send(message);
      return;
    }
    this.#holder = undefined;
    holder.resolve({
      cut: () => client.send(message.slice(0, -9), { fin: false }, () => client.terminate()),
      drop: () => client.terminate(),
      replace: (status) => client.send(`{"id":${id},"status":${status}}\n`),
    });
  }

  async #send(
    { method, url: path, headers }: IncomingMessage,
    pipeline: Buffer,
  ): Promise<IncomingMessage> {
    const { portBase: port, directory } = this.#cluster;
    const ca = readFileSync(join(directory, 'https-ca.crt'));
    const upstream = request({ host: '127.0.0.1', port, method, path, headers, ca });
    // A node that refuses a large body may close the connection after its response.
    upstream.on('error', () => undefined);
    const [response] = await once(upstream.end(pipeline), 'response');
    return response;
  }

  async #forward(incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
    const pipeline = await buffer(incoming);
    this.#pipelines.set(incoming, pipeline);
    if (incoming.method === 'POST') this.onPipeline();
    const response = await this.#send(incoming, pipeline);
    const body = await buffer(response);
    const head = () => outgoing.writeHead(response.statusCode ?? 0, response.headers);
    const holder = this.#holder;
    if (!holder?.pattern.test(String(pipeline)) || response.statusCode !== 200) {
      head().end(body);
      return;
    }
    this.#holder = undefined;
    holder.resolve({
      cut: () => head().write(body.subarray(0, body.length >> 1), () => outgoing.destroy()),
      drop: () => outgoing.destroy(),
      replace: (status, replaced) => outgoing.writeHead(status, replaced).end(),
    });
  }
}
