// The node's side of the RPC methods that API servers call (see node-rpc.ts).

import {
  abandonAtLeader,
  forwardToLeader,
  probeMembers,
  requestLeaderReadIndex,
} from '#cluster/peers/peer-calls.ts';
import { CodedError } from '#errors.ts';
import type { RunningQuery } from '#http/backend.ts';
import type { Channel } from '#ipc/channel.ts';
import type { BackendRefusal, DoneReply, ReadIndexReply } from '#protocol/backend.ts';
import { notLeader, refused, type WriteReply } from '#protocol/write-request.ts';
import { collectMetrics } from '#server/metrics.ts';
import type { RaftNode } from '#server/raft-node.ts';
import { collectStatus } from '#server/status.ts';
import {
  abandonQuery,
  acquirePermit,
  consistencyReport,
  forward,
  killQuery as killQueryMethod,
  listQueries,
  nodeMetrics,
  nodeStatus,
  probeNodes,
  propose,
  readIndex,
  reapDisk,
  releasePermit,
  removeMember,
  stepDown as stepDownMethod,
  takeSnapshot,
  transact,
} from './node-rpc.ts';
import type { Permits } from './permits.ts';

/** Attaches the node's methods to an API server's IPC channel. */
export const serveApiServer = (channel: Channel, node: RaftNode, permits: Permits): void => {
  const { writes, rounds, peerCallsContext: calls } = node;
  channel.serve(propose, (proposal, reply) => {
    const refusal = node.writeRefusal(proposal.frees);
    if (refusal === undefined) writes.submit(proposal, reply);
    else reply(refusal);
  });
  channel.serve(transact, (step, reply) => {
    const refusal =
      step.kind === 'rollback' || 'baton' in step ? undefined : node.writeRefusal(false);
    if (!node.isLeader) reply(notLeader);
    else if (refusal === undefined) node.transactions.transact(step, reply);
    else reply(refusal);
  });
  channel.serve(readIndex, ({ kind }, reply) => {
    const { sequencer } = writes;
    const onConfirmed = (result: ReadIndexReply | WriteReply): void => {
      if (result.kind === 'refused') reply(result);
      else reply({ kind: 'index', index: sequencer.readableIndex(result.index) });
    };
    if (kind === 'strong') sequencer.submitBarrier(onConfirmed);
    else if (node.isLeader) rounds.request(onConfirmed);
    else requestLeaderReadIndex(calls, reply);
  });
  channel.serve(forward, (request, reply) => forwardToLeader(calls, request, reply));
  channel.on(abandonQuery, ({ id }) => abandonAtLeader(calls, id));
  channel.serve(probeNodes, ({ replicas, timeoutMs }, reply) => {
    void probeMembers(calls, replicas, timeoutMs).then(reply);
  });
  channel.serve(stepDownMethod, (request, reply) => {
    void node.stepDown(request).then(reply);
  });
  channel.serve(takeSnapshot, ({ trailing }, reply) => {
    node.compactor.snapshot(trailing).then(
      (made) => reply({ kind: 'done', made }),
      () => reply(refused('not_ready', 'the database is not open now; try again')),
    );
  });
  channel.serve(removeMember, ({ name }, reply) => {
    const { membership } = node.cluster;
    membership.removeOnce(name).then(() => reply({ kind: 'done' }), replyWithError(reply));
  });
  channel.serve(reapDisk, (_request, reply) => {
    node.supervisor
      .reap()
      .then((reaped) => reply({ kind: 'reaped', ...reaped }), replyWithError(reply));
  });
  channel.serve(acquirePermit, ({ kind }, reply) =>
    reply({ granted: permits.acquire(channel, kind) }),
  );
  channel.on(releasePermit, ({ kind }) => permits.release(channel, kind));
  channel.serve(nodeMetrics, (_request, reply) => void collectMetrics(node).then(reply));
  channel.serve(consistencyReport, ({ check, waitMs }, reply) => {
    void node.checker.report(check, waitMs).then(reply);
  });
  channel.serve(listQueries, (_request, reply) => {
    void runningQueries(node).then(reply);
  });
  channel.serve(killQueryMethod, ({ id }, reply) => {
    void killRunningQuery(id, node).then(reply);
  });
  channel.serve(nodeStatus, (_request, reply) => reply(collectStatus(node)));
};

const replyWithError =
  (reply: (refusal: BackendRefusal) => void) =>
  (error: unknown): void => {
    const message = error instanceof Error ? error.message : String(error);
    if (!(error instanceof CodedError)) {
      reply({ ...refused('internal', message), applied: 'unknown' });
      return;
    }
    const { hint, applied = 'no' } = error.details;
    const messageWithHint = hint === undefined ? message : `${message}. ${hint}`;
    reply({ ...refused(error.code, messageWithHint), applied });
  };

const killedWrite: BackendRefusal = refused(
  'killed',
  'this write was killed by an operator before it was in the log',
);

const runningQueries = async ({
  apiServers,
  writes: { sequencer },
}: RaftNode): Promise<readonly RunningQuery[]> => {
  const running = (await apiServers?.queries()) ?? [];
  const executing = sequencer.running?.requestId;
  return running.map((query) =>
    query.state === 'proposed' && query.id === executing ? { ...query, state: 'executing' } : query,
  );
};

/** A request can be killed in its API server or in the sequencer, but not once it is logged. */
const killRunningQuery = async (id: string, node: RaftNode): Promise<DoneReply> => {
  const states = (await node.apiServers?.kill(id)) ?? [];
  if (states.includes('killed')) return { kind: 'done' };
  if (states.includes('proposed')) {
    const isCancelled = node.writes.sequencer.cancel(id, killedWrite);
    return isCancelled ? { kind: 'done' } : refused('not_killable', alreadyLoggedMessage);
  }
  if (states.includes('forwarded')) {
    const url = node.view().leader?.apiUrl;
    const location = url ? ` (${url})` : '';
    return refused(
      'not_killable',
      `The leader${location} runs this request: cancel it there, by its id`,
    );
  }
  return refused('not_found', 'No request with this id is running on this node');
};

const alreadyLoggedMessage =
  'The write is in the log and cannot be killed; it is applied as soon as it is committed';
