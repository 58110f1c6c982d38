// A node that was down asks the voters it knows which nodes have joined, been promoted or moved in
// the meantime. A certificate alone does not prove that a peer is a voter.

import type { Members } from '#cluster/membership/members.ts';
import { CodedError } from '#errors.ts';
import { isNodeName, type NodeName, nodeNameFrom } from '#identity/names.ts';
import { decodeClusterRecord, encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { type MemberRecord, noClusterRecord } from '#protocol/member.ts';
import type { Transport } from '#transport/transport.ts';
import { peerCalls } from './peer-calls.ts';
import { peerPermissions } from './peer-permissions.ts';

const responseTimeoutMs = 1000;
const requestIntervalMs = 200;

export interface IntroductionsContext {
  readonly self: NodeName;
  readonly members: Members;
  readonly transport: () => Pick<Transport, 'isUp' | 'call' | 'sweep'> | undefined;
  readonly monotonicMs: () => number;
  /** Called when a peer address has changed. */
  readonly onAddressChanged: () => void;
}

export class Introductions {
  readonly #context: IntroductionsContext;
  #requestedMs = Number.NEGATIVE_INFINITY;

  constructor(context: IntroductionsContext) {
    this.#context = context;
  }

  /** The other voters that are connected. */
  get connectedVoters(): readonly NodeName[] {
    const { self, members, transport } = this.#context;
    return members.contacts.flatMap(({ name, keyPin }) => {
      if (!isNodeName(name) || name === self || transport()?.isUp(name) !== true) return [];
      return peerPermissions.claims.otherMembers.includes(members.roleOf({ name, keyPin }))
        ? [name]
        : [];
    });
  }

  /** Requests the member list from each connected voter. Rate limited. */
  refresh(): void {
    const nowMs = this.#context.monotonicMs();
    if (nowMs - this.#requestedMs < requestIntervalMs) return;
    this.#requestedMs = nowMs;
    for (const name of this.connectedVoters) {
      const emptyPayload = Buffer.alloc(0);
      this.#context
        .transport()
        ?.call(name, peerCalls.introduce, emptyPayload, responseTimeoutMs, (reply) => {
          if (reply.kind === 'reply') this.#applyMemberList(reply.payload);
        });
    }
  }

  /** Handles a request for the member list. Returns false for other methods. */
  handleCall(method: number, reply: (payload: Uint8Array) => void): boolean {
    if (method !== peerCalls.introduce) return false;
    const members = this.#context.members.all.map(this.#withCurrentAddress);
    reply(encodeClusterRecord({ ...noClusterRecord, members }));
    return true;
  }

  /** Prefers a connected member's advertised address, which may be newer than its record. */
  readonly #withCurrentAddress = (member: MemberRecord): MemberRecord => {
    const name = nodeNameFrom(member.name);
    if (this.#context.transport()?.isUp(name) !== true) return member;
    return {
      ...member,
      peerAddress: this.#context.members.advertisedAddress(name) ?? member.peerAddress,
    };
  };

  /** Returns whether it changed. The node there must still match the recorded key and store ID. */
  #updateAddress({ name, peerAddress }: MemberRecord): boolean {
    const { members, transport } = this.#context;
    const record = members.record(name);
    const hasMoved = record !== undefined && record.peerAddress !== peerAddress;
    const nodeName = nodeNameFrom(name);
    return (
      hasMoved && transport()?.isUp(nodeName) !== true && members.setAddress(nodeName, peerAddress)
    );
  }

  #applyMemberList(payload: Buffer): void {
    const { members, transport } = this.#context;
    try {
      const introduced = decodeClusterRecord(payload).members;
      members.introduce(introduced);
      if (introduced.filter((member) => this.#updateAddress(member)).length > 0)
        this.#context.onAddressChanged();
    } catch (error) {
      // Ignore a malformed response, or one from a later version.
      if (error instanceof CodedError) return;
      throw error;
    }
    // Disconnect peers that use one of these names with a different key.
    transport()?.sweep();
  }
}
