// Maintains one outgoing connection to a peer, reconnecting with exponential backoff and jitter.

import type { TLSSocket } from 'node:tls';
import type { NodeName } from '#base/identity/names.ts';
import type { HostPort } from '#base/io/host-port.ts';
import { backoffMs } from '#base/io/timers.ts';
import { handshakeGraceMs } from '#base/limits.ts';
import { priorityName } from '#security/tls/handshake-queue.ts';
import { identifyPeer } from '#security/tls/peer-identity.ts';
import { dialTls, handshakeFailureOf } from '#security/tls/secure-context.ts';
import { peerDialOptions } from '#security/tls/tls-options.ts';
import type { ConnectionKind } from './frame-kind.ts';
import { dialTimeoutMs, redialFirstMs, redialMaxMs } from './limits.ts';
import { resolveHostPort } from './peer-address.ts';
import { type ConnectionOwner, PeerConnection } from './peer-connection.ts';

export interface DialerOptions {
  readonly name: NodeName;
  readonly kind: ConnectionKind;
  /** host:port */
  readonly address: string;
  readonly owner: ConnectionOwner;
  /** Does not dial again when the attempt fails or the connection ends. */
  readonly once?: boolean;
  /** An attempt failed, or the connection ended. */
  readonly onFailed: (reason: string) => void;
}

/** Dials on construction and continues until `stop`. */
export class Dialer {
  readonly #options: DialerOptions;
  #stopped = false;
  readonly #backoff = new RedialBackoff();
  #attempts = 0;
  #timer: NodeJS.Timeout | undefined;
  #socket: TLSSocket | undefined;
  #connection: PeerConnection | undefined;
  #readySinceMs: number | undefined;

  constructor(options: DialerOptions) {
    this.#options = options;
    void this.#dial();
  }

  /** Ends the attempt or the connection and does not dial again. */
  stop(reason: string): void {
    this.#stopped = true;
    clearTimeout(this.#timer);
    if (this.#connection === undefined) this.#socket?.destroy();
    else this.#connection.close(reason);
  }

  /** The connection, if it is ready. */
  get connection(): PeerConnection | undefined {
    return this.#readySinceMs === undefined ? undefined : this.#connection;
  }

  /** Leaves the connection open, but does not dial again. */
  release(): void {
    this.#stopped = true;
  }

  async #dial(): Promise<void> {
    this.#timer = undefined;
    const addresses = await resolveHostPort(this.#options.address);
    if (this.#stopped) return;
    const address = addresses[this.#attempts % Math.max(addresses.length, 1)];
    this.#attempts += 1;
    if (address === undefined) this.#onFailure(`no address for ${this.#options.address}`);
    else this.#connect(address);
  }

  #connect({ host, port }: HostPort): void {
    const { owner, name } = this.#options;
    const storeId = owner.options.policy.storeIdOf(name);
    const servername = storeId === undefined ? '' : priorityName(storeId);
    const socket = dialTls({
      ...peerDialOptions(owner.options.material()),
      host,
      port,
      servername,
    });
    this.#socket = socket;
    let reason = 'the connection was closed in the handshake';
    const onTimeout = (): void => {
      reason = 'the handshake timed out';
      socket.destroy();
    };
    socket.setTimeout(dialTimeoutMs, () => socket.setTimeout(handshakeGraceMs, onTimeout));
    const onError = (error: Error): void => {
      reason = handshakeFailureOf(socket, error).reason;
    };
    const onClose = (): void => this.#onFailure(reason);
    socket.on('error', onError);
    socket.on('close', onClose);
    socket.once('secureConnect', () => {
      socket.setTimeout(0);
      this.#onSecure(socket);
      // Not earlier: if that throws, the socket is closed, and the peer must be dialed again.
      socket.removeListener('close', onClose);
    });
  }

  /** The peer may still reject this node. The connection is ready only after its hello. */
  #onSecure(socket: TLSSocket): void {
    const { name, kind, owner } = this.#options;
    const authenticated = identifyPeer(socket, { cluster: owner.options.cluster, name });
    const refusal =
      authenticated.kind === 'refused' ? authenticated.reason : owner.options.denied(authenticated);
    if (authenticated.kind === 'refused' || refusal !== undefined) {
      const reason = refusal ?? 'refused';
      const remote = `${socket.remoteAddress}:${socket.remotePort}`;
      owner.options.onRefused(remote, reason, 'certificate');
      socket.destroy();
      this.#onFailure(reason);
      return;
    }
    this.#connection = new PeerConnection(socket, authenticated, kind, {
      ...owner,
      onReady: (connection, peer) => {
        this.#readySinceMs = owner.options.monotonicMs();
        owner.onReady(connection, peer);
      },
      onClosed: (connection, reason) => {
        this.#connection = undefined;
        const readySinceMs = this.#readySinceMs;
        this.#readySinceMs = undefined;
        owner.onClosed(connection, reason);
        if (readySinceMs !== undefined) {
          this.#backoff.connectionClosed(
            owner.options.monotonicMs() - readySinceMs,
            connection.wasSwept,
          );
        }
        this.#onFailure(reason);
      },
    });
  }

  #onFailure(reason: string): void {
    this.#socket = undefined;
    if (this.#stopped) return;
    this.#options.onFailed(reason);
    if (this.#stopped || this.#options.once === true) return;
    const waitMs = this.#backoff.next(this.#options.owner.options.random());
    this.#timer = setTimeout(() => void this.#dial(), waitMs);
  }
}

/** The reconnect delay. It grows even if the peer accepts connections and then closes them. */
export class RedialBackoff {
  #failures = 0;

  /**
   * Resets the backoff after a stable connection, or one that this node's own sweep closed. A peer
   * cannot trigger sweeps, so it cannot cause a tight loop.
   */
  connectionClosed(readyForMs: number, wasSwept: boolean): void {
    if (wasSwept || readyForMs >= redialMaxMs) this.#failures = 0;
  }

  /**
   * The next delay in milliseconds.
   * @param random from 0 to 1
   */
  next(random: number): number {
    const delayMs = backoffMs({ firstMs: redialFirstMs, maxMs: redialMaxMs }, this.#failures);
    this.#failures += 1;
    return delayMs * (0.5 + random / 2);
  }
}
