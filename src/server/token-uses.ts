// When each bearer token was last used, for `stockade user token list`. API servers keep this in
// memory, so that a request writes nothing for it.

import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { type TokenUses, tokenUsesMax } from '#cluster/peers/token-uses-message.ts';
import type { ApiServers } from '#server/api/api-servers.ts';
import { askOthers, isReadReplica } from './ask-members.ts';
import type { RaftNode } from './raft-node.ts';

const timeoutMs = 3000;

export interface ClusterTokenUses extends TokenUses {
  /** The members whose uses are missing. */
  readonly unanswered: readonly string[];
}

/** Keeps the newest use of each token. The result is complete since the youngest report began. */
const merge = (reports: readonly TokenUses[], nowMs: number): TokenUses => {
  const oldestFirst = reports.flatMap(({ uses }) => uses).sort((a, b) => a.atMs - b.atMs);
  const newest = new Map(oldestFirst.map((use) => [use.id, use]));
  const starts = reports.map(({ sinceMs }) => sinceMs);
  return {
    sinceMs: starts.length === 0 ? nowMs : Math.max(...starts),
    uses: [...newest.values()].slice(-tokenUsesMax),
  };
};

/** Lets voters read this node's share. Returns a function that asks all members. */
export const shareTokenUses = (
  node: RaftNode,
  apiServers: Pick<ApiServers, 'tokenUses'>,
): (() => Promise<ClusterTokenUses>) => {
  const { identity, members, peers, effects } = node;
  const readOwn = async () => merge(await apiServers.tokenUses(), effects.clock.wallMs());
  peers.calls.serve(peerCalls.tokenUses, readOwn);
  return async () => {
    const own = await readOwn();
    if (isReadReplica(node, identity.name)) {
      const names = members.all.map(({ name }) => name);
      return { ...own, unanswered: names.filter((name) => name !== identity.name) };
    }
    const { replies, unanswered } = await askOthers(node, peerCalls.tokenUses, null, timeoutMs);
    const reports = [own, ...replies.map(({ reply }) => reply)];
    return { ...merge(reports, effects.clock.wallMs()), unanswered };
  };
};
