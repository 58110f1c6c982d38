// Tracks the API server's connections and decides which one to close when there are too many.
//
// A limit that refused new connections could be used up by anyone. A new connection therefore
// evicts an old one. Unauthenticated connections are grouped by source and by how far they have
// come, and the largest group loses its oldest member. A flood thus evicts its own connections,
// even when it shares an address with real users.

import type { Socket } from 'node:net';
import { sourceOf } from '#base/io/addresses.ts';
import { RoundRobin } from '#base/io/round-robin.ts';
import { type AuthReload, isLoginRevoked } from '#security/auth/auth-file.ts';
import type { Login } from '#security/auth/principal.ts';

/** Distinct credentials remembered for one connection, which a proxy may share among clients. */
const loginsPerConnectionMax = 256;

/** How far an unauthenticated connection has come. */
type Stage = 'accepted' | 'handshake' | 'established' | 'login';

export interface Connection {
  /** How many connections were accepted before this one. */
  readonly sequence: number;
  /** The TCP socket, replaced by the TLS socket after the handshake. */
  socket: Socket;
  /** The client's IP address: from the PROXY header if there is one, otherwise from TCP. */
  address: string;
  /** The credentials that have been accepted on this connection. */
  readonly logins: Login[];
  /** That of its current request, or of the last one. Requests run one at a time. */
  latestLogin?: Login;
  /** Its certificate was refused, so no further request can succeed. */
  isRefused?: true;
  /** Set by a protocol that answers its open calls, and then closes the connection itself. */
  onRevoked?: () => void;
}

export interface ConnectionLimits {
  readonly totalMax: number;
  readonly unauthenticatedMax: number;
  /** Of the unauthenticated ones, those past their handshake. Each can hold 200 KiB of input. */
  readonly establishedMax: number;
}

export class ConnectionTable {
  readonly #limits: ConnectionLimits;
  readonly #onEvicted: () => void;
  /** By source and stage. */
  readonly #unauthenticated = new RoundRobin<Connection>();
  /** By the first user who authenticated. */
  readonly #authenticated = new RoundRobin<Connection>();
  /** The unauthenticated ones that have completed their handshake, grouped likewise. */
  readonly #established = new RoundRobin<Connection>();
  readonly #bySocket = new WeakMap<Socket, Connection>();
  #acceptedTotal = 0;
  /** When a connection last logged in, by `performance.now`. */
  lastLoginMs = -Infinity;

  constructor(limits: ConnectionLimits, onEvicted: () => void) {
    this.#limits = limits;
    this.#onEvicted = onEvicted;
  }

  /** The `sequence` of the next connection. */
  get acceptedTotal(): number {
    return this.#acceptedTotal;
  }

  /** Health checks do not log in. */
  get hasClients(): boolean {
    return this.#all().some(({ logins }) => logins.length > 0);
  }

  /** Registers a TCP connection, evicting another one if a limit is reached. */
  add(socket: Socket, address: string): Connection {
    this.#evict(this.#chooseVictim());
    const connection: Connection = { sequence: this.#acceptedTotal, socket, address, logins: [] };
    this.#acceptedTotal += 1;
    this.#unauthenticated.add(groupOf(connection, 'accepted'), connection);
    socket.once('close', () => this.#remove(connection));
    return connection;
  }

  /** Records progress. Has no effect on a connection that is authenticated or closed. */
  setStage(connection: Connection, stage: Stage): void {
    for (const groups of [this.#unauthenticated, this.#established])
      if (groups.delete(connection)) groups.add(groupOf(connection, stage), connection);
  }

  /** Records a completed TLS handshake, evicting another connection if a limit is reached. */
  establish(connection: Connection, tlsSocket: Socket): void {
    if (this.#established.size >= this.#limits.establishedMax)
      this.#evict(first(this.#established.largest()));
    this.#established.add(groupOf(connection, 'established'), connection);
    connection.socket = tlsSocket;
    this.#bySocket.set(tlsSocket, connection);
    this.setStage(connection, 'established');
  }

  find(tlsSocket: Socket): Connection | undefined {
    return this.#bySocket.get(tlsSocket);
  }

  /** The first user who has logged in on a connection. */
  userOf(tlsSocket: Socket): string | undefined {
    return this.find(tlsSocket)?.logins.find(({ by }) => by !== 'nothing')?.principal.name;
  }

  /** Records accepted credentials. Returns whether they are new on this connection. */
  recordLogin(connection: Connection, login: Login): boolean {
    connection.latestLogin = login;
    if (connection.logins.some((known) => isSameLogin(known, login))) return false;
    connection.logins.push(login);
    this.lastLoginMs = performance.now();
    // Anyone can act as the anonymous user, so that earns no protection from eviction.
    if (login.by !== 'nothing' && this.#unauthenticated.delete(connection)) {
      this.#established.delete(connection);
      this.#authenticated.add(login.principal.name, connection);
    }
    return true;
  }

  /** Whether the connection must close after its current response. That bounds its logins too. */
  isExhausted(connection: Connection): boolean {
    return connection.isRefused ?? connection.logins.length >= loginsPerConnectionMax;
  }

  /**
   * Closes the connections whose latest credential was revoked, and returns their number. Earlier
   * ones do not count: a client keeps its connections when it changes to a new token.
   */
  closeRevoked(reload: AuthReload): number {
    const revoked = this.#all().filter(
      ({ latestLogin }) => latestLogin !== undefined && isLoginRevoked(latestLogin, reload),
    );
    for (const { socket } of revoked) this.revoke(socket);
    return revoked.length;
  }

  /** Closes a connection whose credential is no longer valid. */
  revoke(tlsSocket: Socket): void {
    const onRevoked = this.find(tlsSocket)?.onRevoked;
    if (onRevoked === undefined) tlsSocket.destroy();
    else onRevoked();
  }

  closeAll(): void {
    for (const { socket } of this.#all()) socket.destroy();
  }

  #all(): Connection[] {
    return [...this.#unauthenticated.items(), ...this.#authenticated.items()];
  }

  #evict(victim: Connection | undefined): void {
    if (victim === undefined) return;
    this.#remove(victim);
    victim.socket.destroy();
    this.#onEvicted();
  }

  #remove(connection: Connection): void {
    this.#established.delete(connection);
    this.#unauthenticated.delete(connection);
    this.#authenticated.delete(connection);
  }

  #chooseVictim(): Connection | undefined {
    const { totalMax, unauthenticatedMax } = this.#limits;
    const unauthenticated = this.#unauthenticated.size;
    if (unauthenticated < unauthenticatedMax) {
      if (unauthenticated + this.#authenticated.size < totalMax) return undefined;
      // An eighth is kept for clients that are logging in, or one user could keep all others out.
      if (unauthenticated < totalMax / 8) return first(this.#authenticated.largest());
    }
    // A flood from many addresses has only small groups, and a real client's may be the largest.
    const largest = this.#unauthenticated.largest();
    return largest.size > unauthenticated / 32 ? first(largest) : this.#unauthenticated.oldest;
  }
}

const first = ([connection]: Iterable<Connection>): Connection | undefined => connection;

const groupOf = ({ address }: Connection, stage: Stage): string => `${sourceOf(address)} ${stage}`;

const isSameLogin = (left: Login, right: Login): boolean =>
  left.principal.name === right.principal.name &&
  left.by === right.by &&
  left.tokenId === right.tokenId &&
  left.subject === right.subject;
