// Sends HTTPS requests to one URL, over connections that it keeps for a few seconds.
//
// It uses node:https, because `fetch` cannot say whether a failed request was sent, takes a CA only
// from another package, and needs several times the CPU time. No redirect is ever followed.

import type { ClientRequest, IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http';
import { Agent, request as httpsRequest } from 'node:https';
import type { Socket } from 'node:net';
import type { SecureContext, TLSSocket } from 'node:tls';
import { Stopwatch } from './time.ts';

/** Far below the time after which a NAT, a load balancer or a node forgets a connection. */
const idleMsMax = 4000;
/** TCP probes a connection that has been silent for this long, to notice that a host is gone. */
const keepAliveMs = 5000;
/** A node answers a GET of this client with a few lines. */
const probeBytesMax = 65_536;

/** A POST if it has a body, and otherwise a GET. */
export interface HttpRequest {
  readonly path: string;
  readonly headers?: OutgoingHttpHeaders;
  readonly body?: string;
}

/** A response that has arrived in full. */
export interface Reply {
  readonly kind: 'reply';
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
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

/** A node, or a load balancer in front of several. */
export class Endpoint {
  readonly url: URL;
  readonly #agent: Agent;
  readonly #idleTimes = new WeakMap<Socket, Stopwatch>();

  /** @param secureContext has the CAs to trust, and the client certificate if there is one */
  constructor(url: URL, secureContext: SecureContext) {
    this.url = url;
    this.#agent = new Agent({
      secureContext,
      // Stated, so that NODE_TLS_REJECT_UNAUTHORIZED=0 does not apply.
      rejectUnauthorized: true,
      keepAlive: true,
      keepAliveMsecs: keepAliveMs,
      // This closes only idle connections. Those do not keep Node.js running.
      timeout: idleMsMax,
    });
    this.#agent.on('free', (socket: Socket) => this.#idleTimes.set(socket, new Stopwatch()));
  }

  /** Starts a request. It has no time limit, so the caller must abandon it if it takes too long. */
  send({ path, headers, body }: HttpRequest): Exchange {
    this.#closeStaleConnections();
    const method = body === undefined ? 'GET' : 'POST';
    const outgoing = httpsRequest(this.url, { agent: this.#agent, method, path, headers });
    return new Exchange(this.url, outgoing, body);
  }

  /** The agent's timer does the same, but no timer runs in a frozen process. */
  #closeStaleConnections(): void {
    // The agent takes the last socket, and skips destroyed ones only at the start of its list.
    for (const sockets of Object.values(this.#agent.freeSockets)) {
      for (const socket of sockets ?? []) {
        if ((this.#idleTimes.get(socket)?.elapsedMs ?? 0) <= idleMsMax) break;
        socket.destroy();
      }
    }
  }
}

/** One request in progress. */
export class Exchange {
  /** Never rejects. */
  readonly result: Promise<Reply | Loss>;
  readonly #outgoing: ClientRequest;
  #wasSent = false;

  constructor(url: URL, outgoing: ClientRequest, body: string | undefined) {
    this.#outgoing = outgoing;
    // Not even the headers are written before the server has proved its identity.
    outgoing.once('socket', (socket) => {
      if (outgoing.reusedSocket) this.#write(body);
      else socket.setKeepAlive(true, keepAliveMs).once('secureConnect', () => this.#write(body));
    });
    this.result = new Promise((resolve) => {
      const lose = (error: Error): void => resolve(this.#lossOf(url, error));
      outgoing.on('error', lose);
      outgoing.once('response', (response) => {
        const { statusCode: status = 0, headers } = response;
        const chunks: Buffer[] = [];
        let bytesLeft = body === undefined ? probeBytesMax : Infinity;
        response.on('data', (chunk: Buffer) => {
          bytesLeft -= chunk.length;
          if (bytesLeft >= 0) chunks.push(chunk);
          else outgoing.destroy(new Error('the response is too long'));
        });
        response.on('error', lose);
        response.once('end', () =>
          resolve({ kind: 'reply', status, headers, body: Buffer.concat(chunks) }),
        );
      });
    });
  }

  /** False until a verified connection has been given the request. */
  get wasSent(): boolean {
    return this.#wasSent;
  }

  /** Closes the connection. Resolves to a loss for `reason`, unless the result was there first. */
  abandon(reason: string): Promise<Reply | Loss> {
    this.#outgoing.destroy(new Error(reason));
    return this.result;
  }

  #write(body: string | undefined): void {
    if (this.#outgoing.destroyed) return;
    this.#wasSent = true;
    this.#outgoing.end(body);
  }

  #lossOf({ origin }: URL, { code = '', message }: NodeJS.ErrnoException): Loss {
    const isUnverified = Boolean((this.#outgoing.socket as TLSSocket | null)?.authorizationError);
    return {
      kind: 'loss',
      wasSent: this.#wasSent,
      isTlsFailure: isUnverified || code === 'EPROTO' || code.startsWith('ERR_SSL_'),
      // The error for a name with several addresses has only a code.
      reason: `${origin}: ${message.trim() || code}`,
    };
  }
}
