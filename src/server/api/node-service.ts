// The methods that a node serves to its API servers.

import { CodedError, fullMessageOf, messageOf } from '#base/errors.ts';
import type { Channel } from '#base/ipc/channel.ts';
import { createOutputBudget } from '#base/ipc/child-output.ts';
import type { LogSink } from '#base/telemetry/log-sink.ts';
import { historyOf } from '#cluster/cdc/history.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import type { BackendRefusal, DoneReply, ReadIndexReply, ReportReply } from '#protocol/backend.ts';
import { isProposable } from '#protocol/entry-data.ts';
import type { Holder } from '#protocol/forward.ts';
import { inDoubt, notLeader, refused, type WriteReply } from '#protocol/write-request.ts';
import type { TransactionReply } from '#replication/transactions/replies.ts';
import type { TransactionStep } from '#replication/transactions/step-schema.ts';
import { type AuditLog, createChildRecorder } from '#security/audit/audit-log.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import { collectOverview } from '#server/cluster-overview.ts';
import { listStatistics, resetStatistics } from '#server/cluster-statistics.ts';
import { collectMetrics } from '#server/metrics.ts';
import type { NodeUsers } from '#server/node-users.ts';
import type { RaftNode } from '#server/raft-node.ts';
import { killAnywhere, killHere, runningQueries } from '#server/running-queries.ts';
import { collectStatus } from '#server/status.ts';
import type { BackendProposal, ReapReply, SnapshotReply } from '#service/backend.ts';
import type { ApiServers } from './api-servers.ts';
import type { PermitKind, Permits } from './permits.ts';

export interface NodeServiceParts {
  readonly node: RaftNode;
  readonly apiServers: ApiServers;
  readonly users: Pick<NodeUsers, 'reload' | 'text'>;
  readonly logSink: Pick<LogSink, 'droppedLines'>;
  readonly audit: Pick<AuditLog, 'record' | 'countDroppedRead' | 'state' | 'recentDenials'>;
  readonly permits: Permits;
  /** Work is running that may take much memory or temporary space. */
  readonly onSlowWork: () => void;
}

export type NodeService = ReturnType<typeof createNodeService>;

type LeaderReply = { readonly kind: 'reply'; readonly bytes: Uint8Array } | BackendRefusal;

const readIndexTimeoutMs = 5000;
/** The response is ignored. This only limits how long the call stays pending. */
const abandonTimeoutMs = 1000;

const malformedCommand = refused('bad_request', 'the command cannot be read');

/** The methods for the API server at the other end of `channel`. */
export const createNodeService = (
  channel: Channel,
  { node, apiServers, users, audit, logSink, permits, onSlowWork }: NodeServiceParts,
) => ({
  /** Replicates a command. */
  propose: (proposal: BackendProposal): WriteReply | Promise<WriteReply> =>
    (isProposable(proposal.command) ? node.state.writeRefusal(proposal.frees) : malformedCommand) ??
    // The command waits in a queue, where it must not retain the chunk that it came in.
    node.writes.submit({ ...proposal, command: Buffer.from(proposal.command) }),

  /** Runs a step of an interactive transaction. */
  transact: (step: TransactionStep) =>
    new Promise<TransactionReply>((reply) => {
      // Only statements add data. Refusing BEGIN or COMMIT would keep an ORM from deleting rows.
      const frees = step.kind !== 'run' || step.frees === true;
      const refusal =
        step.kind === 'rollback' || step.kind === 'claim' || 'baton' in step
          ? undefined
          : node.state.writeRefusal(frees);
      if (!node.leadership.isLeader) reply(notLeader);
      else if (refusal !== undefined) reply(refusal);
      // BEGIN succeeds alone. The statement is then sent again, and gets its own refusal.
      else if (step.kind === 'open' && node.state.writeRefusal(step.first?.frees === true))
        node.transactions.transact({ ...step, first: undefined }, reply);
      else node.transactions.transact(step, reply);
    }),

  /** The index that must be applied before a read. */
  readIndex: async (kind: 'linearizable' | 'strong'): Promise<ReadIndexReply> => {
    if (kind === 'linearizable' && !node.leadership.isLeader) return readIndexAtLeader(node);
    const { sequencer } = node.writes;
    const result = await (kind === 'strong'
      ? new Promise<WriteReply>((reply) => sequencer.submitBarrier(reply))
      : node.rounds.request());
    if (result.kind === 'refused') return result;
    return { kind: 'index', index: sequencer.readableIndex(result.index) };
  },

  changesHistory: () => historyOf(node.members.latest.record, node.raft.softState.term),

  /** Passes an encoded ForwardRequest on, and returns its encoded ForwardReply. */
  forward: (forward: Forward) => forwardRequest(node, apiServers, forward),

  /** The client of a query that was forwarded to this node, or else to the leader, has left. */
  abandon: ({
    id,
    to = node.raft.softState.leader,
  }: {
    id: string;
    to: string | undefined;
  }): void => {
    if (to === node.identity.name) void apiServers.kill(id);
    else void node.peers.calls.tryCall(to, peerCalls.abandon, id, abandonTimeoutMs);
  },

  probeNodes: ({ replicas, timeoutMs }: { replicas: boolean; timeoutMs: number }) =>
    node.peers.probe(replicas, timeoutMs),

  stepDown: ({ to, waitMs }: { to: string; waitMs: number }): Promise<DoneReply> =>
    node.leadership.stepDown(to, waitMs).then(() => ({ kind: 'done' }), refusalFrom),

  /** Syncs the database and compacts the log. */
  snapshot: (trailing: number): Promise<SnapshotReply> =>
    node.compactor.snapshot(trailing).then(
      (made) => ({ kind: 'done', made }),
      () => refused('not_ready', 'the database is not open now; try again'),
    ),

  removeMember: (name: string): Promise<DoneReply> =>
    node.membership.removeOnce(name).then(() => ({ kind: 'done' }), refusalFrom),

  /** Deletes unused files. */
  reap: (): Promise<ReapReply> =>
    node.supervisor.reap().then((reaped) => ({ kind: 'reaped', ...reaped }), refusalFrom),

  /** Compares replicas. `check` starts a content check and waits `waitMs`. */
  consistency: ({ check, waitMs }: { check: boolean; waitMs: number }): Promise<ReportReply> =>
    node.checker.report(check, waitMs).then((report) => ({ kind: 'report', report }), refusalFrom),

  /** Sent several times a second while reads are slow. */
  noteSlowReads: () => onSlowWork(),

  acquirePermit: (kind: PermitKind) => {
    onSlowWork();
    return permits.acquire(channel, kind);
  },
  releasePermit: (kind: PermitKind) => permits.release(channel, kind),

  /** The node's part of /status. */
  status: (): Record<string, unknown> => ({
    ...collectStatus(node, apiServers, audit.state),
    ...(permits.isHeld('load') && { load_running: true }),
  }),

  /** The metrics of all processes. */
  metrics: () => collectMetrics(node, apiServers, audit.state, logSink.droppedLines),

  /** The requests of all API servers. */
  queries: () => runningQueries(node, apiServers),
  kill: (id: string) => killHere(node, apiServers, id),

  /** The alarms, backups, lag and requests of all members. */
  overview: () => collectOverview(node, apiServers),
  killAnywhere: (id: string) => killAnywhere(node, apiServers, id),

  /** The statement statistics of all members. */
  statistics: () => listStatistics(node, apiServers),
  resetStatistics: () => resetStatistics(node, apiServers),

  /** Reads the auth file again, for all API servers. */
  reloadUsers: createReload(users),

  /** The entries of the auth file that is in force. */
  users: () => JSON.parse(users.text) as readonly UserEntry[],

  denials: () => audit.recentDenials,

  /** Resolves to whether the record is durable. */
  recordAudit: createChildRecorder(audit),
});

/** Each reload is written to the audit log. */
const createReload = (users: NodeServiceParts['users']) => {
  const mayWrite = createOutputBudget(() => undefined);
  return (requestId: string) => {
    if (mayWrite(requestId.length)) return users.reload('API', requestId);
    throw new CodedError('queue_full', 'the users were reloaded too often', { hint: 'Try again.' });
  };
};

const refusalFrom = (error: unknown): BackendRefusal => {
  if (!(error instanceof CodedError))
    return { ...refused('internal', messageOf(error)), applied: 'unknown' };
  return { ...refused(error.code, fullMessageOf(error)), applied: error.details.applied ?? 'no' };
};

interface Forward {
  readonly request: Uint8Array;
  readonly deadlineMs: number;
  /** The request goes to the leader unless this is given. */
  readonly holder?: Holder;
}

const forwardRequest = async (
  { identity, raft, peers }: RaftNode,
  apiServers: ApiServers,
  { request, deadlineMs, holder }: Forward,
): Promise<LeaderReply> => {
  if (holder?.node === identity.name) {
    const bytes = await apiServers.serveForwarded(request, holder);
    if (bytes instanceof Uint8Array) return { kind: 'reply', bytes };
    return refused('unreachable', 'the API server has exited');
  }
  const { leader } = raft.softState;
  try {
    const to = holder?.node ?? leader;
    const bytes = await peers.calls.callBytes(to, peerCalls.forward, request, deadlineMs);
    return { kind: 'reply', bytes };
  } catch (error) {
    const refusal = refusalFrom(error);
    if (refusal.code !== 'unreachable') return refusal;
    const { code, message, applied } = refusal;
    return applied === 'no'
      ? refused(code, `the leader ${leader} cannot be reached: ${message}`)
      : inDoubt(code, `the leader ${leader} did not respond: ${message}`, 'a write was');
  }
};

const readIndexAtLeader = async ({ raft, peers }: RaftNode): Promise<ReadIndexReply> => {
  const { leader } = raft.softState;
  try {
    const index = await peers.calls.call(leader, peerCalls.readIndex, null, readIndexTimeoutMs);
    return { kind: 'index', index };
  } catch (error) {
    const { code, message } = refusalFrom(error);
    const context =
      code === 'unreachable' ? `the read index request to the leader ${leader} failed: ` : '';
    return refused(code, context + message);
  }
};

export const killedWrite: BackendRefusal = refused(
  'killed',
  'this write was killed before it was in the log',
);
