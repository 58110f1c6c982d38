// The methods that a node serves to its API servers.

import type { AuditEvent } from '#audit/audit-event.ts';
import type { AuditLog } from '#audit/audit-log.ts';
import {
  abandonAtLeader,
  forwardToLeader,
  probeMembers,
  requestLeaderReadIndex,
} from '#cluster/peers/peer-calls.ts';
import { CodedError, messageOf } from '#errors.ts';
import type { BackendProposal, ReapReply, RunningQuery, SnapshotReply } from '#http/backend.ts';
import type { Channel } from '#ipc/channel.ts';
import type { BackendRefusal, DoneReply, ReadIndexReply } from '#protocol/backend.ts';
import { notLeader, refused, type WriteReply } from '#protocol/write-request.ts';
import { collectMetrics } from '#server/metrics.ts';
import type { NodeUsers } from '#server/node-users.ts';
import type { RaftNode } from '#server/raft-node.ts';
import { collectStatus } from '#server/status.ts';
import type { TransactionReply, TransactionStep } from '#transactions/transactions.ts';
import type { StepDownRequest } from './node-rpc.ts';
import type { PermitKind, Permits } from './permits.ts';

export interface NodeServiceParts {
  readonly node: RaftNode;
  readonly users: Pick<NodeUsers, 'reload'>;
  readonly audit: Pick<AuditLog, 'record'>;
  readonly permits: Permits;
}

export type NodeService = ReturnType<typeof createNodeService>;

type LeaderReply = { readonly kind: 'reply'; readonly bytes: Buffer } | BackendRefusal;

/** The methods for the API server at the other end of `channel`. */
export const createNodeService = (
  channel: Channel,
  { node, users, audit, permits }: NodeServiceParts,
) => ({
  /** Replicates a command. */
  propose: (proposal: BackendProposal) =>
    new Promise<WriteReply>((reply) => {
      const refusal = node.writeRefusal(proposal.frees);
      if (refusal !== undefined) reply(refusal);
      // The command waits in a queue, where it must not retain the chunk that it came in.
      else node.writes.submit({ ...proposal, command: Buffer.from(proposal.command) }, reply);
    }),

  /** Runs a step of an interactive transaction. */
  transact: (step: TransactionStep) =>
    new Promise<TransactionReply>((reply) => {
      const refusal =
        step.kind === 'rollback' || 'baton' in step ? undefined : node.writeRefusal(false);
      if (!node.isLeader) reply(notLeader);
      else if (refusal === undefined) node.transactions.transact(step, reply);
      else reply(refusal);
    }),

  /** The index that must be applied before a read. */
  readIndex: (kind: 'linearizable' | 'strong') =>
    new Promise<ReadIndexReply>((reply) => {
      const { sequencer } = node.writes;
      const onConfirmed = (result: ReadIndexReply | WriteReply): void => {
        if (result.kind === 'refused') reply(result);
        else reply({ kind: 'index', index: sequencer.readableIndex(result.index) });
      };
      if (kind === 'strong') sequencer.submitBarrier(onConfirmed);
      else if (node.isLeader) node.rounds.request(onConfirmed);
      else requestLeaderReadIndex(node.peerCallsContext, reply);
    }),

  /** Passes an encoded ForwardRequest to the leader, and returns its encoded ForwardReply. */
  forward: (forward: { request: Uint8Array; deadlineMs: number }) =>
    new Promise<LeaderReply>((reply) => forwardToLeader(node.peerCallsContext, forward, reply)),

  /** The client of a forwarded query has disconnected. */
  abandon: (id: string) => abandonAtLeader(node.peerCallsContext, id),

  probeNodes: ({ replicas, timeoutMs }: { replicas: boolean; timeoutMs: number }) =>
    probeMembers(node.peerCallsContext, replicas, timeoutMs),

  stepDown: (request: StepDownRequest) => node.stepDown(request),

  /** Syncs the database and compacts the log. */
  snapshot: (trailing: number): Promise<SnapshotReply> =>
    node.compactor.snapshot(trailing).then(
      (made) => ({ kind: 'done', made }),
      () => refused('not_ready', 'the database is not open now; try again'),
    ),

  removeMember: (name: string): Promise<DoneReply> =>
    node.cluster.membership.removeOnce(name).then(() => ({ kind: 'done' }), refusalFrom),

  /** Deletes unused files. */
  reap: (): Promise<ReapReply> =>
    node.supervisor.reap().then((reaped) => ({ kind: 'reaped', ...reaped }), refusalFrom),

  /** Compares replicas. `check` starts a content check and waits `waitMs`. */
  consistency: ({ check, waitMs }: { check: boolean; waitMs: number }) =>
    node.checker.report(check, waitMs),

  acquirePermit: (kind: PermitKind) => permits.acquire(channel, kind),
  releasePermit: (kind: PermitKind) => permits.release(channel, kind),

  /** The node's part of /status. */
  status: () => collectStatus(node),

  /** The metrics of all processes. */
  metrics: () => collectMetrics(node),

  /** The requests of all API servers. */
  queries: () => runningQueries(node),
  kill: (id: string) => killRunningQuery(id, node),

  /** Reads the auth file again, for all API servers. */
  reloadUsers: (requestId: string) => users.reload('API', requestId),

  /** Resolves to whether the record is durable. */
  recordAudit: (event: AuditEvent) => new Promise<boolean>((reply) => audit.record([event], reply)),
});

const refusalFrom = (error: unknown): BackendRefusal => {
  const message = messageOf(error);
  if (!(error instanceof CodedError))
    return { ...refused('internal', message), applied: 'unknown' };
  const { hint, applied = 'no' } = error.details;
  return { ...refused(error.code, hint === undefined ? message : `${message}. ${hint}`), applied };
};

export const killedWrite: BackendRefusal = refused(
  'killed',
  'this write was killed before it was in the log',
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
  if (states.includes('proposed')) return refused('not_killable', alreadyLoggedMessage);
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
