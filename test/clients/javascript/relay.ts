// An HTTPS proxy in front of the first node, like a load balancer. A test can take its responses.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, request, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import type { Cluster } from '#test/harness/cluster.ts';

/** A response that the node has sent, and that the client has not got. */
export interface HeldResponse {
  /** Sends half of the body, and closes the connection. */
  cut(): void;
  /** Answers in the node's place. */
  replace(status: number, headers?: Readonly<Record<string, string>>): void;
}

export class Relay implements Disposable {
  /** Each request that has arrived. */
  readonly requests: IncomingMessage[] = [];
  readonly #server: Server;
  #cluster: Cluster;
  #holder: ((held: HeldResponse) => void) | undefined;

  private constructor(cluster: Cluster) {
    const read = (name: string) => readFileSync(join(cluster.directory, 'n1', 'certs', name));
    this.#cluster = cluster;
    this.#server = createServer({ cert: read('https.crt'), key: read('https.key') });
    this.#server.on('request', (incoming, outgoing) => {
      this.requests.push(incoming);
      this.#forward(incoming, outgoing).catch(() => outgoing.destroy());
    });
  }

  /** It has the node's certificate, which is not valid for every `host` on loopback. */
  static async start(cluster: Cluster, host = '127.0.0.1'): Promise<Relay> {
    const relay = new Relay(cluster);
    await once(relay.#server.listen(0, host), 'listening');
    return relay;
  }

  get url(): string {
    const { address, port } = this.#server.address() as AddressInfo;
    return `https://${address}:${port}`;
  }

  /** Holds the next response with status 200 to a pipeline. Resolves once the node has sent it. */
  holdNext(): Promise<HeldResponse> {
    return new Promise((resolve) => {
      this.#holder = resolve;
    });
  }

  /** Forwards later requests to another cluster. */
  switchTo(cluster: Cluster): void {
    this.#cluster = cluster;
  }

  [Symbol.dispose](): void {
    this.#server.close().closeAllConnections();
  }

  async #forward(incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
    const { method, url: path, headers } = incoming;
    const { portBase: port, directory } = this.#cluster;
    const ca = readFileSync(join(directory, 'https-ca.crt'));
    const upstream = request({ host: '127.0.0.1', port, method, path, headers, ca });
    upstream.on('error', () => outgoing.destroy());
    const [response] = (await once(incoming.pipe(upstream), 'response')) as [IncomingMessage];
    const body = await buffer(response);
    const head = () => outgoing.writeHead(response.statusCode ?? 0, response.headers);
    const holder = this.#holder;
    if (holder === undefined || method !== 'POST' || response.statusCode !== 200) {
      head().end(body);
      return;
    }
    this.#holder = undefined;
    holder({
      cut: () => head().write(body.subarray(0, body.length >> 1), () => outgoing.destroy()),
      replace: (status, replaced) => outgoing.writeHead(status, replaced).end(),
    });
  }
}
