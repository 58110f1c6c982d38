// The transport without TLS and frames. As in the real one, each node dials every peer, either side
// may refuse the other, the gate decides about all that arrives, and a silent connection is closed.
import type { NodeName } from '#base/identity/names.ts';
import { abilities } from '#protocol/abilities.ts';
import type { Message } from '#raft/message.ts';
import { RedialBackoff } from '#replication/transport/dialer.ts';
import { peerIdleTimeoutMs, stalledConnectionMs } from '#replication/transport/limits.ts';
import type {
  CallReply,
  CallResponse,
  PeerIdentity,
  Transport,
  TransportOptions,
} from '#replication/transport/transport.ts';
import type { Machine } from './machine.ts';
import { reach } from './network.ts';
import type { Process } from './scheduler.ts';
import type { World } from './world.ts';

const checkIntervalMs = 500;
/** After this time, TCP sends an unanswered SYN again. */
const retransmitMs = 1000;

interface Dialer {
  readonly name: NodeName;
  readonly backoff: RedialBackoff;
  end?: End;
}

/** One end of a connection. */
interface End {
  readonly owner: ModelTransport;
  readonly peer: PeerIdentity;
  readonly dialer: Dialer | undefined;
  readonly openedMs: number;
  /** What is on its way to this end, oldest first. */
  readonly inbox: (() => void)[];
  /** How many of those a cut link has delayed. */
  heldCount: number;
  readonly pendingCalls: Set<(reply: CallReply) => void>;
  other?: End;
  state: 'greeting' | 'ready' | 'closed';
  receivedMs: number;
}

interface Links {
  dialed?: End | undefined;
  accepted?: End | undefined;
  isUp: boolean;
  receivedMs: number;
}

export class ModelTransport implements Transport {
  readonly port = 0;
  readonly #world: World;
  readonly #machine: Machine;
  readonly #process: Process;
  readonly #options: TransportOptions;
  readonly #ends = new Set<End>();
  readonly #links = new Map<string, Links>();
  readonly #dialers = new Map<NodeName, Dialer>();

  constructor(world: World, machine: Machine, process: Process, options: TransportOptions) {
    this.#world = world;
    this.#machine = machine;
    this.#process = process;
    this.#options = options;
    world.scheduler.every(process, checkIntervalMs, () => this.#checkConnections());
  }

  async listen(): Promise<void> {}

  setPeers(peers: ReadonlyMap<NodeName, string>): void {
    for (const [name, { end }] of this.#dialers) {
      if (peers.has(name)) continue;
      this.#dialers.delete(name);
      if (end !== undefined) this.#close(end, 'the peer was removed');
    }
    for (const name of peers.keys()) {
      if (this.#dialers.has(name)) continue;
      const dialer = { name, backoff: new RedialBackoff() };
      this.#dialers.set(name, dialer);
      this.#dial(dialer);
    }
  }

  send(messages: readonly Message[]): void {
    for (const message of messages) {
      const end = this.#pick(message.to);
      if (end === undefined || message.kind === 'snapshot') continue;
      this.#post(end, ({ owner, peer }) => {
        const { policy, onMessages } = owner.#options;
        if (policy.allowsMessage(peer, message.kind, message.term))
          onMessages(peer.name, [message]);
      });
    }
  }

  call(
    to: NodeName,
    method: number,
    payload: Uint8Array,
    deadlineMs: number,
    done: (reply: CallReply) => void,
  ): void {
    const end = this.#pick(to);
    if (end === undefined) {
      setImmediate(() => done({ kind: 'failed', reason: 'not connected', sent: false }));
      return;
    }
    const settle = (reply: CallReply): void => {
      if (end.pendingCalls.delete(settle)) done(reply);
    };
    end.pendingCalls.add(settle);
    setTimeout(() => settle({ kind: 'failed', reason: 'timed out', sent: true }), deadlineMs);
    this.#post(end, (remote) => {
      const { owner, peer } = remote;
      const reply = (response: CallResponse): void =>
        owner.#post(remote, () => {
          if (this.#options.policy.allowsFrame(end.peer, 'reply')) settle(replyOf(response));
        });
      const { policy, onCall } = owner.#options;
      if (policy.allowsCall(peer, method)) onCall(peer.name, method, Buffer.from(payload), reply);
      else reply('declined');
    });
  }

  sendSnapshot(): never {
    throw new Error('model-database.ts sends the snapshots');
  }

  isUp(name: string): boolean {
    return this.#pick(name) !== undefined;
  }

  isFlowing(name: string): boolean {
    return this.isUp(name) && this.silentMs(name) < stalledConnectionMs;
  }

  partialBytes(): number {
    return 0;
  }

  certificatesOf(): readonly never[] {
    return [];
  }

  silentMs(name: string): number {
    return this.#world.scheduler.nowMs - (this.#links.get(name)?.receivedMs ?? -Infinity);
  }

  sweep(): void {
    for (const end of this.#ends) if (end.state === 'ready') this.#admit(end);
  }

  /** The kernel does the same for a process that is killed. */
  async close(): Promise<void> {
    this.#dialers.clear();
    for (const end of this.#ends) this.#hangUp(end);
  }

  #pick(name: string): End | undefined {
    const links = this.#links.get(name);
    return links?.dialed ?? links?.accepted;
  }

  #dial(dialer: Dialer): void {
    if (this.#dialers.get(dialer.name) !== dialer) return;
    const target = reach(this.#world, this.#machine, dialer.name);
    const acceptor = target?.port?.transport;
    if (target === undefined) setTimeout(() => this.#dial(dialer), retransmitMs);
    else if (acceptor === undefined) this.#redial(dialer);
    else {
      const end = this.#open(target, dialer);
      dialer.end = end;
      end.other = { ...acceptor.#endFor(this.#machine, undefined), other: end };
      this.#post(end, (remote) => {
        acceptor.#ends.add(remote);
        if (!acceptor.#admit(remote)) return;
        acceptor.#post(remote, () => this.#admit(end) && this.#onReady(end));
        acceptor.#onReady(remote);
      });
    }
  }

  #redial(dialer: Dialer): void {
    setTimeout(() => this.#dial(dialer), dialer.backoff.next(this.#options.random()));
  }

  #open(target: Machine, dialer: Dialer): End {
    const end = this.#endFor(target, dialer);
    this.#ends.add(end);
    return end;
  }

  #endFor({ member }: Machine, dialer: Dialer | undefined): End {
    const { nowMs } = this.#world.scheduler;
    const certificate = { serial: '1', issuer: '', notAfterMs: Infinity };
    const { name, keyPin, storeId, peerAddress: address } = member;
    return {
      owner: this,
      peer: {
        ...certificate,
        name,
        keyPin,
        storeId,
        address,
        engine: '',
        abilities,
      },
      dialer,
      openedMs: nowMs,
      inbox: [],
      heldCount: 0,
      pendingCalls: new Set(),
      state: 'greeting',
      receivedMs: nowMs,
    };
  }

  /** Tells a peer that is refused why, and closes the connection. */
  #admit(end: End): boolean {
    const admission = this.#options.admit(end.peer);
    if (admission.kind === 'admitted') return true;
    this.#post(end, (remote) => {
      const { owner, peer, dialer } = remote;
      const { policy } = owner.#options;
      const isHeard = policy.allowsFrame(peer, 'refusal');
      owner.#close(remote, 'refused by the peer');
      if (isHeard && dialer !== undefined && admission.code !== undefined)
        policy.onDialRefused(peer, admission.code);
    });
    this.#close(end, admission.reason);
    return false;
  }

  #onReady(end: End): void {
    const { name } = end.peer;
    const links = this.#links.get(name) ?? { isUp: false, receivedMs: 0 };
    this.#links.set(name, links);
    const slot = end.dialer === undefined ? 'accepted' : 'dialed';
    const older = links[slot];
    links[slot] = end;
    links.receivedMs = end.receivedMs;
    end.state = 'ready';
    if (older !== undefined) this.#close(older, 'replaced by a newer connection');
    this.#report(name, links, 'connected');
  }

  #hangUp(end: End): void {
    this.#post(end, (remote) => remote.owner.#close(remote, 'the peer closed the connection'));
    end.state = 'closed';
    this.#ends.delete(end);
  }

  #close(end: End, reason: string): void {
    const { dialer, peer, state } = end;
    if (state === 'closed') return;
    this.#hangUp(end);
    for (const settle of end.pendingCalls) settle({ kind: 'failed', reason, sent: true });
    const links = this.#links.get(peer.name);
    if (links?.dialed === end) links.dialed = undefined;
    if (links?.accepted === end) links.accepted = undefined;
    if (links !== undefined) this.#report(peer.name, links, reason);
    if (dialer === undefined) return;
    const readyMs = state === 'ready' ? this.#world.scheduler.nowMs - end.openedMs : 0;
    dialer.backoff.connectionClosed(readyMs, false);
    this.#redial(dialer);
  }

  #report(name: NodeName, links: Links, reason: string): void {
    if (links.isUp === this.isUp(name)) return;
    links.isUp = !links.isUp;
    this.#options.onLink(name, links.isUp, reason);
  }

  /** Runs `action` in the process of the other end, after all that was sent before. */
  #post({ other, state }: End, action: (remote: End) => void): void {
    if (other === undefined || state === 'closed') return;
    other.inbox.push(() => action(other));
    other.owner.#deliverLater(other);
  }

  #deliverLater(end: End): void {
    const { scheduler, network } = this.#world;
    scheduler.after(this.#process, network.delayMs(), () => {
      if (end.state === 'closed') return;
      if (!this.#isLinkOpen(end)) end.heldCount += 1;
      else {
        this.#noteInput(end);
        end.inbox.shift()?.();
      }
    });
  }

  #isLinkOpen({ other }: End): boolean {
    return other !== undefined && this.#world.network.isOpen(this.#machine, other.owner.#machine);
  }

  #noteInput(end: End): void {
    end.receivedMs = this.#world.scheduler.nowMs;
    const links = end.state === 'ready' ? this.#links.get(end.peer.name) : undefined;
    if (links !== undefined) links.receivedMs = end.receivedMs;
  }

  /** Stands for the keepalives, for TCP's retransmissions, and for the reset after a reboot. */
  #checkConnections(): void {
    const { nowMs } = this.#world.scheduler;
    for (const end of this.#ends) {
      const remote = end.other?.owner;
      if (remote !== undefined && this.#isLinkOpen(end)) {
        for (; end.heldCount > 0; end.heldCount -= 1) this.#deliverLater(end);
        const { isAlive, pausedUntilMs } = remote.#process;
        if (isAlive && pausedUntilMs <= nowMs && end.state === 'ready') this.#noteInput(end);
        if (!isAlive && remote.#machine.isPowered) this.#close(end, 'reset by the peer');
      }
      if (nowMs - end.receivedMs >= peerIdleTimeoutMs) this.#close(end, 'no data received');
    }
  }
}

const replyOf = (response: CallResponse): CallReply =>
  typeof response === 'string'
    ? { kind: 'failed', reason: response, sent: response === 'lost' }
    : { kind: 'reply', payload: Buffer.from(response) };
