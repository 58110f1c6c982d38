// Decides when a client opens sockets, and which one a call gets. No call waits for a socket:
// without one that is open, it uses HTTPS.

import type { Credential } from './credentials.ts';
import { type Endpoint, idleMsMax } from './endpoint.ts';
import type { Settings } from './options.ts';
import { CallSocket, type HandshakeFailure } from './socket.ts';
import { Stopwatch } from './time.ts';

/**
 * - `shared`: carries the calls outside transactions
 * - `transaction`: carries one transaction at a time, so that its COMMIT waits behind nothing
 * - `concurrent`: carries many concurrent transactions, whose steps then share its system calls
 */
export type Role = 'shared' | 'transaction' | 'concurrent';

/** A node keeps four times this many transactions for a socket, and then drops the oldest. */
const concurrentMax = 256;

/** Of each role. A token function may have a token for each of many users. */
const socketsMax = 20;
/** A larger call would delay the others on its socket. */
const callBytesMax = 64 * 1024;
/** A node stops reading a socket at twice this, so waiting writes would hold up reads. */
const loadBytesMax = 1024 * 1024;
/** After this long without a call, a node has dropped the transaction of a socket. */
const forgottenMs = 120_000;
/** How long a URL gets no handshake after it has refused one, and after one that may work soon. */
const [refusedMs, failedMs] = [60_000, 5000];
/** A token has just expired, or a node is stopping. */
const temporaryStatuses: ReadonlySet<number | undefined> = new Set([undefined, 401, 503]);

const fits = (body: string): boolean =>
  3 * body.length <= callBytesMax || Buffer.byteLength(body) <= callBytesMax;

const serves = (socket: CallSocket, endpoint: Endpoint, { token, tls }: Credential): boolean =>
  socket.endpoint === endpoint &&
  socket.credential.token === token &&
  socket.credential.tls === tls;

export class Sockets {
  readonly #report: Settings['report'];
  readonly #sockets: Readonly<Record<Role, Set<CallSocket>>> = {
    shared: new Set(),
    transaction: new Set(),
    concurrent: new Set(),
  };
  /** Since each of the latest tokens was used, the oldest first. */
  readonly #uses = new Map<string | undefined, Stopwatch>();
  readonly #pauses = new Map<Endpoint, { readonly ms: number; readonly age: Stopwatch }>();
  #isClosed = false;

  constructor(report: Settings['report']) {
    this.#report = report;
  }

  /** An open socket for a call with this body. One for a transaction is then held. */
  take(
    role: Role,
    endpoint: Endpoint,
    credential: Credential,
    body: string,
  ): CallSocket | undefined {
    if (!fits(body)) return undefined;
    for (const socket of this.#sockets[role]) {
      if (!serves(socket, endpoint, credential) || !socket.isAvailable) continue;
      if (socket.loadBytes >= loadBytesMax) return undefined;
      if (role !== 'shared') socket.hold();
      if (socket.takeRenewal()) this.#maybeOpen(role, endpoint, credential, socket);
      return socket;
    }
    return undefined;
  }

  /**
   * Call it when a call has succeeded over HTTPS, which shows that the server and the credential
   * are good. A socket costs a handshake, so only the second use within a few seconds opens one.
   */
  noteUse(role: Role, endpoint: Endpoint, credential: Credential): void {
    const isBusy = (this.#uses.get(credential.token)?.elapsedMs ?? Infinity) <= idleMsMax;
    this.#uses.delete(credential.token);
    this.#uses.set(credential.token, new Stopwatch());
    if (this.#uses.size > socketsMax) this.#uses.delete(this.#uses.keys().next().value);
    if (!isBusy) return;
    for (const socket of this.#sockets[role]) {
      if (serves(socket, endpoint, credential) && (socket.isOpening || socket.isAvailable)) return;
    }
    this.#maybeOpen(role, endpoint, credential);
  }

  /** Each socket closes after its last call and its last transaction. */
  close(): void {
    this.#isClosed = true;
    for (const sockets of Object.values(this.#sockets))
      for (const socket of sockets) socket.retire();
  }

  /** @param predecessor retires when the new socket is open, so that no call lacks one meanwhile */
  #maybeOpen(
    role: Role,
    endpoint: Endpoint,
    credential: Credential,
    predecessor?: CallSocket,
  ): void {
    const pause = this.#pauses.get(endpoint);
    if (this.#isClosed || (pause && pause.age.elapsedMs < pause.ms)) return;
    const sockets = this.#sockets[role];
    if (sockets.size >= (predecessor === undefined ? socketsMax : 2 * socketsMax)) {
      // An application may never end a transaction.
      for (const socket of sockets) if (socket.silentMs > forgottenMs) socket.close();
      return;
    }
    try {
      const socket: CallSocket = new CallSocket(endpoint, credential, {
        holdersMax: role === 'concurrent' ? concurrentMax : 1,
        onOpen: () => predecessor?.retire(),
        onEnd: (failure) => {
          sockets.delete(socket);
          if (failure !== undefined) this.#pause(endpoint, failure);
        },
      });
      sockets.add(socket);
    } catch (error) {
      // No call may fail, whatever a runtime or a library makes of the handshake.
      this.#pause(endpoint, { reason: String(error) });
    }
  }

  #pause(endpoint: Endpoint, { status, reason }: HandshakeFailure): void {
    const ms = temporaryStatuses.has(status) ? failedMs : refusedMs;
    this.#pauses.set(endpoint, { ms, age: new Stopwatch() });
    this.#report({ kind: 'https', url: endpoint.url.origin, reason });
  }
}
