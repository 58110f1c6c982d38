// A node that was down asks the voters it knows which nodes have joined, been promoted or moved in
// the meantime. A certificate alone does not prove that a peer is a voter.

import { isNodeName, type NodeName } from '#base/identity/names.ts';
import type { Clock } from '#base/io/clock.ts';
import type { Members } from '#cluster/membership/members.ts';
import type { MemberRecord } from '#protocol/member.ts';
import type { Transport } from '#replication/transport/transport.ts';
import { type PeerCalls, peerCalls } from './peer-calls.ts';
import { peerPermissions } from './peer-permissions.ts';

const responseTimeoutMs = 1000;
const requestIntervalMs = 200;

export interface IntroductionsOptions {
  readonly self: NodeName;
  readonly members: Members;
  readonly transport: Pick<Transport, 'isUp' | 'sweep'>;
  readonly calls: PeerCalls;
  readonly clock: Pick<Clock, 'monotonicMs'>;
}

export class Introductions {
  readonly #options: IntroductionsOptions;
  #requestedMs = Number.NEGATIVE_INFINITY;

  constructor(options: IntroductionsOptions) {
    this.#options = options;
    const { calls, members } = options;
    calls.serve(peerCalls.introduce, () =>
      members.trusted.map((one) => this.#withCurrentAddress(one)),
    );
  }

  /** Requests the member list from each connected voter. Rate limited. */
  refresh(): void {
    const { self, members, transport, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    if (nowMs - this.#requestedMs < requestIntervalMs) return;
    this.#requestedMs = nowMs;
    for (const { name, keyPin } of members.contacts) {
      if (!isNodeName(name) || name === self || !transport.isUp(name)) continue;
      const role = members.roleOf({ name, keyPin });
      if (peerPermissions.claims.otherMembers.includes(role)) void this.#ask(name);
    }
  }

  /** Prefers a connected member's advertised address, which may be newer than its record. */
  #withCurrentAddress(member: MemberRecord): MemberRecord {
    const { members, transport } = this.#options;
    const address = transport.isUp(member.name)
      ? members.advertisedAddress(member.name)
      : undefined;
    return { ...member, peerAddress: address ?? member.peerAddress };
  }

  async #ask(voter: NodeName): Promise<void> {
    const { members, transport, calls } = this.#options;
    const introduced = await calls.tryCall(voter, peerCalls.introduce, null, responseTimeoutMs);
    if (introduced === undefined) return;
    members.introduce(introduced.filter(({ name }) => isNodeName(name)));
    // The node at a new address must still match the recorded key and store ID.
    for (const { name, peerAddress } of introduced) {
      const hasMoved = (members.record(name)?.peerAddress ?? peerAddress) !== peerAddress;
      if (hasMoved && isNodeName(name) && !transport.isUp(name))
        members.setAddress(name, peerAddress);
    }
    // Disconnect peers that use one of these names with a different key.
    transport.sweep();
  }
}
