// A node that was down asks the voters it knows which nodes have joined, been promoted or moved in
// the meantime. A certificate alone makes no peer a voter while there is a voter to ask.

import type { Members } from '#cluster/membership/members.ts';
import { CodedError } from '#errors.ts';
import { isNodeName, type NodeName, nodeNameFrom } from '#identity/node-name.ts';
import { decodeClusterRecord, encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { type MemberRecord, noClusterRecord } from '#protocol/member.ts';
import type { Transport } from '#transport/transport.ts';
import { peerCalls } from './peer-calls.ts';
import { peerPermissions } from './peer-permissions.ts';

/** How long an answer may take, and how often one is asked for at most. */
const answerMs = 1000;
const askEveryMs = 200;

/** What it works with. */
export interface IntroductionsContext {
  readonly self: NodeName;
  readonly members: Members;
  readonly transport: () => Pick<Transport, 'isUp' | 'call' | 'sweep'> | undefined;
  readonly monotonicMs: () => number;
  /** Whom to dial changed. */
  readonly onTold: () => void;
}

/** See the head of this file. */
export class Introductions {
  readonly #context: IntroductionsContext;
  #askedMs = Number.NEGATIVE_INFINITY;

  constructor(context: IntroductionsContext) {
    this.#context = context;
  }

  /** Voters on record, this node aside, that can be asked now. */
  get known(): readonly NodeName[] {
    const { self, members, transport } = this.#context;
    return members.all.flatMap(({ name, keyPin }) => {
      if (!isNodeName(name) || name === self || transport()?.isUp(name) !== true) return [];
      return peerPermissions.claims.otherMembers.includes(members.roleOf({ name, keyPin }))
        ? [name]
        : [];
    });
  }

  /** Asks whom it can ask, unless it did just now. */
  ask(): void {
    const nowMs = this.#context.monotonicMs();
    if (nowMs - this.#askedMs < askEveryMs) return;
    this.#askedMs = nowMs;
    for (const name of this.known) {
      const nothing = Buffer.alloc(0);
      this.#context.transport()?.call(name, peerCalls.introduce, nothing, answerMs, (reply) => {
        if (reply.kind === 'reply') this.#take(reply.payload);
      });
    }
  }

  /** A member asks; false when it asks for something else. */
  answer(method: number, reply: (payload: Uint8Array) => void): boolean {
    if (method !== peerCalls.introduce) return false;
    const members = this.#context.members.all.map(this.#whereItIs);
    reply(encodeClusterRecord({ ...noClusterRecord, members }));
    return true;
  }

  /** With the address at which this node is connected to a member: it may be newer. */
  readonly #whereItIs = (member: MemberRecord): MemberRecord => {
    const name = nodeNameFrom(member.name);
    if (this.#context.transport()?.isUp(name) !== true) return member;
    return { ...member, peerAddress: this.#context.members.toldBy(name) ?? member.peerAddress };
  };

  /** Only where to dial: who answers there still has to show the key and the disk on record. */
  #hasMoved({ name, peerAddress }: MemberRecord): boolean {
    const { members, transport } = this.#context;
    const known = members.record(name);
    const isNews = known !== undefined && known.peerAddress !== peerAddress;
    const who = nodeNameFrom(name);
    return isNews && transport()?.isUp(who) !== true && members.told(who, peerAddress);
  }

  #take(payload: Buffer): void {
    const { members, transport } = this.#context;
    try {
      const introduced = decodeClusterRecord(payload).members;
      members.introduce(introduced);
      if (introduced.filter((member) => this.#hasMoved(member)).length > 0) this.#context.onTold();
    } catch (error) {
      // A member of a later version, or one that lies: as if it had not answered.
      if (error instanceof CodedError) return;
      throw error;
    }
    // Who is connected under one of these names with another key is cut before it is heeded.
    transport()?.sweep();
  }
}
