// Sends HTTPS requests to one URL, over connections that it keeps for a few seconds.
//
// It uses node:https, because `fetch` cannot say whether a failed request was sent, takes a CA only
// from another package, and needs several times the CPU time. No redirect is ever followed.
// Bun, Deno and libraries that intercept HTTP imitate that module, so nothing here may wait for an
// event of a socket, or need a `secureContext`.

import type { ClientRequest, OutgoingHttpHeaders } from 'node:http';
import { Agent, request as httpsRequest } from 'node:https';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { type Attempt as AttemptHead, headersOf } from '../../../src/base/repeat-rule.ts';
import type { Credential } from './credentials.ts';
import type { Tls } from './pem.ts';
import { Stopwatch } from './time.ts';

/** Far below the time after which a NAT, a load balancer or a node forgets a connection. */
export const idleMsMax = 4000;
/** For TCP and TLS together. */
export const connectMsMax = 10_000;
/** TCP probes a connection that has been silent for this long, to notice that a host is gone. */
const keepAliveMs = 5000;
/** A node answers a GET of this client with a few lines. */
const probeBytesMax = 65_536;
/** Matches an error's code and message, because not every runtime sets `authorizationError`. */
const tlsFailure = /^(?:EPROTO|ERR_SSL_|ERR_TLS_|\w*CERT)| certificate(?![\w.-])/;

/** `npm run generate` copies the version from package.json. Some firewalls require this header. */
export const userAgent = 'stockadedb-client/2.1.0';

/** A POST if it has a body, and otherwise a GET. */
export interface HttpRequest {
  readonly path: string;
  readonly tls: Tls;
  readonly headers?: OutgoingHttpHeaders;
  readonly body?: string;
}

/** One attempt at a call, over either transport. */
export interface Attempt extends AttemptHead {
  readonly body: string;
}

/** An attempt as a request of HTTPS. */
export const requestOf = (attempt: Attempt, { token, tls }: Credential): HttpRequest => {
  const headers = headersOf(attempt);
  headers['content-type'] = 'application/json';
  if (token !== undefined) headers['authorization'] = `Bearer ${token}`;
  return { path: '/v3/repeatable', tls, headers, body: attempt.body };
};

/** A response that has arrived in full. */
export interface Reply {
  readonly kind: 'reply';
  readonly status: number;
  readonly mark: string | undefined;
  readonly body: Buffer;
}

/** A request that got no complete response. */
export interface Loss {
  readonly kind: 'loss';
  /** If false, the server has seen nothing of the request. */
  readonly wasSent: boolean;
  /** TLS failed, as it does with a wrong CA or host name. */
  readonly isTlsFailure: boolean;
  /** For people. It names the URL. */
  readonly reason: string;
}

/** A request, or a call on a socket, that is in progress. */
export interface Exchange {
  /** Never rejects. */
  readonly result: Promise<Reply | Loss>;
  /** If false, the server has seen nothing of it yet. */
  readonly wasSent: boolean;
  /** Gives it up. Resolves to a loss for `reason`, unless the result was there first. */
  abandon(reason: string): Promise<Reply | Loss>;
}

/** A node, or a load balancer in front of several. */
export class Endpoint {
  readonly url: URL;
  readonly #pools = new WeakMap<Tls, Pool>();

  constructor(url: URL) {
    this.url = url;
  }

  /** Starts a request. It has no time limit, so the caller must abandon it if it takes too long. */
  send({ path, tls, headers: given, body }: HttpRequest): Exchange {
    const agent = this.#pools.get(tls) ?? new Pool();
    this.#pools.set(tls, agent);
    agent.closeStaleConnections();
    const method = body === undefined ? 'GET' : 'POST';
    const headers = { 'user-agent': userAgent, ...given };
    // `rejectUnauthorized` is stated, so that NODE_TLS_REJECT_UNAUTHORIZED=0 does not apply.
    const options = { agent, method, path, headers, rejectUnauthorized: true, ...tls };
    return new HttpExchange(this.url, httpsRequest(this.url, options), body);
  }
}

/** The connections to one URL that have the same certificates. */
class Pool extends Agent {
  readonly #idleTimes = new WeakMap<Socket, Stopwatch>();

  constructor() {
    // The timeout closes only idle connections. Those do not keep Node.js running.
    super({ keepAlive: true, keepAliveMsecs: keepAliveMs, timeout: idleMsMax });
    this.on('free', (socket: Socket) => this.#idleTimes.set(socket, new Stopwatch()));
  }

  /** The inherited name has all the certificates, and would be built for each request. */
  override getName(): string {
    return 'node';
  }

  override createConnection(...args: Parameters<Agent['createConnection']>) {
    const socket = super.createConnection(...args) as Socket;
    // nock 14 stops listening when a request is abandoned, and an error would then end the process.
    return socket.on('error', () => undefined).setKeepAlive(true, keepAliveMs);
  }

  /** The agent's timer does the same, but no timer runs in a frozen process. */
  closeStaleConnections(): void {
    // The agent takes the last socket, and skips destroyed ones only at the start of its list.
    for (const socket of this.freeSockets[this.getName()] ?? []) {
      if ((this.#idleTimes.get(socket)?.elapsedMs ?? 0) <= idleMsMax) break;
      socket.destroy();
    }
  }
}

/**
 * A server has answered without proving its identity, so a library has dropped the options of TLS.
 * Probes have no token, and meet this first.
 */
const unverified = ({ origin }: URL): Loss => ({
  kind: 'loss',
  wasSent: true,
  isTlsFailure: true,
  reason: `${origin}: its certificate was not verified, perhaps because a library intercepts HTTP`,
});

class HttpExchange implements Exchange {
  readonly result: Promise<Reply | Loss>;
  readonly #outgoing: ClientRequest;
  /** Resolves `result`. */
  #settle: (result: Reply | Loss) => void = () => undefined;
  readonly #url: URL;

  constructor(url: URL, outgoing: ClientRequest, body: string | undefined) {
    this.#url = url;
    this.#outgoing = outgoing;
    // If this is true and the connection breaks, Deno silently sends the request again. A refusal
    // of that copy would pass for the outcome of a request that may have run.
    Reflect.set(outgoing, 'reusedSocket', false);
    this.result = new Promise((resolve) => {
      this.#settle = resolve;
      const lose = (error: Error): void => resolve(this.#lossOf(error));
      outgoing.on('error', lose);
      outgoing.once('response', (response) => {
        response.on('error', lose);
        if (!this.wasSent) {
          resolve(unverified(url));
          outgoing.destroy();
          return;
        }
        const { statusCode: status = 0, headers } = response;
        const mark = headers['stockade-mark']?.toString();
        const chunks: Buffer[] = [];
        let bytesLeft = body === undefined ? probeBytesMax : Infinity;
        response.on('data', (chunk: Buffer) => {
          bytesLeft -= chunk.length;
          if (bytesLeft >= 0) chunks.push(chunk);
          else void this.abandon('the response is too long');
        });
        response.once('end', () =>
          resolve({ kind: 'reply', status, mark, body: Buffer.concat(chunks) }),
        );
      });
    });
    outgoing.end(body);
  }

  /**
   * False only while the request has a TLS connection whose server has not proved its identity,
   * since that sends nothing. An imitated socket tells nothing, so its request counts as sent.
   */
  get wasSent(): boolean {
    const { socket } = this.#outgoing;
    return !(socket instanceof TLSSocket) || socket.authorized;
  }

  abandon(reason: string): Promise<Reply | Loss> {
    this.#settle(this.#lossOf(new Error(reason)));
    this.#outgoing.destroy();
    return this.result;
  }

  #lossOf({ code = '', syscall, message }: NodeJS.ErrnoException): Loss {
    const isUnverified = Boolean((this.#outgoing.socket as TLSSocket | null)?.authorizationError);
    return {
      kind: 'loss',
      wasSent: this.wasSent && syscall !== 'connect' && syscall !== 'getaddrinfo',
      isTlsFailure: isUnverified || tlsFailure.test(`${code} ${message}`),
      // The error for a name with several addresses has only a code.
      reason: `${this.#url.origin}: ${message.trim() || code}`,
    };
  }
}
