// Asks all other members at once. Every view of the whole cluster is collected this way.
import type { Static, TSchema } from 'typebox';
import type { PeerCall } from '#cluster/peers/peer-calls.ts';
import type { RaftNode } from './raft-node.ts';

export interface MemberReply<Reply> {
  readonly name: string;
  /** A read replica is believed only about itself. */
  readonly isReplica: boolean;
  readonly reply: Reply;
}

export interface MemberReplies<Reply> {
  readonly replies: readonly MemberReply<Reply>[];
  /** The members that are down or late, that lack or refuse the call, or whose reply is invalid. */
  readonly unanswered: readonly string[];
}

export const isReadReplica = ({ members }: RaftNode, name: string): boolean =>
  members.record(name)?.readReplica === true;

/** Resolves within `timeoutMs`, and never rejects. Replies match the schema of the call. */
export const askOthers = async <Request extends TSchema, Reply extends TSchema>(
  node: RaftNode,
  call: PeerCall<Request, Reply>,
  request: Static<Request>,
  timeoutMs: number,
): Promise<MemberReplies<Static<Reply>>> => {
  const others = node.members.all.filter(({ name }) => name !== node.identity.name);
  const replies: MemberReply<Static<Reply>>[] = [];
  const unanswered: string[] = [];
  const calls = others.map(({ name }) => node.peers.calls.tryCall(name, call, request, timeoutMs));
  for (const [at, { name, readReplica }] of others.entries()) {
    const reply = await calls[at];
    if (reply === undefined) unanswered.push(name);
    else replies.push({ name, isReplica: readReplica === true, reply });
  }
  return { replies, unanswered };
};
