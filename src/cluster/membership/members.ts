// This node's view of the members: the replicated records and the addresses that peers advertise.
// Decides whether a peer with a valid certificate may connect.

import { EventEmitter } from 'node:events';
import { type NodeName, nodeNameFrom } from '#base/identity/names.ts';
import { epochOf, isRecoveryTerm } from '#config/data-directory/epoch.ts';
import type { ClusterRecord, MemberRecord, TombstoneRecord } from '#protocol/member.ts';
import type { RefusalCode } from '#protocol/peer-refusal.ts';
import { removalWords } from '#protocol/previous-release.ts';
import type { Membership } from '#raft/membership.ts';
import type { Entry, LogIndex } from '#raft/types.ts';
import { ClusterRecords, type LoggedRecord } from '#replication/cluster-records.ts';
import type { Admission, PeerIdentity, PeerKey } from '#replication/transport/transport.ts';
import { type CertificateId, findDenial } from '#security/tls/deny-list.ts';
import { deniesMember, isNameDenied } from './denied-members.ts';

/**
 * The role of a peer that has a valid certificate, from the cluster record and the peer's key.
 * `removed` includes a wrong key under a member's name. `voter` includes a joining node that is
 * still catching up, because the leader promotes it without asking the operator again.
 */
export type PeerRole = 'removed' | 'non-member' | 'read-replica' | 'voter';

/** Why a node is not a member. Programs decide by `code`, and `reason` is for people. */
export interface MemberRefusal {
  readonly code: 'not_admitted' | 'removed' | 'other_key' | 'other_store';
  readonly reason: string;
}

export interface MemberEvents {
  /** The records or the addresses have changed, so connections must be checked again. */
  change: [];
  commit: [record: ClusterRecord];
}

export class Members extends EventEmitter<MemberEvents> {
  readonly #self: NodeName;
  #records: ClusterRecords;
  #byName = new Map<string, MemberRecord>();
  /** Voters according to other voters, whose records may be newer. Cleared on each new record. */
  readonly #introducedVoters = new Map<string, MemberRecord>();
  /**
   * See {@link seed}. Unlike introduced voters, seeds outlast new records and override them.
   * Undefined once the log has reached this node's admission.
   */
  #seeds: { readonly voters: readonly MemberRecord[]; readonly ownStoreId: string } | undefined;
  /** Addresses advertised by peers. */
  readonly #advertisedAddresses = new Map<string, string>();

  /** The store ID of the member that each open connection was admitted as. */
  readonly #admittedStoreIds = new WeakMap<PeerKey, string>();

  readonly #term: () => number;

  /** The certificate with which each member was last admitted. It outlasts the connection. */
  readonly #lastCertificates = new Map<string, CertificateId & Pick<PeerKey, 'keyPin'>>();

  /** `term` returns the current Raft term, which shows whether the cluster was recovered. */
  constructor(self: NodeName, records: ClusterRecords, term: () => number) {
    super();
    this.#term = term;
    this.#self = self;
    this.#records = records;
    this.#rebuildIndex();
  }

  /** Observes entries being appended. */
  appended(entries: readonly Entry[]): void {
    if (!this.#records.appended(entries)) return;
    this.#rebuildIndex();
    this.emit('change');
  }

  /** Advances the commit index. */
  committedTo(index: LogIndex): void {
    if (this.#records.committedTo(index)) this.#onCommitted();
  }

  /** Resets to the cluster record of an installed snapshot. */
  restart(index: LogIndex, encoded: Uint8Array): void {
    this.#records = new ClusterRecords(index, encoded);
    this.#rebuildIndex();
    this.#onCommitted();
  }

  /** The refusal for a node on the deny-list, or undefined if it is not denied. */
  denial(node: CertificateId & { readonly name: string }): string | undefined {
    const denial = findDenial(this.committed.denied, node, node.name);
    if (denial === undefined) return undefined;
    const subject = denial.name === '' ? `certificate ${denial.serial}` : `node ${denial.name}`;
    const reason = denial.reason === '' ? '' : ` (${denial.reason})`;
    return `denied: ${subject} is on the deny-list of this cluster${reason}; to allow it again, run: stockade deny --lift`;
  }

  /** The certificate that a member has last presented, if it has the recorded key. Else none. */
  lastCertificatesOf(name: string): readonly CertificateId[] {
    const last = this.#lastCertificates.get(name);
    return last !== undefined && last.keyPin === this.record(name)?.keyPin ? [last] : [];
  }

  /** Whether this node would refuse a member. For this node itself, only the name counts. */
  isDenied(member: MemberRecord, { denied } = this.committed): boolean {
    if (member.name === this.#self) return isNameDenied(denied, member.name);
    const certificates = this.lastCertificatesOf(member.name);
    return denied.some((denial) => deniesMember(denial, member, certificates));
  }

  /** The members to name to a node that may lack the deny list, and so cannot refuse the others. */
  get trusted(): readonly MemberRecord[] {
    return this.all.filter((member) => !this.isDenied(member, this.latest.record));
  }

  /** The record in the log's newest configuration entry. */
  get latest(): LoggedRecord {
    return this.#records.latest;
  }

  /** The newest record that is known to be committed. */
  get committed(): ClusterRecord {
    return this.#records.committed.record;
  }

  /** The term of the configuration entry at an index from the committed one on. */
  termAt(index: LogIndex): number | undefined {
    return this.#records.termAt(index);
  }

  /** All records, by name. */
  get all(): readonly MemberRecord[] {
    return [...this.#byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** The voters among the {@link contacts}, without this node. */
  get otherVoters(): readonly NodeName[] {
    return this.contacts
      .filter(({ name, readReplica }) => name !== this.#self && readReplica !== true)
      .map(({ name }) => nodeNameFrom(name));
  }

  /** Trusts a voter's list of voters until this node's own record changes. */
  introduce(records: readonly MemberRecord[]): void {
    for (const record of records) {
      if (record.readReplica !== true) this.#introducedVoters.set(record.name, record);
    }
  }

  /**
   * Trusts only the voters from the time of this node's admission, and those that they introduce,
   * until its log gets there. In earlier records, their names may belong to replaced nodes.
   */
  seed(voters: readonly MemberRecord[], ownStoreId: string): void {
    this.#seeds = voters.length === 0 ? undefined : { voters, ownStoreId };
    this.#rebuildIndex();
  }

  /** All records. Until the log reaches this node's admission, the trusted voters instead. */
  get contacts(): readonly MemberRecord[] {
    if (this.#seeds === undefined) return this.all;
    const introduced = [...this.#introducedVoters.values()];
    return [
      ...this.#seeds.voters,
      ...introduced.filter(({ name }) => this.#isLeftOutOfSeeds(name)),
    ];
  }

  /** The role of the holder of a key. {@link admit} also checks its disk and the deny-list. */
  roleOf(peer: PeerKey): PeerRole {
    const { name, keyPin } = peer;
    if (this.#tombstones.some((tombstone) => tombstone.keyPin === keyPin)) return 'removed';
    const record = this.#findRecord(name);
    if (record === undefined) return 'non-member';
    if (!this.#hasKeyOf(peer, record)) return 'removed';
    const introduced = this.#introducedVoters.get(name);
    if (introduced !== undefined && this.#hasKeyOf(peer, introduced)) return 'voter';
    if (this.#isLeftOutOfSeeds(name)) return 'non-member';
    return record.readReplica === true ? 'read-replica' : 'voter';
  }

  /** Records from before this node's admission still list voters that were denied or removed. */
  #isLeftOutOfSeeds(name: string): boolean {
    return this.#seeds?.voters.every((voter) => voter.name !== name) === true;
  }

  /**
   * A successor of the recorded key counts, because this record may be older than a renewal. An
   * open connection serves until it is replaced, because closing it would fail forwarded requests.
   */
  #hasKeyOf(peer: PeerKey, record: MemberRecord): boolean {
    return (
      peer.keyPin === record.keyPin ||
      this.#admittedStoreIds.get(peer) === record.storeId ||
      peer.isSuccessorOf?.(record.keyPin) === true
    );
  }

  /** A member keeps its role until its removal is committed (dissertation 4.2.2). */
  #findRecord(name: string): MemberRecord | undefined {
    return (
      this.#seeds?.voters.find((voter) => voter.name === name) ??
      this.#byName.get(name) ??
      this.#introducedVoters.get(name) ??
      this.committed.members.find((member) => member.name === name)
    );
  }

  record(name: string): MemberRecord | undefined {
    return this.#byName.get(name);
  }

  /** Records a peer's advertised address. */
  setAddress(name: NodeName, address: string): void {
    if (name === this.#self || address === '' || this.advertisedAddress(name) === address) return;
    this.#advertisedAddresses.set(name, address);
    this.emit('change');
  }

  /** The address that a peer last advertised, if any. */
  advertisedAddress(name: string): string | undefined {
    return this.#advertisedAddresses.get(name);
  }

  /** The addresses to dial, excluding denied nodes. Advertised addresses override the record. */
  addresses(): ReadonlyMap<NodeName, string> {
    const addresses = new Map(this.all.map(({ name, peerAddress }) => [name, peerAddress]));
    for (const [name, address] of this.#advertisedAddresses) addresses.set(name, address);
    for (const { name } of this.committed.denied) addresses.delete(name);
    addresses.delete(this.#self);
    return new Map([...addresses].map(([name, address]) => [nodeNameFrom(name), address]));
  }

  /**
   * Decides whether a peer may connect. Removed nodes are recognized by store ID or key. A member
   * must match its recorded key and store ID, because a node with a new disk has lost its votes.
   * Unknown nodes may connect, since this node's record may be stale (dissertation 4.1).
   */
  admit(peer: PeerIdentity): Admission {
    const denial = this.denial(peer);
    if (denial !== undefined) return { kind: 'refused', reason: denial };
    const problem = this.#identityProblem(peer);
    if (problem !== undefined) {
      const { code, reason } = problem;
      return { kind: 'refused', reason, ...(code === 'removed' && { code: this.#removalCode }) };
    }
    if (this.#findRecord(peer.name) !== undefined) {
      const { name, storeId, keyPin, serial, issuer } = peer;
      this.#admittedStoreIds.set(peer, storeId);
      this.#lastCertificates.set(name, { keyPin, serial, issuer });
    }
    return { kind: 'admitted' };
  }

  /** Undefined if a node's name, key and store ID match the record. */
  refusalOf(node: Pick<PeerIdentity, 'name' | 'keyPin' | 'storeId'>): MemberRefusal | undefined {
    const problem = this.#identityProblem(node);
    if (problem !== undefined || this.#byName.has(node.name)) return problem;
    return { code: 'not_admitted', reason: `${node.name} is not in the cluster record` };
  }

  get #removalCode(): RefusalCode {
    return epochOf(this.#term()) > 0 ? 'recovered_without' : 'removed_from_cluster';
  }

  #identityProblem(peer: PeerKey & Pick<PeerIdentity, 'storeId'>): MemberRefusal | undefined {
    const { name, keyPin, storeId } = peer;
    const removed = this.#tombstones.some(
      (tombstone) => tombstone.storeId === storeId || tombstone.keyPin === keyPin,
    );
    if (removed) {
      const fact = removalWords(this.#removalCode, name);
      const reason = `${fact}; to bring the machine back, join again with an empty directory`;
      return { code: 'removed', reason };
    }
    const record = this.#findRecord(name);
    if (record === undefined) return undefined;
    if (!this.#hasKeyOf(peer, record)) {
      const reason = `the key of ${name} is not the one the cluster has on record`;
      return { code: 'other_key', reason };
    }
    if (record.storeId !== storeId) {
      const reason = `${name} has a different store ID than in the cluster record; remove it and join again`;
      return { code: 'other_store', reason };
    }
    return undefined;
  }

  /**
   * A removal takes effect when committed. A recovery takes effect at once, because the nodes that
   * it excludes cannot be part of a quorum that reverts it.
   */
  get #tombstones(): readonly TombstoneRecord[] {
    const { record, term } = this.latest;
    return term !== undefined && isRecoveryTerm(term)
      ? record.tombstones
      : this.committed.tombstones;
  }

  #rebuildIndex(): void {
    this.#introducedVoters.clear();
    const { members, tombstones } = this.latest.record;
    this.#byName = new Map(members.map((member) => [member.name, member]));
    if ([...members, ...tombstones].some(({ storeId }) => storeId === this.#seeds?.ownStoreId)) {
      this.#seeds = undefined;
    }
  }

  #onCommitted(): void {
    const { members, tombstones } = this.committed;
    // Stop dialing removed nodes at their advertised addresses.
    for (const { name } of tombstones) {
      if (!members.some((member) => member.name === name)) this.#advertisedAddresses.delete(name);
    }
    this.emit('commit', this.committed);
    this.emit('change');
  }
}

/** The names of all voters; in a joint configuration those of both halves. */
export const votingNames = ({ voters, votersOutgoing }: Membership): ReadonlySet<string> =>
  new Set<string>([...voters, ...votersOutgoing]);
