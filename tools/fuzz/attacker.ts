// The connections of the hostile user. Responses are not parsed, so that the fuzzer stays free to
// watch the node. They are only searched for signs of an internal error.
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { Agent, request } from 'node:https';
import type { Socket } from 'node:net';
import { WebSocket } from 'ws';
import type { RawIdentity } from '#test/security/tls/raw-tls.ts';
import type { Impostor } from './impostor.ts';
import type { Replica } from './replica.ts';

/** A node's ports follow each other in this order. */
export const portNames = ['API', 'peer', 'join'];

/** Who gets a certificate: one of those ports, or a process that dials. */
export const recipients = [...portNames, 'dialer'];

export interface Address {
  /** Of the API. */
  readonly port: number;
  readonly ca: Buffer;
  readonly token: string;
}

/** As whom the attacker can act, besides the user of its address. */
interface Identities extends Pick<Attacker, 'trusted' | 'restrictedToken' | 'replica'> {
  readonly impostor: Impostor;
}

interface PostOptions {
  readonly type?: string;
  readonly token?: string;
  /** Leaves the response unread, or the body unfinished. */
  readonly abandons?: 'response' | 'body';
}

const internalError = /"code":"(?:internal|INTERNAL)"/;
const partOfReply = /^\{"id":\d+\}\n/;
const excerptBytes = 400;

export class Attacker {
  /** Responses that report a fault of the server. */
  readonly faults: string[] = [];
  /** The status or error code of the latest response. */
  lastOutcome = '';
  /** Valid chains of a user and a node, from which mutants are made. */
  readonly trusted: readonly RawIdentity[];
  /** Of a user with table rules. */
  readonly restrictedToken: string;
  readonly replica: Replica;
  readonly #impostor: Impostor;
  readonly address: Address;
  readonly #agent: Agent;
  readonly #sockets: WebSocket[] = [];
  /** Further connections, which `close` drops. */
  readonly held: Socket[] = [];

  constructor(address: Address, { impostor, trusted, restrictedToken, replica }: Identities) {
    this.restrictedToken = restrictedToken;
    this.replica = replica;
    this.#impostor = impostor;
    this.trusted = trusted;
    this.address = address;
    this.#agent = new Agent({ ca: address.ca, keepAlive: true });
  }

  /** Resolves with the start of the response, which is empty if the connection was closed. */
  post(path: string, body: string, options: PostOptions = {}): Promise<string> {
    const { type = 'application/json', token = this.address.token, abandons } = options;
    const bytes = Buffer.from(body);
    const headers = {
      authorization: `Bearer ${token}`,
      'content-type': type,
      'content-length': bytes.length + (abandons === 'body' ? 1 : 0),
    };
    const { port } = this.address;
    const { promise, resolve } = Promise.withResolvers<string>();
    const target = { host: '127.0.0.1', port, path, method: 'POST', agent: this.#agent, headers };
    const outgoing = request(target, (response) => {
      this.lastOutcome = String(response.statusCode);
      if (response.statusCode === 500) this.faults.push(`${path} responded with 500`);
      response.on('error', () => resolve(''));
      if (abandons === 'response') return resolve('');
      let start: string | undefined;
      response.on('data', (chunk: Buffer) => {
        const excerpt = this.#inspect(chunk);
        start ??= excerpt;
      });
      response.on('close', () => {
        if (response.statusCode === 500 && start !== undefined) this.faults.push(start);
        resolve(start ?? '');
      });
    });
    outgoing.on('error', () => resolve(''));
    if (abandons === 'body') outgoing.write(bytes, () => resolve(''));
    else outgoing.end(bytes);
    return promise;
  }

  /** Opens a WebSocket and logs in. Returns a function that sends a message and awaits a reply. */
  async connect(token = this.address.token): Promise<(message: string) => Promise<unknown>> {
    const { send } = await this.#open('/', 'hrana3', {});
    await send(JSON.stringify({ type: 'hello', jwt: token }));
    return send;
  }

  /** Opens a socket for repeatable pipelines. `call` resolves with the start of its reply. */
  async connectForCalls() {
    const headers = { authorization: `Bearer ${this.address.token}` };
    const { socket, send } = await this.#open('/v3/socket', 'stockade1', headers);
    let id = 0;
    let mark: string | undefined;
    const call = (body: string): Promise<string> =>
      send(`${JSON.stringify({ id: ++id, key: randomUUID(), mark })}\n${body}`);
    mark = /"mark":"([^"]+)"/.exec(await call('{"requests":[]}'))?.[1];
    return { socket, send, call };
  }

  async #open(path: string, subprotocol: string, headers: Record<string, string>) {
    const { port, ca } = this.address;
    const socket = new WebSocket(`wss://127.0.0.1:${port}${path}`, [subprotocol], {
      ca,
      headers,
      maxPayload: 0,
      skipUTF8Validation: true,
      generateMask: (mask) => void mask.fill(0),
    });
    this.#sockets.push(socket);
    const waiting: ((start: string) => void)[] = [];
    socket.on('error', () => undefined);
    socket.on('message', (message: Buffer) => {
      this.lastOutcome = 'ok';
      const start = this.#inspect(message);
      if (!partOfReply.test(start)) waiting.shift()?.(start);
    });
    socket.on('close', (code) => {
      this.lastOutcome = `closed (${code})`;
      if (code === 1011) this.faults.push('a WebSocket was closed for an internal error');
      for (const resolve of waiting.splice(0)) resolve('');
    });
    await once(socket, 'open');
    const send = (message: string): Promise<string> =>
      new Promise((resolve) => {
        if (socket.readyState !== socket.OPEN) return resolve('');
        waiting.push(resolve);
        socket.send(message);
      });
    return { socket, send };
  }

  /** Keeps the connections that `open` makes to one of `portNames`, without credentials. */
  async hold(portName: string, open: (port: number) => Promise<Socket[]>): Promise<void> {
    this.held.push(...(await open(this.address.port + portNames.indexOf(portName))));
    // The node works on them after they were sent, and takes handshakes in turn.
    await this.post('/db/query', '["SELECT 1"]');
  }

  /** Presents each chain in a handshake with one of `recipients`. */
  present(recipient: string, identities: IterableIterator<RawIdentity>): Promise<void> {
    if (recipient === 'dialer') return this.#impostor.presentToDialer(identities);
    return this.#impostor.presentToPort(
      this.address.port + portNames.indexOf(recipient),
      identities,
    );
  }

  /** Drops all connections, with whatever they have begun. */
  close(): void {
    this.#agent.destroy();
    for (const socket of this.#sockets) socket.terminate();
    for (const socket of this.held) socket.destroy();
  }

  #inspect(bytes: Buffer): string {
    const start = bytes.toString('utf8', 0, excerptBytes);
    const ends = start + bytes.toString('utf8', Math.max(0, bytes.length - excerptBytes));
    if (internalError.test(ends)) this.faults.push(`an internal error: ${start}`);
    this.lastOutcome = /"code":"(\w+)"/.exec(ends)?.[1] ?? this.lastOutcome;
    return start;
  }
}
