// Changes of the cluster record. The leader makes them, and other voters send it theirs, so
// leadership moves only to remove or deny the leader itself. Any member may request its own removal
// or register its own new key.

import * as Type from 'typebox';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { CodedError } from '#errors.ts';
import { isNodeName, type NodeName, nodeNameFrom } from '#identity/names.ts';
import { unreachable } from '#invariant.ts';
import type { ClusterRecord } from '#protocol/member.ts';
import { type Entry, type LogIndex, nodeId } from '#raft/types.ts';
import type { CertificateId } from '#tls/deny-list.ts';
import { formerKeyPins } from '#tls/key-history.ts';
import type { Transport } from '#transport/transport.ts';
import { type ChangeOf, type ClusterChange, clusterChangeSchema } from './cluster-change.ts';
import { forwardChange, serveChange } from './forwarded-changes.ts';
import { Leadership, type LeadershipContext, pause } from './leadership.ts';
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
import { type BuildChange, changeTimeoutMs, RecordChanges } from './record-changes.ts';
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

export interface MembershipContext extends LeadershipContext {
  /** Processes the pending output of the Raft core. */
  readonly drain: () => void;
  readonly transport: Pick<Transport, 'isUp' | 'certificatesOf' | 'call' | 'silentMs'>;
  /** Identifies this node's current certificate. */
  readonly ownCertificate: () => CertificateId;
  readonly members: Members;
  readonly wallMs: () => number;
}

/** A member's new key. `history` is a KeyHistory in base64, which that key has signed last. */
const keyRegistration = Type.Object({ keyPin: Type.String(), history: Type.String() });
export type KeyRegistration = Type.Static<typeof keyRegistration>;

export class MembershipChanges {
  readonly #context: MembershipContext;
  readonly leadership: Leadership;
  readonly #changes: RecordChanges;

  constructor(context: MembershipContext) {
    this.#context = context;
    this.leadership = new Leadership(context);
    this.#changes = new RecordChanges(context);
  }

  /** Aborts pending changes at shutdown. */
  close(): void {
    this.leadership.close();
    this.#changes.close();
  }

  isVoter(name: string): boolean {
    return votingNames(this.#context.raft.membership).has(name);
  }

  /** Whether another member is connected to this node. */
  isUp(name: string): boolean {
    return isNodeName(name) && this.#context.transport.isUp(name);
  }

  /** See {@link RecordChanges.change}. */
  change(build: BuildChange): Promise<void> {
    return this.#changes.change(build);
  }

  /** Whether a change is in progress or queued. */
  get busy(): boolean {
    return this.#changes.busy;
  }

  /** The voters, and which of them are connected. */
  get voterStatus(): VoterStatus {
    const { raft, self } = this.#context;
    const { voters } = raft.membership;
    const up = voters.filter((voter) => voter === nodeId(self) || this.isUp(voter));
    return { voters, up };
  }

  /** A member's replication lag and, if it is disconnected, the time since its last message. */
  progressOf(name: string): { readonly entriesBehind?: number; readonly silentMs?: number } {
    const { raft, transport } = this.#context;
    const match = raft.matchOf(nodeId(name));
    const silentMs = isNodeName(name) ? transport.silentMs(name) : Number.POSITIVE_INFINITY;
    return {
      ...(match === undefined ? {} : { entriesBehind: Math.max(0, raft.commitIndex - match) }),
      ...(this.isUp(name) || !Number.isFinite(silentMs) ? {} : { silentMs }),
    };
  }

  /** Why a learner cannot be promoted yet, or undefined. Meaningful only on the leader. */
  promotionBlocker(learner: string): string | undefined {
    const { raft } = this.#context;
    if (!this.isUp(learner)) return `${learner} does not respond`;
    const behind = raft.commitIndex - (raft.matchOf(nodeId(learner)) ?? 0);
    return behind <= caughtUpLagMax ? undefined : `${learner} is ${behind} entries behind`;
  }

  /** Observes entries being appended. Returns true if peer addresses may have changed. */
  appended(entries: readonly Entry[]): boolean {
    return this.#context.members.appended(entries);
  }

  /** Advances the commit index. Returns true if open connections must be checked again. */
  committed(index: LogIndex): boolean {
    this.#changes.committed(index);
    return this.#context.members.committedTo(index);
  }

  /** Resets after a snapshot is installed. */
  snapshotInstalled(index: LogIndex, clusterRecord: Uint8Array): void {
    this.#changes.snapshotInstalled(index);
    this.#context.members.restart(index, clusterRecord);
  }

  /** Handles a peer's membership call. Returns false for other methods. */
  handleCall(
    from: NodeName,
    method: number,
    payload: Buffer,
    reply: (payload: Uint8Array) => void,
  ): boolean {
    const { raft } = this.#context;
    if (method === peerCalls.leave) this.#handleLeave(from, reply);
    else if (method === peerCalls.registerKey) {
      const record = (key: KeyRegistration) => this.#recordKey(from, key);
      void serveChange(raft, keyRegistration, payload, record).then(reply);
    } else if (method === peerCalls.changeMembers) {
      const apply = (change: ClusterChange) => this.#applyForwarded(from, change);
      void serveChange(raft, clusterChangeSchema, payload, apply).then(reply);
    } else return this.leadership.handleCall(from, method, payload, reply);
    return true;
  }

  /**
   * Has the leader make a change, and waits until this node has seen its commit.
   *
   * @throws CodedError `not_leader` if this node is not a voter, `no_leader`, `bad_request` if it
   *   would remove or deny this node, `timeout` if the outcome is unknown, or the leader's refusal
   */
  async request(change: ClusterChange): Promise<void> {
    const { self, raft, monotonicMs } = this.#context;
    const evicted = this.#evictedBy(change);
    if (evicted.includes(self))
      throw ownNodeError(self, change.type === 'deny' ? 'denies' : 'removes');
    const deadlineMs = monotonicMs() + changeTimeoutMs;
    do {
      this.leadership.requireVoter();
      // The leader does not evict itself, so this node takes over.
      await this.leadership.acquire(deadlineMs, () =>
        evicted.includes(raft.softState.leader ?? ''),
      );
      try {
        if (raft.softState.role === 'leader') await this.#apply(change);
        else await this.#forward(peerCalls.changeMembers, change);
        return;
      } catch (error) {
        // Nothing was changed, so the next leader can be asked.
        if (!(error instanceof CodedError && error.code === 'not_leader')) throw error;
      }
      await pause();
    } while (monotonicMs() < deadlineMs);
    throw new CodedError('no_leader', 'no leader could be reached in time', {
      hint: 'Check that a majority of the voters are running and connected, then try again.',
    });
  }

  #evictedBy(change: ClusterChange): readonly string[] {
    if (change.type === 'remove') return [change.name];
    if (change.type !== 'deny') return [];
    return deniedMembers(this.#context.members.latest.record, change.targets, this.#view);
  }

  async #forward(method: number, request: ClusterChange | KeyRegistration): Promise<void> {
    const { monotonicMs } = this.#context;
    const index = await forwardChange(this.#context, method, request);
    const deadlineMs = monotonicMs() + changeTimeoutMs;
    while (this.#changes.commitIndex < index) {
      if (monotonicMs() > deadlineMs) {
        const message = 'the change is committed, but has not reached this node yet';
        throw new CodedError('timeout', message, { applied: 'yes' });
      }
      await pause();
    }
  }

  #applyForwarded(from: NodeName, change: ClusterChange): Promise<void> {
    // The peer gate also passes a learner that awaits its promotion.
    if (!this.isVoter(from)) throw new CodedError('permission_denied', `${from} is not a voter`);
    if ('member' in change) nodeNameFrom(change.member.name);
    this.#context.log.info({ from, change: change.type }, 'a voter requested a cluster change');
    return this.#apply(change);
  }

  /** @throws CodedError `not_leader`, or as the functions in membership-records.ts */
  #apply(change: ClusterChange): Promise<void> {
    const { wallMs } = this.#context;
    switch (change.type) {
      case 'grant':
        return this.#edit((record) => withGrants(record, change.grants, wallMs()));
      case 'admit':
        return this.#admit(change);
      case 'admit-offline':
        return this.#admitOffline(change);
      case 'remove':
        return this.removeAsLeader(change.name);
      case 'promote':
        return this.#promote(change.name);
      case 'deny':
        return this.#edit((record) => {
          const denials = validateDenials(record, change.targets, this.#view);
          return withDenied(record, denials, { reason: change.reason, nowMs: wallMs() });
        });
      case 'lift':
        return this.#edit((record) => withoutDenied(record, change.targets));
      case 'users':
        return this.#edit((record) => withUsers(record, change));
      default:
        return unreachable(change);
    }
  }

  /** A change that leaves Raft's membership as it is. */
  #edit(edit: (record: ClusterRecord) => ClusterRecord): Promise<void> {
    return this.change((record) => ({ changes: [], record: edit(record) }));
  }

  /** Puts this node's new key on record. Does nothing without a leader. */
  async registerKey(key: KeyRegistration): Promise<void> {
    const { raft, self } = this.#context;
    if (raft.softState.role === 'leader') await this.#recordKey(self, key);
    else if (raft.softState.leader !== undefined) await this.#forward(peerCalls.registerKey, key);
  }

  async #recordKey(name: NodeName, { keyPin, history }: KeyRegistration): Promise<void> {
    const { members, log } = this.#context;
    if (members.record(name)?.keyPin === keyPin) return;
    // One at a time, so that a member cannot queue up work ahead of its own removal.
    if (this.busy) throw new CodedError('not_ready', 'another change is in progress');
    const signers = formerKeyPins(Buffer.from(history, 'base64'), name, keyPin);
    await this.#edit((record) => withKey(record, name, keyPin, signers));
    log.info({ audit: 'key', name, keyPin }, 'a member has a new key');
  }

  /** Removes a member at its own request. */
  #handleLeave(name: NodeName, reply: (payload: Uint8Array) => void): void {
    const { log } = this.#context;
    this.removeAsLeader(name).then(
      () => {
        log.info({ audit: 'left', name }, 'a member left at its own request');
        reply(Buffer.alloc(0));
      },
      (error: unknown) =>
        reply(Buffer.from(error instanceof Error ? error.message : 'unknown error')),
    );
  }

  #admit({ publicKey, member, from }: ChangeOf<'admit'>): Promise<void> {
    return this.change((record) => {
      const next = withMember(record, publicKey, member, { nowMs: this.#context.wallMs(), from });
      this.#requireRemovalReplicated(member.name);
      const isMember = record.members.some(({ name }) => name === member.name);
      const node = nodeId(member.name);
      return { changes: isMember ? [] : [{ kind: 'add-learner', node }], record: next };
    });
  }

  /** Creates and consumes a grant in one entry. */
  #admitOffline({ member: joiningNode, readReplica }: ChangeOf<'admit-offline'>): Promise<void> {
    const { name, keyPin, storeId } = joiningNode;
    return this.change((record) => {
      const isAlreadyMember = record.members.some(
        (member) => member.name === name && member.keyPin === keyPin && member.storeId === storeId,
      );
      if (isAlreadyMember) return { changes: [], record };
      const nowMs = this.#context.wallMs();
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
    return this.change((record) => {
      if (name === this.#context.self) throw ownNodeError(name, 'removes');
      const next = withoutMember(record, name);
      const problem = removalProblem(this.voterStatus, name);
      if (problem !== undefined) {
        throw new CodedError('not_ready', `removing ${name} would lose the quorum: ${problem}`, {
          hint: 'Start the unreachable nodes, or admit others first.',
        });
      }
      return { changes: [{ kind: 'remove', node: nodeId(name) }], record: next };
    });
  }

  async #promote(name: string): Promise<void> {
    // The role is committed before the vote. Every later quorum then includes a voter that can
    // confirm the role to nodes that missed both entries (peer-gate.ts).
    await this.change((record) => {
      const next = asVoter(record, name);
      if (this.isVoter(name)) {
        throw new CodedError('already_exists', `${name} is already a voter`);
      }
      const problem = promotionProblem(this.voterStatus);
      if (problem !== undefined) {
        throw new CodedError('not_ready', `promoting ${name} would risk the quorum: ${problem}`, {
          hint: 'Start the unreachable voters, or remove them first: stockade remove NAME',
        });
      }
      const promotionBlocker = this.promotionBlocker(name);
      if (promotionBlocker !== undefined) return promotionBlocker;
      return { changes: [], record: next };
    });
    await this.change((record) => ({
      changes: this.isVoter(name) ? [] : [{ kind: 'add-voter', node: nodeId(name) }],
      record: asVoter(record, name),
    }));
  }

  /** Requests a removal. Unlike in {@link request}, a name that was removed before is a success. */
  async removeOnce(name: string): Promise<void> {
    await this.request({ type: 'remove', name }).catch((error: unknown) => {
      const { latest, committed } = this.#context.members;
      const isNamed = (entry: { readonly name: string }): boolean => entry.name === name;
      const isNotFound = error instanceof CodedError && error.code === 'not_found';
      if (!isNotFound || !latest.record.tombstones.some(isNamed)) throw error;
      if (!committed.members.some(isNamed)) return;
      const message = `the removal of ${name} is not committed yet`;
      throw new CodedError('timeout', message, { applied: 'unknown', hint: 'Try again.' });
    });
  }

  get #view(): LeaderView {
    const { self, transport, ownCertificate } = this.#context;
    return {
      self,
      voters: this.voterStatus,
      certificatesOf: (name) => {
        if (name === self) return [ownCertificate()];
        return isNodeName(name) ? transport.certificatesOf(name) : [];
      },
    };
  }

  /**
   * Steps down if necessary and requests this node's removal from the leader.
   * @throws CodedError `not_ready` if it remains a member
   */
  async leave(): Promise<void> {
    const { self, transport } = this.#context;
    const leader = await this.leadership.resign();
    const refusal = await new Promise<string>((resolve) => {
      transport.call(leader, peerCalls.leave, Buffer.alloc(0), changeTimeoutMs, (reply) => {
        resolve(reply.kind === 'reply' ? reply.payload.toString('utf8') : reply.reason);
      });
    });
    // Removal closes the connection, so the response may be lost.
    if (refusal === '' || this.#context.members.record(self) === undefined) return;
    throw new CodedError('not_ready', refusal);
  }

  /**
   * A name can be reused only when every member has its removal in the log. A member without it
   * would reject the new node, and would do so indefinitely as leader.
   */
  #requireRemovalReplicated(name: string): void {
    const { members, raft, self } = this.#context;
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
