// Lists the running requests and the open transaction of this node, and cancels one of them here
// or on any member.
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import type { DoneReply } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { ApiServers } from '#server/api/api-servers.ts';
import type { ListedQuery, RunningQuery } from '#service/backend.ts';
import type { KillResult } from '#service/running-requests.ts';
import { askOthers, isReadReplica } from './ask-members.ts';
import type { RaftNode } from './raft-node.ts';

export type RequestHosts = Pick<ApiServers, 'queries' | 'kill'>;

const killTimeoutMs = 5000;

/** The requests of all API servers of this node. */
export const runningRequests = async (
  node: RaftNode,
  apiServers: RequestHosts,
): Promise<readonly RunningQuery[]> => {
  const running = await apiServers.queries();
  const executing = node.writes.sequencer.running?.requestId;
  const waiting = new Set(node.writes.sequencer.waiting.map(({ requestId }) => requestId));
  return running.map((query) => {
    if (query.state !== 'proposed') return query;
    // A BEGIN executes only if it has brought the first statement of its transaction.
    if (query.id === executing && query.kind === 'transaction-open')
      return { ...query, state: 'executing', cancels: 'its transaction' };
    if (query.id === executing) return { ...query, state: 'executing' };
    return waiting.has(query.id) ? { ...query, state: 'waiting' } : query;
  });
};

/** The requests that the API servers are running, and the open transactions. */
export const runningQueries = async (
  node: RaftNode,
  apiServers: RequestHosts,
): Promise<readonly ListedQuery[]> => {
  const requests = await runningRequests(node, apiServers);
  const { listed } = node.transactions;
  return [...listed.map((one) => ({ ...one, kind: 'transaction-open' })), ...requests];
};

const mostDecisive = (results: readonly KillResult[]): KillResult =>
  (['killed', 'proposed', 'forwarded'] as const).find((one) => results.includes(one)) ?? 'unknown';

const killOwn = async (
  node: RaftNode,
  apiServers: RequestHosts,
  id: string,
): Promise<KillResult> =>
  node.transactions.kill(id) ? 'killed' : mostDecisive(await apiServers.kill(id));

/** Lets voters cancel this node's requests. */
export const serveKill = (node: RaftNode, apiServers: RequestHosts): void =>
  node.peers.calls.serve(peerCalls.kill, (id) => killOwn(node, apiServers, id));

const replyFor = (node: RaftNode, result: KillResult, searched: string): DoneReply => {
  if (result === 'killed') return { kind: 'done' };
  if (result === 'proposed') return refused('not_killable', alreadyLoggedMessage);
  if (result === 'unknown')
    return refused('not_found', `No request with this id is running on ${searched}`);
  const url = node.state.view().leader?.apiUrl;
  const location = url ? ` (${url})` : '';
  return refused(
    'not_killable',
    `The leader${location} runs this request: cancel it there, by its id`,
  );
};

const alreadyLoggedMessage =
  'The write is in the log and cannot be killed; it is applied as soon as it is committed';

/** A request can be killed in its API server or in the sequencer, but not once it is logged. */
export const killHere = async (
  node: RaftNode,
  apiServers: RequestHosts,
  id: string,
): Promise<DoneReply> => replyFor(node, await killOwn(node, apiServers, id), 'this node');

/** As `killHere`, and asks the other members unless this node decides the matter. */
export const killAnywhere = async (
  node: RaftNode,
  apiServers: RequestHosts,
  id: string,
): Promise<DoneReply> => {
  const own = await killOwn(node, apiServers, id);
  if (own === 'killed' || own === 'proposed' || isReadReplica(node, node.identity.name))
    return replyFor(node, own, 'this node');
  const { replies, unanswered } = await askOthers(node, peerCalls.kill, id, killTimeoutMs);
  const ofVoters = mostDecisive([
    own,
    ...replies.filter(({ isReplica }) => !isReplica).map(({ reply }) => reply),
  ]);
  // A read replica must not claim to have cancelled a request that a voter has.
  const result =
    ofVoters === 'unknown' ? mostDecisive(replies.map(({ reply }) => reply)) : ofVoters;
  if (unanswered.length === 0 || result === 'killed' || result === 'proposed')
    return replyFor(node, result, 'any member');
  const message = `The request may be running on a member that did not respond (${unanswered.join(', ')}): cancel it there, by its id`;
  return { ...refused('unreachable', message), applied: 'unknown' };
};
