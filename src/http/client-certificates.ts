// Authentication by client certificate. A certificate is parsed once per connection. Its expiry,
// its CA and the deny list are checked on every request.
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import type { IssuedCertificate } from '#security/tls/deny-list.ts';
import { ExpiringClients } from '#security/tls/expiring-clients.ts';
import type { CertificateClaim } from '#security/tls/unverified-certificate.ts';
import type { ConnectionTable } from './connections/connection-table.ts';

interface ValidCertificate extends IssuedCertificate {
  /** End of validity, milliseconds since 1970. */
  readonly notAfterMs: number;
}

/** An `unnamed` certificate is valid but names no user. A `refused` one is not acceptable. */
export type ClientIdentity =
  | { readonly kind: 'none' }
  | (ValidCertificate & { readonly kind: 'user'; readonly name: string })
  | (ValidCertificate & { readonly kind: 'unnamed' })
  | RefusedIdentity;

export interface RefusedIdentity {
  readonly kind: 'refused';
  readonly reason: string;
  /** Set if it has expired. Only for logs. */
  readonly claim?: CertificateClaim;
}

export interface ClientCertificateOptions {
  readonly identify: (socket: TLSSocket) => ClientIdentity;
  /** Whether the cluster's deny list covers a certificate, which may name a user. */
  readonly denied?: (certificate: IssuedCertificate, user?: string) => boolean;
  /** Called for each request or connection that is refused because of its certificate. */
  readonly onRefused?: () => void;
  /** The wall clock, in milliseconds since 1970, for expiry. */
  readonly wallMs: () => number;
}

export class ClientCertificates {
  readonly #options: ClientCertificateOptions;
  readonly #connections: ConnectionTable;
  readonly #identities = new WeakMap<Socket, ClientIdentity>();
  readonly #expiring = new ExpiringClients();
  /** Open connections that have used a valid certificate. */
  readonly #socketsWithCertificate = new Set<Socket>();
  /** The handshake of a connection with a lower `sequence` may have used a CA that is now gone. */
  #trustedSequenceMin = 0;

  constructor(options: ClientCertificateOptions, connections: ConnectionTable) {
    this.#connections = connections;
    this.#options = options;
  }

  /** The identity that the connection's certificate proves at this moment. */
  identityOf(socket: Socket): ClientIdentity {
    const identity = this.#validate(socket);
    if (identity.kind === 'refused') {
      this.#options.onRefused?.();
      if (identity.claim) this.#expiring.noteRefusal(identity.claim.serial, this.#options.wallMs());
    } else if (
      identity.kind !== 'none' &&
      !socket.destroyed &&
      !this.#socketsWithCertificate.has(socket)
    ) {
      this.#socketsWithCertificate.add(socket);
      this.#expiring.noteUse(identity, this.#options.wallMs());
      socket.once('close', () => this.#socketsWithCertificate.delete(socket));
    }
    return identity;
  }

  /** A message for each certificate that is in use and expires soon. */
  expiring(): readonly string[] {
    const { wallMs, denied = () => false } = this.#options;
    return this.#expiring.describe(wallMs(), denied);
  }

  /** Like `identityOf`, but it is not counted as a refusal. */
  isRefused(socket: Socket): boolean {
    return this.#validate(socket).kind === 'refused';
  }

  #validate(socket: Socket): ClientIdentity {
    const identity = this.#identities.get(socket) ?? this.#identify(socket);
    if (identity.kind === 'none' || identity.kind === 'refused') return identity;
    if ((this.#connections.find(socket)?.sequence ?? 0) < this.#trustedSequenceMin)
      return { kind: 'refused', reason: 'its CA has changed' };
    const user = identity.kind === 'user' ? identity.name : undefined;
    if (this.#options.wallMs() >= identity.notAfterMs) {
      const claim = { serial: identity.serial, name: user ?? '' };
      return { kind: 'refused', reason: 'expired', claim };
    }
    if (this.#options.denied?.(identity, user) === true)
      return { kind: 'refused', reason: 'denied' };
    return identity;
  }

  /**
   * Closes connections whose certificate is refused. With `all`, that is the certificate of every
   * connection accepted so far, even one whose handshake or first request is still to come.
   */
  sweep(all: boolean): void {
    if (all) this.#trustedSequenceMin = this.#connections.acceptedTotal;
    for (const socket of this.#socketsWithCertificate) {
      const identity = this.identityOf(socket);
      // A new handshake may accept the same certificate, so its calls must not be told otherwise.
      if (all) socket.destroy();
      else if (identity.kind === 'refused') this.#connections.revoke(socket);
      // An open connection counts as a use, which spares each request this step.
      else if (identity.kind !== 'none') this.#expiring.noteUse(identity, this.#options.wallMs());
    }
  }

  #identify(socket: Socket): ClientIdentity {
    const identity: ClientIdentity =
      socket instanceof TLSSocket ? this.#options.identify(socket) : { kind: 'none' };
    this.#identities.set(socket, identity);
    return identity;
  }
}
