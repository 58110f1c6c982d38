// Changes of the cluster record. The leader makes them, and other voters send it theirs, so
// leadership moves only to remove or deny the leader itself, or if its release is too old for a
// denial. Any member may request its own removal or register its own new key.

import { X509Certificate } from 'node:crypto';
import { CodedError } from '#base/errors.ts';
import { type NodeName, nodeNameFrom } from '#base/identity/names.ts';
import { unreachable } from '#base/invariant.ts';
import type { Clock } from '#base/io/clock.ts';
import { pollUntil } from '#base/io/timers.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Followers } from '#cluster/leadership/followers.ts';
import type { Leadership } from '#cluster/leadership/leadership.ts';
import type { ChangeOf, ClusterChange } from '#cluster/peers/cluster-change.ts';
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import type { Raft } from '#raft/raft.ts';
import { nodeId } from '#raft/types.ts';
import type { Transport } from '#replication/transport/transport.ts';
import { certificateIdOf } from '#security/tls/deny-list.ts';
import { formerKeyPins } from '#security/tls/key-history.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { type Members, votingNames } from './members.ts';
import {
  asVoter,
  withDenied,
  withGrants,
  withKey,
  withMember,
  withoutDenied,
  withoutMember,
  withUsers,
} from './membership-records.ts';
import { changeTimeoutMs, type RecordChanges } from './record-changes.ts';
import {
  deniedMembers,
  type LeaderView,
  ownNodeError,
  promotionProblem,
  removalProblem,
  type VoterStatus,
  validateDenials,
} from './safety-checks.ts';

/** A learner within this many entries of the commit index has caught up. */
const caughtUpLagMax = 256;

/** Long enough to receive the leader's own timeout. */
const forwardMsMax = changeTimeoutMs + 2000;

export interface MembershipChangesOptions {
  readonly self: NodeName;
  readonly raft: Raft;
  readonly members: Members;
  readonly records: RecordChanges;
  readonly leadership: Pick<Leadership, 'isLeader' | 'acquire' | 'transfer'>;
  readonly transport: Pick<Transport, 'isUp' | 'certificatesOf' | 'silentMs'>;
  readonly calls: PeerCalls;
  readonly followers: Pick<Followers, 'reportOf' | 'canAppend'>;
  readonly material: () => Pick<PeerMaterial, 'certificate'>;
  readonly clock: Pick<Clock, 'wallMs' | 'monotonicMs'>;
  readonly log: Pick<Logger, 'info'>;
}

/** See the peer call `registerKey`. */
export interface KeyRegistration {
  readonly keyPin: string;
  readonly history: string;
}

export class MembershipChanges {
  readonly #options: MembershipChangesOptions;
  readonly #records: RecordChanges;

  constructor(options: MembershipChangesOptions) {
    this.#options = options;
    this.#records = options.records;
    const { raft, calls, log } = options;
    calls.serve(peerCalls.changeMembers, async (change, from) => {
      // The peer gate also passes a learner that awaits its promotion.
      if (!this.isVoter(from)) throw new CodedError('permission_denied', `${from} is not a voter`);
      if ('member' in change) nodeNameFrom(change.member.name);
      log.info({ from, change: change.type }, 'a voter requested a cluster change');
      await this.#apply(change);
      return raft.commitIndex;
    });
    calls.serve(peerCalls.registerKey, async (key, from) => {
      await this.#recordKey(from, key);
      return raft.commitIndex;
    });
    calls.serve(peerCalls.leave, async (_request, name) => {
      await this.removeAsLeader(name);
      log.info({ audit: 'left', name }, 'a member left at its own request');
      return raft.commitIndex;
    });
  }

  isVoter(name: string): boolean {
    return votingNames(this.#options.raft.membership).has(name);
  }

  /** The voters, and which of them are connected and can store entries. */
  get voterStatus(): VoterStatus {
    const { raft, self, transport, followers } = this.#options;
    const { voters } = raft.membership;
    const up = voters.filter(
      (voter) => voter === nodeId(self) || (transport.isUp(voter) && followers.canAppend(voter)),
    );
    return { voters, up };
  }

  /** A member's replication lag and, if it is disconnected, the time since its last message. */
  progressOf(name: string): { readonly entriesBehind?: number; readonly silentMs?: number } {
    const { raft, transport } = this.#options;
    const match = raft.matchOf(nodeId(name));
    const silentMs = transport.silentMs(name);
    return {
      ...(match === undefined ? {} : { entriesBehind: Math.max(0, raft.commitIndex - match) }),
      ...(transport.isUp(name) || !Number.isFinite(silentMs) ? {} : { silentMs }),
    };
  }

  /** Why a learner cannot be promoted yet, or undefined. Meaningful only on the leader. */
  promotionBlocker(learner: string): string | undefined {
    const { raft, transport, followers } = this.#options;
    if (!transport.isUp(learner)) return `${learner} does not respond`;
    if (!followers.canAppend(nodeId(learner))) return `${learner} cannot store entries`;
    const match = raft.matchOf(nodeId(learner)) ?? 0;
    // Even a short log may follow a large snapshot, and writes would wait for its transfer.
    if (match === 0) return `${learner} has not confirmed any entry yet`;
    const behind = raft.commitIndex - match;
    return behind <= caughtUpLagMax ? undefined : `${learner} is ${behind} entries behind`;
  }

  /**
   * Has the leader make a change, and waits until this node has seen its commit.
   *
   * @throws CodedError `not_leader` if this node is not a voter, `no_leader`, `bad_request` if it
   *   would remove or deny this node, `timeout` if the outcome is unknown, or the leader's refusal
   */
  async request(change: ClusterChange): Promise<void> {
    const { self, raft, leadership, calls, clock } = this.#options;
    const evicted = this.#evictedBy(change);
    if (evicted.includes(self))
      throw ownNodeError(self, change.type === 'deny' ? 'denies' : 'removes');
    const attempt = async (): Promise<boolean> => {
      if (!raft.membership.voters.includes(nodeId(self))) {
        throw new CodedError('not_leader', `${self} is not a voter and cannot change the cluster`, {
          hint: 'Run the command on a voter.',
        });
      }
      // The leader does not evict itself, so this node takes over.
      await leadership.acquire(changeTimeoutMs, () => {
        const { leader } = raft.softState;
        return leader !== undefined && evicted.includes(leader);
      });
      const { leader } = raft.softState;
      const outcome = leadership.isLeader
        ? this.#apply(change)
        : this.#awaitCommit(calls.call(leader, peerCalls.changeMembers, change, forwardMsMax));
      return outcome.then(() => true, retryAtNextLeader);
    };
    if (await pollUntil(attempt, changeTimeoutMs, clock)) return;
    throw new CodedError('no_leader', 'no leader could be reached in time', {
      hint: 'Check that a majority of the voters are running and connected, then try again. If they are lost for good, see docs/guides/recovery.md.',
    });
  }

  /**
   * The time by the foremost clock of the voters. Any of them may run the CA, and a cutoff by a
   * slower clock would spare the certificates that it has just issued.
   */
  get #foremostMs(): number {
    const { raft, followers, clock } = this.#options;
    const offsets = raft.membership.voters.map(
      (name) => followers.reportOf(name)?.clockOffsetMs ?? 0,
    );
    return Math.ceil(clock.wallMs() + Math.max(0, ...offsets));
  }

  #evictedBy(change: ClusterChange): readonly string[] {
    if (change.type === 'remove') return [change.name];
    if (change.type !== 'deny') return [];
    return deniedMembers(this.#options.members.latest.record, change.targets, this.#view);
  }

  /** Waits until this node has seen the commit of a change that the leader makes for it. */
  async #awaitCommit(leaderCommitIndex: Promise<number>): Promise<void> {
    const { records, clock } = this.#options;
    const index = await leaderCommitIndex;
    if (await pollUntil(() => records.commitIndex >= index, changeTimeoutMs, clock)) return;
    const message = 'the change is committed, but has not reached this node yet';
    throw new CodedError('timeout', message, { applied: 'yes' });
  }

  /** @throws CodedError `not_leader`, or as the functions in membership-records.ts */
  #apply(change: ClusterChange): Promise<void> {
    const { clock } = this.#options;
    switch (change.type) {
      case 'grant':
        return this.#records.edit((record) => withGrants(record, change.grants, clock.wallMs()));
      case 'admit':
        return this.#admit(change);
      case 'admit-offline':
        return this.#admitOffline(change);
      case 'remove':
        return this.removeAsLeader(change.name);
      case 'promote':
        return this.#promote(change.name);
      case 'deny':
        return this.#records.edit((record) => {
          const denials = validateDenials(record, change.targets, this.#view);
          return withDenied(record, denials, { reason: change.reason, nowMs: this.#foremostMs });
        });
      case 'lift':
        return this.#records.edit((record) => withoutDenied(record, change.targets));
      case 'users':
        return this.#records.edit((record) => withUsers(record, change, this.#foremostMs));
      default:
        return unreachable(change);
    }
  }

  /** Puts this node's new key on record. Does nothing without a leader. */
  async registerKey(key: KeyRegistration): Promise<void> {
    const { raft, self, calls } = this.#options;
    const { role, leader } = raft.softState;
    if (role === 'leader') await this.#recordKey(self, key);
    else if (leader !== undefined) {
      await this.#awaitCommit(calls.call(leader, peerCalls.registerKey, key, forwardMsMax));
    }
  }

  async #recordKey(name: NodeName, { keyPin, history }: KeyRegistration): Promise<void> {
    const { members, log } = this.#options;
    if (members.record(name)?.keyPin === keyPin) return;
    // One at a time, so that a member cannot queue up work ahead of its own removal.
    if (this.#records.busy) throw new CodedError('not_ready', 'another change is in progress');
    const signers = formerKeyPins(Buffer.from(history, 'base64'), name, keyPin);
    await this.#records.edit((record) => withKey(record, name, keyPin, signers));
    log.info({ audit: 'key', name, keyPin }, 'a member has a new key');
  }

  #admit({ publicKey, member, from }: ChangeOf<'admit'>): Promise<void> {
    return this.#records.change((record) => {
      const next = withMember(record, publicKey, member, {
        nowMs: this.#options.clock.wallMs(),
        from,
      });
      this.#requireRemovalReplicated(member.name);
      const isMember = record.members.some(({ name }) => name === member.name);
      const node = nodeId(member.name);
      return { changes: isMember ? [] : [{ kind: 'add-learner', node }], record: next };
    });
  }

  /** Creates and consumes a grant in one entry. */
  #admitOffline({ member: joiningNode, readReplica }: ChangeOf<'admit-offline'>): Promise<void> {
    const { name, keyPin, storeId } = joiningNode;
    return this.#records.change((record) => {
      const isAlreadyMember = record.members.some(
        (member) => member.name === name && member.keyPin === keyPin && member.storeId === storeId,
      );
      if (isAlreadyMember) return { changes: [], record };
      const nowMs = this.#options.clock.wallMs();
      // The pin is a placeholder for the public key. The grant is consumed before it is visible.
      const grant = { name, publicKey: keyPin, expiresMs: nowMs, readReplica };
      const granted = withGrants(record, [{ ...grant, usedMs: 0, usedFrom: '' }], nowMs);
      const next = withMember(granted, keyPin, joiningNode, { nowMs, from: 'a file' });
      this.#requireRemovalReplicated(name);
      return { changes: [{ kind: 'add-learner', node: nodeId(name) }], record: next };
    });
  }

  /** @throws CodedError `not_leader`, `not_found`, `not_ready` if the quorum would be lost */
  removeAsLeader(name: string): Promise<void> {
    const { self, followers } = this.#options;
    return this.#records.change((record) => {
      if (name === self) throw ownNodeError(name, 'removes');
      const next = withoutMember(record, name);
      const { voters, up } = this.voterStatus;
      const problem = removalProblem({ voters, up }, name);
      if (problem !== undefined) {
        throw new CodedError('not_ready', `removing ${name} would lose the quorum: ${problem}`, {
          hint: 'Start the unreachable nodes and check their disks, or admit others first.',
        });
      }
      // A leader that has just taken over, as for this removal, has no reports yet.
      const heard = up.filter((voter) => voter === self || followers.reportOf(nodeId(voter)));
      const doubt = removalProblem({ voters, up: heard }, name);
      return doubt ?? { changes: [{ kind: 'remove', node: nodeId(name) }], record: next };
    });
  }

  async #promote(name: string): Promise<void> {
    // The role is committed before the vote. Every later quorum then includes a voter that can
    // confirm the role to nodes that missed both entries (peer-gate.ts).
    await this.#records.change((record) => {
      const next = asVoter(record, name);
      if (this.isVoter(name)) {
        throw new CodedError('already_exists', `${name} is already a voter`);
      }
      const problem = promotionProblem(this.voterStatus);
      if (problem !== undefined) {
        throw new CodedError('not_ready', `promoting ${name} would risk the quorum: ${problem}`, {
          hint: 'Start the unreachable voters and check their disks, or remove them first: stockade remove NAME',
        });
      }
      const promotionBlocker = this.promotionBlocker(name);
      if (promotionBlocker !== undefined) return promotionBlocker;
      return { changes: [], record: next };
    });
    await this.#records.change((record) => ({
      changes: this.isVoter(name) ? [] : [{ kind: 'add-voter', node: nodeId(name) }],
      record: asVoter(record, name),
    }));
  }

  /** Requests a removal. Unlike in {@link request}, a name that was removed before is a success. */
  async removeOnce(name: string): Promise<void> {
    await this.request({ type: 'remove', name }).catch((error: unknown) => {
      const { latest, committed } = this.#options.members;
      const isNamed = (entry: { readonly name: string }): boolean => entry.name === name;
      const isNotFound = error instanceof CodedError && error.code === 'not_found';
      if (!isNotFound || !latest.record.tombstones.some(isNamed)) throw error;
      if (!committed.members.some(isNamed)) return;
      const message = `the removal of ${name} is not committed yet`;
      throw new CodedError('timeout', message, { applied: 'unknown', hint: 'Try again.' });
    });
  }

  get #view(): LeaderView {
    const { self, members, transport, material } = this.#options;
    const ownCertificates = () => [certificateIdOf(new X509Certificate(material().certificate))];
    return {
      self,
      voters: this.voterStatus,
      certificatesOf: (name) =>
        name === self
          ? ownCertificates()
          : [...transport.certificatesOf(name), ...members.lastCertificatesOf(name)],
    };
  }

  /**
   * Steps down if necessary and requests this node's removal from the leader.
   * @throws CodedError if it remains a member
   */
  async leave(): Promise<void> {
    const { self, raft, members, leadership, calls, clock } = this.#options;
    if (leadership.isLeader) await leadership.transfer('');
    // A former leader learns of its successor only after the election.
    await pollUntil(() => raft.softState.leader !== undefined, changeTimeoutMs / 2, clock);
    try {
      await calls.call(raft.softState.leader, peerCalls.leave, null, changeTimeoutMs);
    } catch (error) {
      // Removal closes the connection, so the response may be lost.
      if (members.record(self) !== undefined) throw error;
    }
  }

  /**
   * A name can be reused only when every member has its removal in the log. A member without it
   * would reject the new node, and would do so indefinitely as leader.
   */
  #requireRemovalReplicated(name: string): void {
    const { members, raft, self } = this.#options;
    const { record, index } = members.latest;
    if (!record.tombstones.some((tombstone) => tombstone.name === name)) return;
    const laggingMember = record.members.find(
      (member) => member.name !== self && (raft.matchOf(nodeId(member.name)) ?? 0) < index,
    );
    if (laggingMember === undefined) return;
    throw new CodedError(
      'not_ready',
      `the removal of the former ${name} has not reached ${laggingMember.name} yet`,
      {
        hint: `Start ${laggingMember.name} or remove it, or join under a name that was never used.`,
      },
    );
  }
}

/** Returns false after an error that changed nothing, because no leader was reached. */
const retryAtNextLeader = (error: unknown): false => {
  if (!(error instanceof CodedError)) throw error;
  const { code, message, details } = error;
  if (code === 'not_leader' || code === 'no_leader') return false;
  if (code !== 'unreachable') throw error;
  if (details.applied === 'no') return false;
  throw new CodedError('timeout', `the outcome of the change is unknown: ${message}`, {
    applied: 'unknown',
    hint: 'Check the result with: stockade nodes',
  });
};
