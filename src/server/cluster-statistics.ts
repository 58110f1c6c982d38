// The statement statistics of the cluster. Each API server has its own, and the node has those of
// idle transactions. They are summed only when someone asks.

import { singleFlight } from '#base/io/single-flight.ts';
import { type StatementTotals, sumStatistics } from '#base/telemetry/statement-statistics.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import type { ApiServers } from '#server/api/api-servers.ts';
import type { Backend } from '#service/backend.ts';
import { askOthers } from './ask-members.ts';
import type { RaftNode } from './raft-node.ts';

const timeoutMs = 5000;

const listOwn = async (node: RaftNode, apiServers: ApiServers): Promise<StatementTotals[]> =>
  sumStatistics([...(await apiServers.statistics()), node.transactions.statistics.list()]);

const resetOwn = async (node: RaftNode, apiServers: ApiServers): Promise<null> => {
  node.transactions.statistics.reset();
  await apiServers.resetStatistics();
  return null;
};

/** Lets other members read and reset this node's share. */
export const serveStatistics = (node: RaftNode, apiServers: ApiServers): void => {
  node.peers.calls.serve(
    peerCalls.statistics,
    singleFlight(() => listOwn(node, apiServers)),
  );
  node.peers.calls.serve(peerCalls.resetStatistics, () => resetOwn(node, apiServers));
};

export const listStatistics = async (
  node: RaftNode,
  apiServers: ApiServers,
): ReturnType<Backend['statistics']> => {
  const { replies, unanswered } = await askOthers(node, peerCalls.statistics, null, timeoutMs);
  const lists = [await listOwn(node, apiServers), ...replies.map(({ reply }) => reply)];
  return { statements: sumStatistics(lists), unanswered };
};

/** Returns the members that did not respond. */
export const resetStatistics = async (
  node: RaftNode,
  apiServers: ApiServers,
): Promise<readonly string[]> => {
  await resetOwn(node, apiServers);
  const { unanswered } = await askOthers(node, peerCalls.resetStatistics, null, timeoutMs);
  return unanswered;
};
