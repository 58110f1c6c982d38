// Membership operations. A voter forwards admissions and removals to the leader, and becomes leader
// for other changes. Any member may request its own removal or register its own new key.

import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { CodedError } from '#errors.ts';
import { isNodeName, type NodeName, nodeNameFrom } from '#identity/names.ts';
import type { GrantRecord, MemberRecord } from '#protocol/member.ts';
import { type Entry, type LogIndex, nodeId } from '#raft/types.ts';
import type { CertificateId } from '#tls/deny-list.ts';
import { formerKeyPins } from '#tls/key-history.ts';
import type { Transport } from '#transport/transport.ts';
import { forwardChange, serveChange } from './forwarded-changes.ts';
import { Leadership, type LeadershipContext } from './leadership.ts';
import { type Members, votingNames } from './members.ts';
import {
  asVoter,
  type DenyTarget,
  requireKnownName,
  withDenied,
  withGrants,
  withKey,
  withMember,
  withoutDenied,
  withoutMember,
} from './membership-records.ts';
import {
  type BuildChange,
  changeTimeoutMs,
  type LeadershipMode,
  RecordChanges,
} from './record-changes.ts';
import {
  type LeaderView,
  ownNodeError,
  promotionProblem,
  refuseOwnDenial,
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

/** The request of the peer call `changeMembers`. */
type MemberChange =
  | { readonly kind: 'grant'; readonly grants: readonly GrantRecord[] }
  | {
      readonly kind: 'admit';
      readonly publicKey: string;
      readonly member: MemberRecord;
      readonly from: string;
    }
  | { readonly kind: 'admit-offline'; readonly member: MemberRecord; readonly readReplica: boolean }
  | { readonly kind: 'remove'; readonly name: string };

/** The request of the peer call `registerKey`. */
export interface KeyRegistration {
  readonly keyPin: string;
  /** A KeyHistory in base64, which ends with the new key's signature of its own pin. */
  readonly history: string;
}

export class MembershipChanges {
  readonly #context: MembershipContext;
  readonly leadership: Leadership;
  readonly #changes: RecordChanges;

  constructor(context: MembershipContext) {
    this.#context = context;
    this.leadership = new Leadership(context);
    this.#changes = new RecordChanges(context, this.leadership);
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
  change(build: BuildChange, mode?: LeadershipMode): Promise<void> {
    return this.#changes.change(build, mode);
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
      void serveChange(raft, payload, record).then(reply);
    } else if (method === peerCalls.changeMembers) {
      const apply = (change: MemberChange) => this.#applyForwarded(from, change);
      void serveChange(raft, payload, apply).then(reply);
    } else return this.leadership.handleCall(from, method, payload, reply);
    return true;
  }

  /** Whether the leader should be asked. It does not remove itself, so that needs a new leader. */
  #mayForward(mode: LeadershipMode, removed?: string): boolean {
    const { self, raft } = this.#context;
    const { role, leader } = raft.softState;
    return mode === 'take' && role !== 'leader' && leader !== removed && this.isVoter(self);
  }

  #forward(change: MemberChange): Promise<boolean> {
    return forwardChange(this.#context, peerCalls.changeMembers, change);
  }

  #applyForwarded(from: NodeName, change: MemberChange): Promise<void> {
    // The peer gate also passes a learner that awaits its promotion.
    if (!this.isVoter(from)) throw new CodedError('permission_denied', `${from} is not a voter`);
    if ('member' in change) nodeNameFrom(change.member.name);
    this.#context.log.info({ from, change: change.kind }, 'a voter requested a membership change');
    switch (change.kind) {
      case 'grant':
        return this.grant(change.grants, 'hold');
      case 'admit':
        return this.admit(change.publicKey, change.member, change.from, 'hold');
      case 'admit-offline':
        return this.admitOffline(change.member, change.readReplica, 'hold');
      case 'remove':
        return this.remove(change.name, 'hold');
      default:
        throw new CodedError('bad_request', 'unknown membership change');
    }
  }

  /** Puts this node's new key on record. Does nothing without a leader. */
  async registerKey(key: KeyRegistration): Promise<void> {
    const { raft, self } = this.#context;
    if (raft.softState.role === 'leader') await this.#recordKey(self, key);
    else await forwardChange(this.#context, peerCalls.registerKey, key);
  }

  async #recordKey(name: NodeName, { keyPin, history }: KeyRegistration): Promise<void> {
    const { members, log } = this.#context;
    if (members.record(name)?.keyPin === keyPin) return;
    // One at a time, so that a member cannot queue up work ahead of its own removal.
    if (this.busy) throw new CodedError('not_ready', 'another change is in progress');
    const signers = formerKeyPins(Buffer.from(String(history), 'base64'), name, keyPin);
    await this.change(
      (record) => ({ changes: [], record: withKey(record, name, keyPin, signers) }),
      'hold',
    );
    log.info({ audit: 'key', name, keyPin }, 'a member has a new key');
  }

  /** Removes a member at its own request. */
  #handleLeave(name: NodeName, reply: (payload: Uint8Array) => void): void {
    const { log } = this.#context;
    this.remove(name, 'hold').then(
      () => {
        log.info({ audit: 'left', name }, 'a member left at its own request');
        reply(Buffer.alloc(0));
      },
      (error: unknown) =>
        reply(Buffer.from(error instanceof Error ? error.message : 'unknown error')),
    );
  }

  /** Opens grants; resolves when they are committed. */
  async grant(grants: readonly GrantRecord[], mode: LeadershipMode = 'take'): Promise<void> {
    if (this.#mayForward(mode) && (await this.#forward({ kind: 'grant', grants }))) return;
    await this.change(
      (record) => ({
        changes: [],
        record: withGrants(record, grants, this.#context.wallMs()),
      }),
      mode,
    );
  }

  /**
   * Adds a learner and consumes its grant in one entry, and waits for the commit.
   * @throws CodedError as `withMember`, or `not_ready` if a name is reused before its removal has
   *   reached every member
   */
  async admit(
    publicKey: string,
    joiningNode: MemberRecord,
    from: string,
    mode: LeadershipMode = 'take',
  ): Promise<void> {
    const request = { kind: 'admit', publicKey, member: joiningNode, from } as const;
    if (this.#mayForward(mode) && (await this.#forward(request))) return;
    await this.change((record) => {
      const next = withMember(record, publicKey, joiningNode, {
        nowMs: this.#context.wallMs(),
        from,
      });
      this.#requireRemovalReplicated(joiningNode.name);
      const isMember = record.members.some(({ name }) => name === joiningNode.name);
      const node = nodeId(joiningNode.name);
      return { changes: isMember ? [] : [{ kind: 'add-learner', node }], record: next };
    }, mode);
  }

  /**
   * Adds a member without a token, by creating and consuming a grant in one entry. Idempotent.
   * @throws CodedError as `withGrants`, `withMember` and `admit`
   */
  async admitOffline(
    joiningNode: MemberRecord,
    readReplica: boolean,
    mode: LeadershipMode = 'take',
  ): Promise<void> {
    const request = { kind: 'admit-offline', member: joiningNode, readReplica } as const;
    if (this.#mayForward(mode) && (await this.#forward(request))) return;
    const { name, keyPin, storeId } = joiningNode;
    await this.change((record) => {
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
    }, mode);
  }

  /**
   * Removes a member permanently and waits for the commit.
   * @throws CodedError `not_found`, `not_ready` if quorum would be lost, `bad_request` for this
   *   node
   */
  async remove(name: string, mode: LeadershipMode = 'take'): Promise<void> {
    if (name === this.#context.self) {
      throw ownNodeError(name, 'removes');
    }
    this.#requireKnownName(name);
    if (this.#mayForward(mode, name) && (await this.#forward({ kind: 'remove', name }))) return;
    await this.change((record) => {
      const next = withoutMember(record, name);
      const problem = removalProblem(this.voterStatus, name);
      if (problem !== undefined) {
        throw new CodedError('not_ready', `removing ${name} would lose the quorum: ${problem}`, {
          hint: 'Start the unreachable nodes, or admit others first.',
        });
      }
      return { changes: [{ kind: 'remove', node: nodeId(name) }], record: next };
    }, mode);
  }

  /**
   * Rejects a mistyped name before causing a leadership transfer. Skipped without a leader, when
   * the record may be stale.
   */
  #requireKnownName(name: string): void {
    const { raft, members } = this.#context;
    if (raft.softState.leader !== undefined) requireKnownName(members.latest.record, name);
  }

  /**
   * Promotes a read replica or other learner to voter and waits for the commit.
   * @throws CodedError `not_found`, `already_exists` for a voter, `not_ready` if it is unreachable
   *   or lagging, or if its failure would lose the quorum
   */
  async promote(name: string): Promise<void> {
    this.#requireKnownName(name);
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

  /** {@link remove}, except that a name that was removed before is a success. */
  async removeOnce(name: string): Promise<void> {
    await this.remove(name).catch((error: unknown) => {
      const { latest, committed } = this.#context.members;
      const isNamed = (entry: { readonly name: string }): boolean => entry.name === name;
      const isNotFound = error instanceof CodedError && error.code === 'not_found';
      if (!isNotFound || !latest.record.tombstones.some(isNamed)) throw error;
      if (!committed.members.some(isNamed)) return;
      const message = `the removal of ${name} is not committed yet`;
      throw new CodedError('timeout', message, { applied: 'unknown', hint: 'Try again.' });
    });
  }

  /**
   * Adds deny-list entries and waits for the commit. Each member closes the affected connections
   * when it learns of the commit.
   * @throws CodedError `not_ready` if quorum would be lost, `bad_request` for this node,
   *   `not_found` for an unknown name, `queue_full`
   */
  async deny(targets: readonly DenyTarget[], reason: string): Promise<void> {
    const { members, wallMs } = this.#context;
    // Check this first, to avoid a needless leadership transfer.
    refuseOwnDenial(members.latest.record, targets, this.#view);
    await this.change((record) => {
      const denials = validateDenials(record, targets, this.#view);
      return { changes: [], record: withDenied(record, denials, { reason, nowMs: wallMs() }) };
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

  /** Lifts denials. @throws CodedError `not_found` when one of them is not denied */
  async lift(targets: readonly DenyTarget[]): Promise<void> {
    await this.change((record) => ({ changes: [], record: withoutDenied(record, targets) }));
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
