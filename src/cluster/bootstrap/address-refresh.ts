// Finds members whose address has changed. While a member is unreachable, or none is known, this
// node exchanges introductions with every discovered address. It accepts a new address only if the
// node's key and store ID match the cluster record.

import { storeIdFrom } from '#base/identity/names.ts';
import type { Random } from '#base/io/random.ts';
import type { Discovery } from '#cluster/discovery/discovery.ts';
import type { MemberRefusal, Members } from '#cluster/membership/members.ts';
import { peerPermissions } from '#cluster/peers/peer-permissions.ts';
import type { Peers } from '#cluster/peers/peers.ts';
import type { NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import type { LeaderTasks } from '#replication/leader-tasks.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { type Introduction, listVoters, ownInitialMember } from './introduction.ts';
import { type Contact, contactAll, type Exchange } from './introduction-exchange.ts';

/** Each poll also renews this node's registration in Consul or etcd. */
const pollIntervalMs = 5000;
/** Short, because this node may itself have restarted at a new address. */
const firstPollMs = 500;

export interface AddressRefreshContext {
  readonly config: NodeConfig;
  readonly identity: DirectoryIdentity;
  readonly random: Random;
  readonly tasks: LeaderTasks;
  readonly material: () => PeerMaterial;
  readonly members: Members;
  readonly discovery: Discovery;
  readonly exchange: Exchange;
  readonly peers: Peers;
}

export class AddressRefresh {
  readonly #context: AddressRefreshContext;
  readonly #runId: string;

  constructor(context: AddressRefreshContext) {
    this.#context = context;
    this.#runId = Buffer.from(context.random.bytes(16)).toString('hex');
    context.tasks.add({
      run: () => this.#poll(),
      firstDelayMs: firstPollMs,
      retry: { firstMs: pollIntervalMs },
      failure: 'discovery failed',
    });
  }

  /** Responds to the introduction of a node that looks for its cluster or for a member. */
  respond(contact: Contact): Introduction {
    const refusal = this.#checkMember(contact);
    // A node that is refused here may be accepted by a denied one, and must not trust that.
    const needsSeeds = refusal?.code !== 'removed' && contact.introduction.stage === 'forming';
    const seen = needsSeeds ? listVoters(this.#context.members.trusted) : [];
    return { ...this.#introduction(refusal), seen };
  }

  /** Returns why the node is not a member. For a member, records its address instead. */
  #checkMember({ name, keyPin, introduction }: Contact): MemberRefusal | undefined {
    const { members } = this.#context;
    const refusal = members.refusalOf({ name, keyPin, storeId: storeIdFrom(introduction.storeId) });
    const isTrusted = peerPermissions.hello.address.includes(members.roleOf({ name, keyPin }));
    if (refusal === undefined && isTrusted) {
      members.setAddress(name, introduction.peerAddress);
    }
    return refusal;
  }

  #introduction(refusal?: MemberRefusal): Introduction {
    const { config, identity, material, members } = this.#context;
    const { storeId, peerAddress, apiUrl } = ownInitialMember(config, identity, material());
    return {
      storeId,
      peerAddress,
      apiUrl,
      run: this.#runId,
      stage: members.all.length === 0 ? 'joining' : 'member',
      expect: 0,
      seen: [],
      obstacle: '',
      commitment: '',
      proposal: '',
      commitRequest: '',
      nonMemberReason: refusal?.reason ?? '',
      ...(refusal && { nonMemberCode: refusal.code }),
    };
  }

  async #poll(): Promise<number> {
    const { discovery, exchange } = this.#context;
    if (this.#hasMissingMember()) {
      this.#context.peers.introductions.refresh();
      const round = await contactAll(discovery, this.#introduction(), exchange);
      for (const contact of round.contacts) {
        if (contact.introduction.run !== this.#runId) this.#checkMember(contact);
      }
    } else await discovery.targets();
    return pollIntervalMs;
  }

  #hasMissingMember(): boolean {
    const { members, identity, peers } = this.#context;
    const { all } = members;
    return (
      all.length === 0 ||
      all.some(({ name }) => name !== identity.name && !peers.transport.isUp(name))
    );
  }
}
