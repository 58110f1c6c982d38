// This node's connections to its peers: the transport, the gate that decides what a peer may send,
// and the calls on top of them. The connections follow the membership.

import { EventEmitter } from 'node:events';
import type { TLSSocket } from 'node:tls';
import { messageOf } from '#base/errors.ts';
import type { NodeName } from '#base/identity/names.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { ThrottledLog } from '#base/telemetry/throttled-log.ts';
import { version } from '#base/version.ts';
import { type Members, votingNames } from '#cluster/membership/members.ts';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import type { ClusterNode } from '#protocol/backend.ts';
import type { Message } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import { nodeId } from '#raft/types.ts';
import { linkLogFields } from '#replication/transport/link-fields.ts';
import { ProbeTracker } from '#replication/transport/tls-self-test.ts';
import type {
  IncomingSnapshot,
  SnapshotAnnouncement,
  Transport,
  TransportOptions,
} from '#replication/transport/transport.ts';
import type { RefusalCause } from '#security/tls/handshake-queue.ts';
import type { AuthenticatedNode } from '#security/tls/peer-identity.ts';
import type { HandshakeFailureCode } from '#security/tls/secure-context.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { Introductions } from './introductions.ts';
import { OwnKey } from './own-key.ts';
import { PeerCalls, peerCalls } from './peer-calls.ts';
import { PeerGate } from './peer-gate.ts';
import { EngineFingerprints } from './sqlite-versions.ts';

export interface PeersOptions {
  readonly config: NodeConfig;
  readonly identity: DirectoryIdentity;
  readonly material: () => PeerMaterial;
  /** The last entry in this node's database. */
  readonly appliedIndex: () => number;
  /** For how long the database has been applying its next entries. */
  readonly applyingMs: () => number;
  /** The fingerprint of this node's SQL engine. */
  readonly engine: string;
  readonly createTransport: (options: TransportOptions) => Transport;
  readonly raft: Raft;
  readonly members: Members;
  readonly alarms: Alarms;
  readonly effects: NodeEffects;
  readonly log: Logger;
}

export interface PeerEvents {
  /** Raft messages from one peer, in order. */
  messages: [messages: readonly Message[]];
  snapshot: [from: NodeName, offer: SnapshotAnnouncement, incoming: IncomingSnapshot];
  /** A peer has connected or disconnected. */
  link: [name: NodeName];
  /** A node that looks for its cluster has connected. */
  introduction: [socket: TLSSocket, authenticated: AuthenticatedNode];
}

/** Nothing arrives before `transport.listen`. */
export class Peers extends EventEmitter<PeerEvents> {
  readonly transport: Transport;
  readonly calls: PeerCalls;
  readonly gate: PeerGate;
  readonly introductions: Introductions;
  readonly engines: EngineFingerprints;
  readonly ownKey: OwnKey;
  /** The connections of this node's own TLS self-test, which are not counted as refusals. */
  readonly probes = new ProbeTracker();
  /** Counts of refused connections, by reason. */
  readonly refusals = new Map<RefusalCause, number>();
  readonly #options: PeersOptions;
  readonly #warnings: ThrottledLog;
  readonly #description: { readonly version: string; readonly apiUrl: string };
  #isUpdateScheduled = false;

  constructor(options: PeersOptions) {
    super();
    const { config, identity, material, engine, raft, members, alarms, effects, log } = options;
    const { clock, random } = effects;
    const self = identity.name;
    this.#options = options;
    this.#warnings = new ThrottledLog(log, () => clock.monotonicMs());
    this.#description = { version, apiUrl: `https://${formatAddress(config.http.advertise)}` };
    const engines = new EngineFingerprints(engine);
    this.engines = engines;
    this.ownKey = new OwnKey(self, config.node.data, material(), effects);
    this.gate = new PeerGate({
      self,
      raft,
      members,
      engines,
      trustedVoters: config.insecure.trustedVoters,
      transport: () => this.transport,
      onUnknownVoter: () => this.introductions.refresh(),
      alarms,
      clock,
      log: this.#warnings,
    });
    this.transport = options.createTransport({
      cluster: identity.cluster,
      self,
      storeId: identity.store,
      get engine() {
        return engines.announced;
      },
      advertise: formatAddress(config.peer.advertise),
      listenHost: config.peer.listen.host,
      listenPort: config.peer.listen.port,
      material,
      keyHistory: () => this.ownKey.history,
      denied: (authenticated) => members.denial(authenticated),
      admit: (peer) => this.gate.admit(peer),
      policy: this.gate,
      onIntroduction: (socket, authenticated) => this.emit('introduction', socket, authenticated),
      onMessages: (_from, messages) => {
        if (!this.gate.removal.excludedByRecovery) this.emit('messages', messages);
      },
      onCall: (from, method, payload, reply) =>
        void this.calls.dispatch(from, method, payload).then(reply),
      onSnapshot: (from, offer, incoming) => this.emit('snapshot', from, offer, incoming),
      onLink: (name, up, reason) => this.#onLink(name, up, reason),
      onRefused: (address, reason, cause, code) => this.#onRefused(address, reason, cause, code),
      monotonicMs: () => clock.monotonicMs(),
      wallMs: () => clock.wallMs(),
      random: () => random.below(2 ** 32) / 2 ** 32,
    });
    const { transport } = this;
    this.calls = new PeerCalls(transport, config.node.memoryBytes);
    this.introductions = new Introductions({ self, members, transport, calls: this.calls, clock });
    this.calls.serve(peerCalls.describe, () => this.#describeSelf());
    members.on('change', () => this.update());
  }

  /**
   * Dials the members, and closes the connections that are no longer allowed, at the end of this
   * turn of the event loop. Call it periodically too, because certificates expire.
   */
  update(): void {
    if (this.#isUpdateScheduled) return;
    this.#isUpdateScheduled = true;
    setImmediate(() => {
      this.#isUpdateScheduled = false;
      this.transport.setPeers(this.#options.members.addresses());
      this.transport.sweep();
      this.gate.updateAlarms();
    });
  }

  /** A member's version, API URL and applied index. @throws CodedError `unreachable` */
  async describe(name: string, timeoutMs: number) {
    if (name === this.#options.identity.name) return this.#describeSelf();
    return this.calls.call(name, peerCalls.describe, null, timeoutMs);
  }

  /** Reports each member's reachability, version and response time. */
  async probe(includeReplicas: boolean, timeoutMs: number): Promise<readonly ClusterNode[]> {
    const { raft, members, effects } = this.#options;
    const voting = votingNames(raft.membership);
    const probed = members.all.filter(({ name }) => includeReplicas || voting.has(name));
    const nodes = await Promise.all(
      probed.map(async ({ name, apiUrl, peerAddress }) => {
        const startMs = effects.clock.monotonicMs();
        const result = await this.describe(name, timeoutMs).then(
          ({ version, appliedIndex, applyingMs }) => ({
            version,
            appliedIndex,
            applyingMs,
            reachable: true,
            error: '',
          }),
          (error: unknown) => ({ version: '', reachable: false, error: messageOf(error) }),
        );
        const seconds = (effects.clock.monotonicMs() - startMs) / 1000;
        return { name, apiUrl, peerAddress, voter: voting.has(name), seconds, ...result };
      }),
    );
    // Read last, because the leader may have changed during the probes.
    const { leader } = raft.softState;
    return nodes.map((node) => ({ ...node, leader: node.name === leader }));
  }

  #describeSelf() {
    const { appliedIndex, applyingMs } = this.#options;
    return {
      ...this.#description,
      appliedIndex: appliedIndex(),
      applyingMs: Math.round(applyingMs()),
    };
  }

  #onLink(name: NodeName, up: boolean, reason: string): void {
    const { raft, members, log } = this.#options;
    if (up) this.gate.onConnected(name);
    this.emit('link', name);
    if (members.record(name) !== undefined) {
      log.info(linkLogFields(name, up, reason), up ? 'peer connected' : 'peer not connected');
      if (!up) raft.reportUnreachable(nodeId(name));
    } else if (up && members.all.length > 0) {
      const message = 'a peer that is not a known member connected';
      this.#warnings.warn('non-member', { peer: name }, message);
    }
  }

  #onRefused(
    address: string,
    reason: string,
    cause: RefusalCause,
    code?: HandshakeFailureCode,
  ): void {
    if (this.probes.isRefusalOf(address, code)) return;
    this.refusals.set(cause, (this.refusals.get(cause) ?? 0) + 1);
    this.#warnings.warn(cause, { address, reason }, 'a connection to the peer port was refused');
  }
}
