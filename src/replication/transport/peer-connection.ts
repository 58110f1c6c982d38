// One connection to an authenticated node: the hello exchange, then Raft messages, calls or a
// snapshot. Invalid input closes the connection and must never throw.

import type { TLSSocket } from 'node:tls';
import { invariant } from '#base/invariant.ts';
import { unmapped } from '#base/io/addresses.ts';
import { frameBytesMax, helloBytesMax } from '#base/limits.ts';
import type { RefusalCode } from '#protocol/peer-refusal.ts';
import { refusalCodeFromWords } from '#protocol/previous-release.ts';
import type { Message } from '#raft/message.ts';
import { type AuthenticatedNode, isNodeTrusted } from '#security/tls/peer-identity.ts';
import {
  type CallDone,
  decodeCall,
  decodeReply,
  encodeCall,
  encodeReply,
  OutstandingCalls,
} from './calls.ts';
import {
  type ConnectionKind,
  connectionOf,
  type FrameName,
  frameKind,
  messageFrameKind,
  type PeerMessage,
} from './frame-kind.ts';
import { FrameLink } from './frame-link.ts';
import {
  checkHello,
  decodeHello,
  decodeRefusal,
  encodeHello,
  encodeRefusal,
  protocolVersion,
} from './hello.ts';
import {
  bulkUnsentBytesMax,
  closeGraceMs,
  expiryGraceMs,
  frameBytesPerMsMin,
  frameTimeoutMs,
  heartbeatFrameBytesMax,
  heartbeatUnsentBytesMax,
  helloTimeoutMs,
  keepaliveIntervalMs,
  outstandingCallsMax,
  peerIdleTimeoutMs,
  retiredMsMin,
  snapshotFrameBytesMax,
  snapshotIdleMs,
} from './limits.ts';
import { decodeMessage, encodeMessage } from './message-codec.ts';
import type { CallResponse, PeerIdentity, PeerKey, TransportOptions } from './transport.ts';

/** Handles the frames of a snapshot connection. */
export interface SnapshotFrameHandler {
  /** Returns a description of the protocol violation, if any. */
  onFrame(kind: number, payload: Buffer): string | undefined;
  /** Polled periodically. Returns a reason if the transfer has timed out. */
  checkTimeout(nowMs: number): string | undefined;
  /** Called once when the connection closes. */
  onClosed(reason: string): void;
}

/** The transport's settings and lifecycle callbacks. */
export interface ConnectionOwner {
  readonly options: TransportOptions;
  /** 16 random bytes in hexadecimal, chosen at process start. */
  readonly boot: string;
  /** Called after the TLS handshake, before the hello. */
  readonly onOpened: (connection: PeerConnection) => void;
  /** The peer is known and admitted: the connection may be used. */
  readonly onReady: (connection: PeerConnection, peer: PeerIdentity) => void;
  /** Called once, even if the connection never became ready. */
  readonly onClosed: (connection: PeerConnection, reason: string) => void;
}

const untrusted = 'the CA of this certificate is no longer trusted';
const kindBytes = 1;
const empty = Buffer.alloc(0);

/** Frames that the policy decides by kind alone. The others are decoded first. */
const plainFrames = new Map<number, FrameName>(
  (['alive', 'reply', 'snapshotChunk', 'snapshotProgress'] as const).map((name) => [
    frameKind[name],
    name,
  ]),
);

const frameBytesMaxByKind: Readonly<Record<ConnectionKind, number>> = {
  heartbeat: heartbeatFrameBytesMax,
  bulk: frameBytesMax,
  snapshot: snapshotFrameBytesMax,
};

export class PeerConnection {
  readonly authenticated: AuthenticatedNode;
  readonly dialedFor: ConnectionKind | undefined;
  readonly remoteAddress: string;
  readonly openedMs: number;
  /** The serial number of the certificate that this node presented. */
  readonly ownSerial: string | undefined;
  readonly calls = new OutstandingCalls();
  readonly #socket: TLSSocket;
  readonly #owner: ConnectionOwner;
  readonly #link: FrameLink;
  #peer: PeerIdentity | undefined;
  #kind: ConnectionKind | undefined;
  #boot = '';
  #closed = false;
  #receivedMessages: Message[] = [];
  /** The CA file against which the peer was last verified. */
  #trustedBy = '';
  /** The frame handler of a snapshot connection. */
  #snapshot: SnapshotFrameHandler | undefined;
  #pendingReplies = 0;
  #swept = false;
  #retiredMs = Number.POSITIVE_INFINITY;

  constructor(
    socket: TLSSocket,
    authenticated: AuthenticatedNode,
    dialedFor: ConnectionKind | undefined,
    owner: ConnectionOwner,
  ) {
    this.authenticated = authenticated;
    this.dialedFor = dialedFor;
    this.#kind = dialedFor;
    this.#socket = socket;
    this.#owner = owner;
    this.remoteAddress = `${unmapped(socket.remoteAddress ?? 'unknown')}:${socket.remotePort}`;
    this.openedMs = owner.options.monotonicMs();
    this.ownSerial = socket.getX509Certificate()?.serialNumber;
    socket.setNoDelay(true);
    socket.setKeepAlive(true);
    this.#link = new FrameLink(socket, {
      frameBytesMax: helloBytesMax,
      onFrame: (kind, payload) => this.#onFrame(kind, payload),
      onChunkEnd: () => this.#deliver(),
      onBroken: (reason) => this.#closeForViolation(reason),
      monotonicMs: owner.options.monotonicMs,
    });
    socket.on('error', (error) => this.close(error.message));
    socket.on('end', () => this.close('the peer closed the connection'));
    socket.on('close', () => this.close('the connection was closed'));
    owner.onOpened(this);
    if (dialedFor !== undefined) this.#sendHello(dialedFor);
  }

  /** Available once the connection is ready. */
  get kind(): ConnectionKind {
    invariant(this.#kind !== undefined, 'the connection kind is read only after the hello');
    return this.#kind;
  }

  /** The peer's key, for policy checks. It includes the key history once the hello is accepted. */
  get key(): PeerKey {
    return this.#peer ?? this.authenticated;
  }

  /** The peer's boot ID. Empty until the connection is ready. */
  get boot(): string {
    return this.#boot;
  }

  /** Whether `sweep` closed the connection. */
  get wasSwept(): boolean {
    return this.#swept;
  }

  /** When a byte last arrived. */
  get receivedMs(): number {
    return this.#link.receivedMs;
  }

  /** How much of an incomplete frame has arrived, or 0 if there is none. */
  get partialBytes(): number {
    return this.#link.partialBytes;
  }

  /** Queues a message, or drops it if the send buffer is full. */
  send(message: PeerMessage): void {
    const unsentBytesMax = this.kind === 'bulk' ? bulkUnsentBytesMax : heartbeatUnsentBytesMax;
    if (this.#closed || this.#link.unsentBytes > unsentBytesMax) return;
    const payload = encodeMessage(message);
    invariant(
      payload.length + kindBytes <= this.#frameBytesMax(),
      'a Raft message fits into a frame',
    );
    this.#link.send(messageFrameKind[message.kind], payload);
  }

  /** Starts a call. If it cannot, returns the reason and does not call `done`. */
  call(
    method: number,
    payload: Uint8Array,
    deadlineMs: number,
    done: CallDone,
  ): string | undefined {
    if (this.calls.full) return 'too many calls are pending';
    if (this.#link.unsentBytes > bulkUnsentBytesMax) return 'the send buffer is full';
    // Reserves 1 KiB for the call's envelope.
    if (payload.length > frameBytesMax - 1024) return 'the call is larger than a frame';
    const id = this.calls.add(done, deadlineMs, this.#link.flushes);
    this.#link.send(frameKind.call, encodeCall(id, method, payload));
    return undefined;
  }

  /** Sets the frame handler of a snapshot connection. */
  setSnapshotHandler(snapshot: SnapshotFrameHandler): void {
    invariant(
      this.kind === 'snapshot' && this.#snapshot === undefined,
      'a connection carries one snapshot',
    );
    this.#snapshot = snapshot;
  }

  /** Queues a snapshot frame. The caller must respect the receiver's window. */
  sendSnapshotFrame(kind: number, payload: Uint8Array): void {
    invariant(payload.length + kindBytes <= this.#frameBytesMax(), 'a frame of a snapshot fits');
    this.#link.send(kind, payload);
  }

  /**
   * Checks admission, certificate expiry and CA trust again, and closes the connection on failure.
   */
  sweep(): void {
    const peer = this.#peer;
    if (peer === undefined) return;
    const { admit, wallMs } = this.#owner.options;
    const admission = admit(peer);
    if (admission.kind === 'refused') this.#closeBySweep(admission.reason, admission.code);
    else if (wallMs() > peer.notAfterMs + expiryGraceMs) this.#closeBySweep('certificate_expired');
    else if (!this.#isTrusted()) this.#closeBySweep(untrusted);
  }

  #closeBySweep(reason: string, code?: RefusalCode): void {
    this.#swept = true;
    this.refuse(reason, code);
  }

  /** Verifies the chain only if a CA may have been removed since the handshake. */
  #isTrusted(): boolean {
    const { ca } = this.#owner.options.material();
    if (ca === this.#trustedBy) return true;
    if (!isNodeTrusted(this.authenticated, ca)) return false;
    this.#trustedBy = ca;
    return true;
  }

  /** Closes the connection once its calls have ended, because a newer one replaces it. */
  retire(): void {
    this.#retiredMs = this.#owner.options.monotonicMs();
  }

  /** Enforces timeouts and sends keepalives. Called periodically. */
  checkTimeouts(nowMs: number): void {
    const link = this.#link;
    if (this.#peer === undefined) {
      if (nowMs - this.openedMs >= helloTimeoutMs)
        this.#closeForViolation('timed out waiting for the hello');
      return;
    }
    // Other connections are cheap to replace, but a snapshot would start from its beginning.
    const isSnapshot = this.#snapshot !== undefined;
    const silentMsMax = isSnapshot ? snapshotIdleMs : peerIdleTimeoutMs;
    if (link.silentMs(nowMs) >= silentMsMax) {
      this.close(`no data received for ${silentMsMax} ms`);
      return;
    }
    const frameMs = nowMs - (link.partialSinceMs ?? nowMs);
    if (!isSnapshot && frameMs >= frameTimeoutMs + link.partialBytes / frameBytesPerMsMin) {
      this.#closeForViolation('timed out reading a frame');
      return;
    }
    if (nowMs - this.#retiredMs >= retiredMsMin && this.calls.size + this.#pendingReplies === 0) {
      this.close('replaced by a newer connection');
      return;
    }
    const timeoutReason = this.#snapshot?.checkTimeout(nowMs);
    if (timeoutReason !== undefined) this.refuse(timeoutReason);
    if (nowMs - link.sentMs >= keepaliveIntervalMs) link.send(frameKind.alive, empty);
  }

  /** Ends calls that are past their deadline. */
  expireCalls(nowMs: number): void {
    this.calls.expire(nowMs, this.#link.flushes);
  }

  /** Reports a refusal, sends the reason to the peer and closes. */
  refuse(reason: string, code?: RefusalCode): void {
    if (this.#closed) return;
    this.#owner.options.onRefused(this.remoteAddress, reason, 'certificate');
    this.decline(reason, code);
  }

  /** Like `refuse` without the report, for when the peer is not at fault. */
  decline(reason: string, code?: RefusalCode): void {
    if (this.#closed) return;
    this.#link.send(frameKind.refusal, encodeRefusal(reason, code));
    this.close(reason);
  }

  /** Flushes and closes. `reason` is not sent to the peer. */
  close(reason: string): void {
    if (this.#closed) return;
    this.#closed = true;
    if (this.#socket.writable) this.#link.flush();
    this.#link.stop();
    this.#socket.destroySoon();
    // A peer that does not read could hold the socket indefinitely.
    setTimeout(() => this.#socket.destroy(), closeGraceMs).unref();
    this.calls.failAll(reason, this.#link.flushes);
    this.#snapshot?.onClosed(reason);
    this.#owner.onClosed(this, reason);
  }

  #frameBytesMax(): number {
    return frameBytesMaxByKind[this.kind];
  }

  #sendHello(connection: ConnectionKind): void {
    const { cluster, self, storeId, engine, advertise, keyHistory } = this.#owner.options;
    this.#link.send(
      frameKind.hello,
      encodeHello({
        version: protocolVersion,
        cluster,
        name: self,
        storeId,
        boot: this.#owner.boot,
        connection,
        address: advertise,
        keyHistory: keyHistory?.() ?? empty,
        engine,
      }),
    );
  }

  /** Returns whether to continue reading. */
  #onFrame(kind: number, payload: Buffer): boolean {
    if (kind === frameKind.refusal) this.#onRefusal(payload);
    else if (this.#peer === undefined) this.#onHello(kind, payload);
    else this.#onReadyFrame(kind, payload, this.#peer);
    return !this.#closed;
  }

  #onRefusal(payload: Buffer): void {
    const { policy, self } = this.#owner.options;
    if (!policy.allowsFrame(this.key, 'refusal')) {
      this.close('refused by a peer that is not a member');
      return;
    }
    const decoded = decodeRefusal(payload);
    if (decoded.kind !== 'ok') {
      this.close(decoded.reason);
      return;
    }
    const { reason, code = refusalCodeFromWords(reason, self) } = decoded.value;
    this.close(`refused by the peer: ${reason}`);
    if (code !== undefined && this.dialedFor !== undefined) policy.onDialRefused(this.key, code);
  }

  #onHello(kind: number, payload: Buffer): void {
    if (kind !== frameKind.hello) {
      this.#closeForViolation(`frame kind ${kind} before the hello`);
      return;
    }
    // A sweep skips connections without a hello.
    if (!this.#isTrusted()) {
      this.refuse(untrusted);
      return;
    }
    const hello = decodeHello(payload);
    if (hello.kind === 'broken') {
      this.refuse(hello.reason);
      return;
    }
    const { cluster, self, admit } = this.#owner.options;
    const { authenticated, dialedFor } = this;
    const result = checkHello(hello.value, { cluster, self, authenticated, dialedFor, admit });
    if (result.kind === 'refused') {
      this.refuse(result.reason, result.code);
      return;
    }
    this.#kind = result.connection;
    this.#peer = result.peer;
    this.#boot = hello.value.boot;
    this.#link.raiseFrameLimit(this.#frameBytesMax());
    if (dialedFor === undefined) this.#sendHello(result.connection);
    this.#owner.onReady(this, result.peer);
  }

  #onReadyFrame(kind: number, payload: Buffer, peer: PeerIdentity): void {
    const name = plainFrames.get(kind);
    if (name !== undefined && !this.#owner.options.policy.allowsFrame(peer, name)) {
      if (this.#snapshot !== undefined) this.decline('this peer may not transfer a snapshot');
      return;
    }
    if (this.#snapshot !== undefined && kind !== frameKind.alive) {
      const reason = this.#snapshot.onFrame(kind, payload);
      if (reason !== undefined) this.#closeForViolation(reason);
      return;
    }
    switch (kind) {
      case frameKind.alive:
        return;
      case frameKind.call:
        this.#onCall(payload, peer);
        return;
      case frameKind.reply:
        this.#onReply(payload);
        return;
      default:
        this.#onMessage(kind, payload, peer);
    }
  }

  #onMessage(kind: number, payload: Buffer, peer: PeerIdentity): void {
    const message = decodeMessage(kind, payload);
    if (message.kind === 'broken') {
      this.#closeForViolation(message.reason);
      return;
    }
    const { from, to, kind: messageKind } = message.value;
    if (String(from) !== peer.name || String(to) !== this.#owner.options.self) {
      this.refuse('identity_mismatch');
    } else if (connectionOf[messageKind] !== this.kind) {
      this.#closeForViolation(`${messageKind} on a connection for ${this.kind}`);
    } else if (this.#owner.options.policy.allowsMessage(peer, messageKind, message.value.term)) {
      this.#receivedMessages.push(message.value);
    }
  }

  /** Delivers the messages of one chunk as a batch. */
  #deliver(): void {
    if (this.#receivedMessages.length === 0 || this.#closed) return;
    const messages = this.#receivedMessages;
    this.#receivedMessages = [];
    this.#owner.options.onMessages(this.authenticated.name, messages);
  }

  #onCall(payload: Buffer, peer: PeerIdentity): void {
    const call = decodeCall(payload);
    if (call.kind === 'broken' || this.kind !== 'bulk') {
      this.#closeForViolation(
        call.kind === 'broken' ? call.reason : 'a call on a heartbeat connection',
      );
      return;
    }
    const { id, method, payload: request } = call.value;
    const { policy } = this.#owner.options;
    if (this.#pendingReplies >= outstandingCallsMax || !policy.allowsCall(peer, method)) {
      this.#reply(id, 'declined');
      return;
    }
    this.#pendingReplies += 1;
    let replied = false;
    this.#owner.options.onCall(peer.name, method, request, (response) => {
      invariant(!replied, 'a call is replied to once');
      replied = true;
      this.#pendingReplies -= 1;
      this.#reply(id, response);
    });
  }

  #reply(id: number, response: CallResponse): void {
    if (this.#closed) return;
    if (this.#link.unsentBytes > 2 * bulkUnsentBytesMax) {
      this.close('the peer is not reading its replies');
      return;
    }
    const result = response.length > frameBytesMax - 1024 ? 'lost' : response;
    const frame =
      typeof result === 'string' ? encodeReply(id, result, empty) : encodeReply(id, 'ok', result);
    this.#link.send(frameKind.reply, frame);
  }

  #onReply(payload: Buffer): void {
    const reply = decodeReply(payload);
    if (reply.kind === 'broken') this.#closeForViolation(reply.reason);
    else this.calls.settle(reply.value);
  }

  /** Reports a protocol violation and closes. */
  #closeForViolation(reason: string): void {
    if (this.#closed) return;
    this.#owner.options.onRefused(this.remoteAddress, reason, 'handshake');
    this.close(reason);
  }
}
