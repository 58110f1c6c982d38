// Implements Transport. Each node dials a heartbeat connection and a bulk connection to every peer.
// Both directions have their own, so simultaneous dials need no tie-breaking.

import { randomBytes, X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import { isNodeName, type NodeName } from '#base/identity/names.ts';
import { invariant } from '#base/invariant.ts';
import type { Message } from '#raft/message.ts';
import type { CertificateId } from '#security/tls/deny-list.ts';
import { type AuthenticatedNode, isNodeTrusted } from '#security/tls/peer-identity.ts';
import type { CallDone } from './calls.ts';
import { Dialer } from './dialer.ts';
import { type ConnectionKind, connectionOf } from './frame-kind.ts';
import {
  addressBytesMax,
  callDeadlineIntervalMs,
  engineBytesMax,
  peerIdleTimeoutMs,
  reportedReasonsMax,
  retiredConnectionsMax,
  stalledConnectionMs,
  timeoutCheckIntervalMs,
} from './limits.ts';
import type { NodePort } from './node-port.ts';
import { type ConnectionOwner, PeerConnection } from './peer-connection.ts';
import { openPeerListener } from './peer-listener.ts';
import { IncomingTransfer, OutgoingTransfer } from './snapshot-transfer.ts';
import type { OutgoingSnapshot, Transport, TransportOptions } from './transport.ts';

/** The process that is replaced logs this. After a normal restart, that one has exited. */
const replacedReason =
  'replaced by another process of this node; unless it has just restarted, a copy of its directory is running. Stop the copy: running both can lose acknowledged writes';

const connected = 'connected';

const hangUp = (socket: TLSSocket): void => {
  socket.on('error', () => undefined);
  socket.destroy();
};

/**
 * Runs a periodic check after pending socket reads, with a timestamp from before them. Otherwise a
 * process that was paused would mistake unread data for an idle peer.
 */
const setIntervalAfterReads = (
  intervalMs: number,
  monotonicMs: () => number,
  check: (nowMs: number) => void,
): NodeJS.Timeout => setInterval(() => setImmediate(check, monotonicMs()), intervalMs);

interface DialedPeer {
  readonly address: string;
  readonly dialers: readonly Dialer[];
}

export class PeerTransport implements Transport {
  readonly #options: TransportOptions;
  readonly #owner: ConnectionOwner;
  /** All connections that completed the TLS handshake. */
  readonly #connections = new Set<PeerConnection>();
  /** Incoming connections for an introduction. */
  readonly #introductions = new Map<TLSSocket, AuthenticatedNode>();
  readonly #links = new Map<string, PeerLinks>();
  readonly #dialed = new Map<NodeName, DialedPeer>();
  /** The last state passed to `onLink`, and the reasons reported in the current outage. */
  readonly #reported = new Map<NodeName, { readonly up: boolean; readonly reasons: Set<string> }>();
  readonly #timeoutTimer: NodeJS.Timeout;
  /** The dialers of outgoing snapshots. */
  readonly #snapshotDialers = new Set<Dialer>();
  /** Connections on which a peer offers or sends a snapshot. */
  readonly #incomingSnapshots = new Map<NodeName, PeerConnection>();
  /** Runs only while calls are pending. */
  #callDeadlineTimer: NodeJS.Timeout | undefined;
  #listener: NodePort | undefined;
  #closed = false;

  constructor(options: TransportOptions) {
    const { engine, advertise } = options;
    const isPrintable = /^[\x20-\x7e]*$/.test(engine + advertise);
    const isShort = engine.length <= engineBytesMax && advertise.length <= addressBytesMax;
    invariant(
      isPrintable && isShort,
      'the engine and address in a hello are short printable ASCII',
    );
    this.#options = options;
    this.#owner = {
      options,
      boot: randomBytes(16).toString('hex'),
      onOpened: (connection) => this.#connections.add(connection),
      onReady: (connection) => this.#onReady(connection),
      onClosed: (connection, reason) => this.#onClosed(connection, reason),
    };
    this.#timeoutTimer = setIntervalAfterReads(
      timeoutCheckIntervalMs,
      options.monotonicMs,
      (nowMs) => {
        for (const connection of this.#connections) connection.checkTimeouts(nowMs);
      },
    );
  }

  get port(): number {
    invariant(this.#listener !== undefined, 'the transport is listening');
    return this.#listener.port;
  }

  async listen(): Promise<void> {
    const { listenHost, listenPort, cluster, material, onRefused, storeId, policy } = this.#options;
    try {
      this.#listener = await openPeerListener({
        host: listenHost,
        port: listenPort,
        cluster,
        material,
        onRefused,
        storeId,
        onAuthenticated: (socket, authenticated, markAsMember) => {
          const onReady = (connection: PeerConnection): void => {
            if (policy.isMember(connection.key)) markAsMember();
            this.#onReady(connection);
          };
          const owner = { ...this.#owner, onReady };
          const connection = new PeerConnection(socket, authenticated, undefined, owner);
          const denial = this.#options.denied(authenticated);
          if (denial !== undefined) connection.refuse(denial);
        },
        onIntroduction: (socket, authenticated) => this.#onIntroduction(socket, authenticated),
      });
    } catch (error) {
      clearInterval(this.#timeoutTimer);
      throw error;
    }
  }

  setPeers(peers: ReadonlyMap<NodeName, string>): void {
    if (this.#closed) return;
    for (const [name, { address, dialers }] of this.#dialed) {
      if (peers.get(name) === address) continue;
      this.#dialed.delete(name);
      for (const dialer of dialers) dialer.stop('the peer address changed or was removed');
    }
    for (const [name, address] of peers) {
      if (name === this.#options.self || this.#dialed.has(name)) continue;
      const dialers = (['heartbeat', 'bulk'] as const).map((kind) =>
        this.#dial(name, kind, address),
      );
      this.#dialed.set(name, { address, dialers });
    }
  }

  send(messages: readonly Message[]): void {
    for (const message of messages) {
      invariant(message.kind !== 'snapshot', 'a snapshot is sent with sendSnapshot');
      this.#linksOf(message.to)?.pick(connectionOf[message.kind])?.send(message);
    }
  }

  call(
    to: NodeName,
    method: number,
    payload: Uint8Array,
    deadlineMs: number,
    done: CallDone,
  ): void {
    const connection = this.#links.get(to)?.pick('bulk');
    const { monotonicMs } = this.#options;
    const deadline = monotonicMs() + deadlineMs;
    const refusal =
      connection === undefined
        ? 'the peer is not connected'
        : connection.call(method, payload, deadline, done);
    if (refusal !== undefined) {
      setImmediate(() => done({ kind: 'failed', reason: refusal, sent: false }));
      return;
    }
    this.#callDeadlineTimer ??= setIntervalAfterReads(
      callDeadlineIntervalMs,
      monotonicMs,
      (nowMs) => this.#expireCalls(nowMs),
    );
  }

  sendSnapshot(to: NodeName, snapshot: OutgoingSnapshot): () => void {
    const address = this.#dialed.get(to)?.address;
    const transfer = new OutgoingTransfer(snapshot, this.#options.monotonicMs);
    if (address === undefined || this.#closed) {
      setImmediate(() => transfer.fail('there is no address to dial'));
      return () => undefined;
    }
    const onReady = (connection: PeerConnection): void => transfer.start(connection);
    const end = (reason: string): void => {
      this.#snapshotDialers.delete(dialer);
      transfer.fail(reason);
    };
    const dialer = new Dialer({
      name: to,
      kind: 'snapshot',
      address,
      owner: { ...this.#owner, onReady },
      once: true,
      onFailed: (reason) => setImmediate(() => end(reason)),
    });
    this.#snapshotDialers.add(dialer);
    return () => {
      dialer.stop('the snapshot transfer was cancelled');
      end('the snapshot transfer was cancelled');
    };
  }

  isUp(name: string): boolean {
    return this.#links.get(name)?.up ?? false;
  }

  isFlowing(name: string): boolean {
    return this.#links.get(name)?.isFlowing(this.#options.monotonicMs()) ?? false;
  }

  partialBytes(name: string): number {
    return this.#links.get(name)?.partialBytes ?? 0;
  }

  certificatesOf(name: string): readonly CertificateId[] {
    return this.#links.get(name)?.certificates ?? [];
  }

  silentMs(name: string): number {
    const links = this.#links.get(name);
    if (links === undefined) return Number.POSITIVE_INFINITY;
    return this.#options.monotonicMs() - links.receivedMs;
  }

  sweep(): void {
    for (const connection of [...this.#connections]) connection.sweep();
    for (const [socket, node] of this.#introductions) if (!this.#mayIntroduce(node)) hangUp(socket);
    for (const name of this.#dialed.keys()) this.#redialIfRenewed(name);
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    clearInterval(this.#timeoutTimer);
    for (const { dialers } of this.#dialed.values()) {
      for (const dialer of dialers) dialer.stop('this node is stopping');
    }
    for (const dialer of this.#snapshotDialers) dialer.stop('this node is stopping');
    for (const connection of [...this.#connections]) connection.close('this node is stopping');
    clearInterval(this.#callDeadlineTimer);
    await this.#listener?.close();
  }

  #onIntroduction(socket: TLSSocket, node: AuthenticatedNode): void {
    const { onIntroduction } = this.#options;
    if (onIntroduction === undefined || !this.#mayIntroduce(node)) {
      hangUp(socket);
      return;
    }
    this.#introductions.set(socket, node);
    socket.once('close', () => this.#introductions.delete(socket));
    onIntroduction(socket, node);
  }

  #mayIntroduce(node: AuthenticatedNode): boolean {
    const { denied, material } = this.#options;
    return denied(node) === undefined && isNodeTrusted(node, material().ca);
  }

  #dial(name: NodeName, kind: ConnectionKind, address: string): Dialer {
    const onFailed = (reason: string): void => this.#report(name, reason);
    return new Dialer({ name, kind, address, owner: this.#owner, onFailed });
  }

  /**
   * Replaces the connections to a peer after either side has a new certificate. The old ones serve
   * until then. Otherwise they would be cut, with their calls, when a certificate or CA expires.
   */
  #redialIfRenewed(name: NodeName): void {
    const peer = this.#dialed.get(name);
    const links = this.#links.get(name);
    if (peer === undefined || links === undefined || this.#closed) return;
    const ownSerial = new X509Certificate(this.#options.material().certificate).serialNumber;
    const dialers = peer.dialers.map((dialer) => {
      const { connection } = dialer;
      if (connection === undefined) return dialer;
      const isCurrent =
        connection.ownSerial === ownSerial && !links.hasNewerCertificateThan(connection);
      if (isCurrent) return dialer;
      dialer.release();
      return this.#dial(name, connection.kind, peer.address);
    });
    this.#dialed.set(name, { ...peer, dialers });
  }

  /** NodeId and NodeName are different brands of the same string. */
  #linksOf(node: Message['to']): PeerLinks | undefined {
    const name = String(node);
    return isNodeName(name) ? this.#links.get(name) : undefined;
  }

  #expireCalls(nowMs: number): void {
    let pendingCalls = 0;
    for (const connection of [...this.#connections]) {
      connection.expireCalls(nowMs);
      pendingCalls += connection.calls.size;
    }
    if (pendingCalls > 0) return;
    clearInterval(this.#callDeadlineTimer);
    this.#callDeadlineTimer = undefined;
  }

  #onReady(connection: PeerConnection): void {
    if (this.#closed) {
      connection.close('this node is stopping');
      return;
    }
    const { name } = connection.authenticated;
    if (connection.kind === 'snapshot') {
      this.#receiveSnapshot(connection, name);
      return;
    }
    let links = this.#links.get(name);
    if (links === undefined) {
      links = new PeerLinks();
      this.#links.set(name, links);
    }
    links.add(connection);
    this.#report(name, connected);
    this.#redialIfRenewed(name);
  }

  #receiveSnapshot(connection: PeerConnection, name: NodeName): void {
    this.#closeIfSilent(this.#incomingSnapshots.get(name));
    if (this.#incomingSnapshots.has(name)) {
      connection.decline('another snapshot of this node is in progress');
      return;
    }
    this.#incomingSnapshots.set(name, connection);
    const { policy, monotonicMs } = this.#options;
    const onSnapshot: TransportOptions['onSnapshot'] = (from, offer, incoming) => {
      for (const other of this.#incomingSnapshots.values()) this.#closeIfSilent(other);
      this.#options.onSnapshot(from, offer, incoming);
    };
    new IncomingTransfer(connection, { onSnapshot, policy, monotonicMs });
  }

  /**
   * A transfer waits minutes for its link to return, but not if another could begin. Its sender may
   * have lost power, and a node receives only one snapshot at a time.
   */
  #closeIfSilent(transfer: PeerConnection | undefined): void {
    if (transfer === undefined) return;
    const silentMs = this.#options.monotonicMs() - transfer.receivedMs;
    if (silentMs >= peerIdleTimeoutMs) transfer.close('replaced by a newer snapshot');
  }

  #onClosed(connection: PeerConnection, reason: string): void {
    this.#connections.delete(connection);
    const { name } = connection.authenticated;
    if (this.#incomingSnapshots.get(name) === connection) this.#incomingSnapshots.delete(name);
    const links = this.#links.get(name);
    // The connection was never ready, or has been replaced.
    if (links === undefined || !links.remove(connection)) return;
    this.#report(name, reason);
    if (links.empty && !this.#dialed.has(name)) {
      this.#links.delete(name);
      this.#reported.delete(name);
    }
  }

  /** Reports state changes, and each new failure reason while a peer is down. */
  #report(name: NodeName, reason: string): void {
    const up = this.isUp(name);
    const reported = this.#reported.get(name);
    // Only one of the two connections is ready so far.
    if (!up && reason === connected) return;
    if (reported?.up !== up) {
      this.#reported.set(name, { up, reasons: new Set([reason]) });
    } else {
      if (up || reported.reasons.has(reason) || reported.reasons.size >= reportedReasonsMax) return;
      reported.reasons.add(reason);
    }
    this.#options.onLink(name, up, reason);
  }
}

const slotOf = (connection: PeerConnection): string =>
  `${connection.dialedFor === undefined ? 'accepted' : 'dialed'} ${connection.kind}`;

/**
 * The newest ready connection to one peer for each kind and direction. Sending prefers outgoing
 * connections. Incoming ones let a node respond to a leader whose address it does not know yet.
 */
class PeerLinks {
  readonly #ready = new Map<string, PeerConnection>();
  #retiredCount = 0;
  /** When the last bulk connection that the peer dialed, and that is now closed, delivered data. */
  #lostInputMs = Number.NEGATIVE_INFINITY;
  #lastReceivedMs = Number.NEGATIVE_INFINITY;

  /** Whether both a heartbeat and a bulk connection are ready. */
  get up(): boolean {
    return this.pick('heartbeat') !== undefined && this.pick('bulk') !== undefined;
  }

  get empty(): boolean {
    return this.#ready.size === 0;
  }

  /** The certificates presented on these connections. */
  get certificates(): readonly CertificateId[] {
    return [...this.#ready.values()].map(({ authenticated }) => authenticated);
  }

  /** When a byte last arrived from this node on any connection. */
  get receivedMs(): number {
    return Math.max(
      this.#lastReceivedMs,
      ...[...this.#ready.values()].map((connection) => connection.receivedMs),
    );
  }

  /** The bulk connection that the peer's `pick` chooses. */
  get #input(): PeerConnection | undefined {
    return this.#ready.get('accepted bulk') ?? this.#ready.get('dialed bulk');
  }

  get partialBytes(): number {
    return this.#input?.partialBytes ?? 0;
  }

  isFlowing(nowMs: number): boolean {
    const input = this.#input;
    if (!this.up || input === undefined) return false;
    // A peer that has lost its own connection falls back to this node's. That one would need as
    // long again to show the same fault, so it is not believed until then.
    const isUntried =
      input.dialedFor !== undefined && nowMs - this.#lostInputMs < 2 * peerIdleTimeoutMs;
    return !isUntried && nowMs - input.receivedMs < stalledConnectionMs;
  }

  /** Whether the peer has connected with another certificate since `dialed` was opened. */
  hasNewerCertificateThan(dialed: PeerConnection): boolean {
    const accepted = this.#ready.get(`accepted ${dialed.kind}`);
    return (
      accepted !== undefined &&
      accepted.openedMs > dialed.openedMs &&
      accepted.authenticated.serial !== dialed.authenticated.serial
    );
  }

  /** The connection to send on. */
  pick(kind: ConnectionKind): PeerConnection | undefined {
    return this.#ready.get(`dialed ${kind}`) ?? this.#ready.get(`accepted ${kind}`);
  }

  /**
   * Adds a connection and closes the one it replaces. A different boot ID is reported on both
   * sides, because the peer has either restarted or been duplicated.
   */
  add(connection: PeerConnection): void {
    const slot = slotOf(connection);
    const older = this.#ready.get(slot);
    this.#ready.set(slot, connection);
    if (older === undefined) return;
    if (older.boot !== connection.boot) older.refuse(replacedReason);
    else if (older.kind !== 'bulk') older.close('replaced by a newer connection');
    else {
      // After a renewal the old connection still works, and its calls must not fail.
      const retiredSlot = `retired ${this.#retiredCount++ % retiredConnectionsMax}`;
      this.#ready.get(retiredSlot)?.close('replaced by a newer connection');
      this.#ready.set(retiredSlot, older);
      older.retire();
    }
  }

  /** Removes a closed connection. Returns whether it was present. */
  remove(connection: PeerConnection): boolean {
    for (const [slot, ready] of this.#ready) {
      if (ready !== connection) continue;
      this.#lastReceivedMs = Math.max(this.#lastReceivedMs, connection.receivedMs);
      if (slot === 'accepted bulk') this.#lostInputMs = connection.receivedMs;
      this.#ready.delete(slot);
      return true;
    }
    return false;
  }
}
