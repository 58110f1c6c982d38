// Enforces peer-permissions.ts. The transport asks this gate about everything that a peer sends,
// before any other part of the node sees it.

import type { NodeName } from '#base/identity/names.ts';
import type { Clock } from '#base/io/clock.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { ThrottledLog } from '#base/telemetry/throttled-log.ts';
import { version } from '#base/version.ts';
import type { Members, PeerRole } from '#cluster/membership/members.ts';
import { isReachableTerm } from '#config/data-directory/epoch.ts';
import { oldestPeer } from '#protocol/abilities.ts';
import type { RefusalCode } from '#protocol/peer-refusal.ts';
import type { Raft } from '#raft/raft.ts';
import { nodeId } from '#raft/types.ts';
import type { FrameName, PeerMessage } from '#replication/transport/frame-kind.ts';
import type {
  Admission,
  PeerIdentity,
  PeerKey,
  PeerPolicy,
  Transport,
} from '#replication/transport/transport.ts';
import { peerCalls } from './peer-calls.ts';
import { framesWhileIsolated, peerPermissions } from './peer-permissions.ts';
import { RemovalNotices } from './removal-notice.ts';
import type { EngineFingerprints } from './sqlite-versions.ts';

/** Several redial intervals, so that a restart or a dropped connection is not isolation. */
export const isolatedAfterMs = 10_000;

/** How long the alarm `impossible_term` stays active after the last such message. */
const termAlarmMs = 10 * 60_000;

const callNames = new Map<number, string>(
  Object.entries(peerCalls).map(([name, { method }]) => [method, name]),
);
const callRoles = new Map(Object.entries(peerPermissions.calls));

const describeOutdated = (names: readonly string[]): string =>
  `the release on ${names.join(', ')} is too old to share a cluster with Stockade ${version}; upgrade every member to ${oldestPeer.release} first`;

export interface PeerGateOptions {
  readonly self: NodeName;
  readonly raft: Pick<Raft, 'softState' | 'lastTerm'>;
  readonly members: Members;
  readonly engines: EngineFingerprints;
  /** `insecure.trustedVoters`: peers that may lead this node while no known voter is reachable. */
  readonly trustedVoters: readonly NodeName[];
  /** A function, because the transport is created with this gate. */
  readonly transport: () => Pick<Transport, 'isUp' | 'silentMs'>;
  /** A peer acts as a voter, and may have become one while this node was down. */
  readonly onUnknownVoter: () => void;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly log: ThrottledLog;
}

export class PeerGate implements PeerPolicy {
  readonly removal: RemovalNotices;
  readonly #options: PeerGateOptions;
  readonly #startedMs: number;
  #impossibleTerm: { readonly peer: PeerKey; readonly atMs: number } | undefined;
  /**
   * Raises the term limit by one for each term of a voter that it rejected. Otherwise a forged term
   * exactly at the limit would put the next real election out of this node's reach permanently.
   */
  #extraTerms = 0;
  /** The members that were refused for their release, and have not connected since. */
  readonly #outdated = new Map<NodeName, PeerKey>();

  constructor(options: PeerGateOptions) {
    this.#options = options;
    this.#startedMs = options.clock.monotonicMs();
    this.removal = new RemovalNotices(() => options.members.otherVoters.length);
  }

  /** Checks a handshake and uses its fields. Runs again for open connections when roles change. */
  admit(peer: PeerIdentity): Admission {
    const { members, engines } = this.#options;
    const { hello } = peerPermissions;
    const role = members.roleOf(peer);
    let admission = members.admit(peer);
    if (admission.kind === 'admitted' && peer.abilities?.includes(oldestPeer.ability) !== true)
      return this.#refuseOutdated(peer);
    if (hello.engine.includes(role)) admission = engines.admit(peer, admission);
    if (admission.kind === 'refused') return admission;
    if (hello.address.includes(role)) members.setAddress(peer.name, peer.address);
    return admission;
  }

  isMember(peer: PeerKey): boolean {
    const role = this.#options.members.roleOf(peer);
    return role === 'voter' || role === 'read-replica';
  }

  storeIdOf(name: NodeName): string | undefined {
    return this.#options.members.record(name)?.storeId;
  }

  allowsFrame(peer: PeerKey, frame: FrameName): boolean {
    const role = this.#options.members.roleOf(peer);
    if (peerPermissions.frames[frame].includes(role)) return true;
    if (role !== 'removed' && framesWhileIsolated.includes(frame)) {
      if (this.#mayLeadUnverified(peer)) return true;
      // The frame is dropped meanwhile. Raft sends it again.
      this.#options.onUnknownVoter();
    }
    return this.#drop(peer, role, frame);
  }

  allowsCall(peer: PeerKey, method: number): boolean {
    if (!this.allowsFrame(peer, 'call')) return false;
    const role = this.#options.members.roleOf(peer);
    const name = callNames.get(method) ?? 'unknown';
    return callRoles.get(name)?.includes(role) === true || this.#drop(peer, role, `call ${name}`);
  }

  allowsMessage(
    peer: PeerKey,
    frame: PeerMessage['kind'] | 'snapshotOffer',
    term: number,
  ): boolean {
    const { raft, members } = this.#options;
    if (term <= raft.softState.term) return this.allowsFrame(peer, frame);
    const role = members.roleOf(peer);
    const isTrusted = peerPermissions.claims.newerTerm.includes(role);
    if (!isReachableTerm(term, raft.softState.term, raft.lastTerm, this.#extraTerms)) {
      if (isTrusted || raft.lastTerm === 0) this.#extraTerms += 1;
      if (this.isMember(peer)) this.#raiseTermAlarm(peer, term);
      return this.#drop(peer, role, 'an impossible term');
    }
    if (!this.allowsFrame(peer, frame)) return false;
    return (
      isTrusted || framesWhileIsolated.includes(frame) || this.#drop(peer, role, 'a newer term')
    );
  }

  /** Verifying a snapshot takes time, and its sender may have lost its role since the offer. */
  mayInstallSnapshotOf(name: NodeName): boolean {
    const { raft, members } = this.#options;
    return raft.softState.leader === nodeId(name) || members.otherVoters.includes(name);
  }

  onDialRefused(peer: PeerKey, code: RefusalCode): void {
    const { members, transport } = this.#options;
    if (!peerPermissions.claims.removal.includes(members.roleOf(peer))) return;
    // A voter that has really removed this node keeps no connection to it.
    if (transport().isUp(peer.name)) return;
    this.removal.refused(peer.name, code);
    this.updateAlarms();
  }

  /** A peer is connected, which withdraws any refusal made under its name. */
  onConnected(name: NodeName): void {
    this.removal.accepted(name);
    this.updateAlarms();
  }

  /** Updates the alarms. Call it periodically and when the membership changes. */
  updateAlarms(): void {
    if (this.removal.removed) this.#options.alarms.raise('removed', this.removal.advice);
    else this.#options.alarms.clear('removed');
    this.#updateOutdatedAlarm();
    if (this.#impossibleTerm === undefined) return;
    const { peer, atMs } = this.#impossibleTerm;
    if (this.isMember(peer) && this.#options.clock.monotonicMs() - atMs < termAlarmMs) return;
    this.#impossibleTerm = undefined;
    this.#options.alarms.clear('impossible_term');
  }

  #refuseOutdated(peer: PeerKey): Admission {
    this.#outdated.set(peer.name, peer);
    this.#updateOutdatedAlarm();
    return { kind: 'refused', reason: `peer_outdated: ${describeOutdated([peer.name])}` };
  }

  #updateOutdatedAlarm(): void {
    const { alarms, transport } = this.#options;
    for (const [name, peer] of this.#outdated)
      if (!this.isMember(peer) || transport().isUp(name)) this.#outdated.delete(name);
    if (this.#outdated.size === 0) alarms.clear('peer_outdated');
    else alarms.raise('peer_outdated', describeOutdated([...this.#outdated.keys()].sort()));
  }

  /** See `framesWhileIsolated`. */
  #mayLeadUnverified({ name }: PeerKey): boolean {
    const { raft, members, clock, log, trustedVoters } = this.#options;
    const { role, leader } = raft.softState;
    // A node that replays the log passes through records from before its leader joined.
    if (leader === nodeId(name)) return true;
    const transport = this.#options.transport();
    if (role === 'leader') return false;
    const isIsolated =
      clock.monotonicMs() - this.#startedMs >= isolatedAfterMs &&
      members.otherVoters.every(
        (voter) => !transport.isUp(voter) && transport.silentMs(voter) >= isolatedAfterMs,
      );
    if (!isIsolated) return false;
    if (trustedVoters.includes(name)) return true;
    log.warn(
      'isolated',
      { peer: name },
      'no known voter is reachable to confirm that this peer is a voter; if "stockade nodes" on another member lists it as one, restart this node once with --insecure.trustedVoters NAME',
    );
    return false;
  }

  #raiseTermAlarm(peer: PeerKey, term: number): void {
    if (this.#impossibleTerm === undefined) {
      this.#options.alarms.raise(
        'impossible_term',
        `${peer.name} sent term ${term}, which no election or recovery can have reached. The message was dropped. The node is faulty or its key was stolen: run "stockade remove ${peer.name}".`,
      );
    }
    this.#impossibleTerm = { peer, atMs: this.#options.clock.monotonicMs() };
  }

  #drop({ name }: PeerKey, role: PeerRole, sent: string): false {
    this.#options.log.warn(
      role,
      { peer: name, role, sent },
      'dropped a message that the peer may not send',
    );
    return false;
  }
}
