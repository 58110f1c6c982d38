// An HTTPS proxy in front of the first node, like a load balancer. A test can take its responses.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, request, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import type { Cluster } from '#test/harness/cluster.ts';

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

export class Relay implements Disposable {
  /** Each request that has arrived. */
  readonly requests: IncomingMessage[] = [];
  readonly #pipelines = new Map<IncomingMessage, Buffer>();
  readonly #server: Server;
  #cluster: Upstream;
  #holder: { readonly pattern: RegExp; readonly resolve: (held: HeldResponse) => void } | undefined;

  private constructor(cluster: Upstream) {
    const read = (name: string) => readFileSync(join(cluster.directory, 'n1', 'certs', name));
    this.#cluster = cluster;
    this.#server = createServer({ cert: read('https.crt'), key: read('https.key') });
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
