// What an API server may ask of its node, method by method.
import { type Members, votingNames } from '#cluster/membership/members.ts';
import type { MembershipChanges } from '#cluster/membership/membership-changes.ts';
import { type HandOver, stepDown } from '#cluster/membership/step-down.ts';
import {
  abandonAtLeader,
  forwardToLeader,
  leaderReadIndex,
  type PeerCallsContext,
  probeMembers,
} from '#cluster/peers/peer-calls.ts';
import { CodedError } from '#errors.ts';
import type { LeaderView, NodeNumbers, RunningQuery } from '#http/backend.ts';
import type { Channel } from '#ipc/channel.ts';
import type { BackendRefusal, DoneReply, ReadIndexReply, ReportReply } from '#protocol/backend.ts';
import { notLeader, refused, type WriteReply } from '#protocol/write-request.ts';
import type { Raft } from '#raft/raft.ts';
import type { LeaderContact } from '#replication/leader-contact.ts';
import type { LogCompactor } from '#replication/log-compactor.ts';
import type { ReadRounds } from '#replication/read-rounds.ts';
import type { Sequencer } from '#replication/sequencer.ts';
import type { WritePath } from '#replication/write-path.ts';
import type { Transactions } from '#transactions/transactions.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';
import type { ApiServers } from './api-servers.ts';
import {
  abandonQuery,
  beginWork,
  consistencyReport,
  endWork,
  forward,
  killQuery as killQueryMethod,
  listQueries,
  nodeMetrics,
  nodeStatus,
  probeNodes,
  propose,
  readIndex,
  reapDisk,
  removeMember,
  stepDown as stepDownMethod,
  takeSnapshot,
  transact,
  type ViewPush,
} from './node-rpc.ts';
import type { Permits } from './permits.ts';

/** What answers need of the node. */
export interface ServeApiServerContext {
  readonly writes: WritePath;
  /** Why the node takes no write now; `frees`: not even one that only frees space. */
  readonly closed: (frees: boolean) => BackendRefusal | undefined;
  readonly transactions: Transactions;
  readonly rounds: ReadRounds;
  readonly calls: PeerCallsContext;
  readonly membership: MembershipChanges;
  readonly supervisor: WriterSupervisor;
  readonly permits: Permits;
  readonly compactor: LogCompactor;
  readonly handOver: () => HandOver;
  readonly queries: () => QueriesContext;
  readonly electionMs: number;
  readonly numbers: () => Promise<NodeNumbers>;
  readonly status: () => Record<string, unknown>;
  readonly report: (check: boolean, waitMs: number) => Promise<ReportReply>;
}

/** Attaches the node's methods to an API server's IPC channel. */
export const serveApiServer = (channel: Channel, context: ServeApiServerContext): void => {
  const { writes, rounds, calls, permits } = context;
  channel.serve(propose, (proposal, reply) => {
    const closed = context.closed(proposal.frees);
    if (closed === undefined) writes.submit(proposal, reply);
    else reply(closed);
  });
  channel.serve(transact, (step, reply) => {
    const closed = step.kind === 'rollback' || 'baton' in step ? undefined : context.closed(false);
    if (calls.raft.softState.role !== 'leader') reply(notLeader);
    else if (closed === undefined) context.transactions.transact(step, reply);
    else reply(closed);
  });
  channel.serve(readIndex, ({ kind }, reply) => {
    const { sequencer } = writes;
    const confirmed = (answer: ReadIndexReply | WriteReply): void => {
      if (answer.kind === 'refused') reply(answer);
      else reply({ kind: 'index', index: sequencer.readableIndex(answer.index) });
    };
    if (kind === 'strong') sequencer.submitBarrier(confirmed);
    else if (calls.raft.softState.role === 'leader') rounds.request(confirmed);
    else leaderReadIndex(calls, reply);
  });
  channel.serve(forward, (request, reply) => forwardToLeader(calls, request, reply));
  channel.hear(abandonQuery, ({ id }) => abandonAtLeader(calls, id));
  channel.serve(probeNodes, ({ replicas, timeoutMs }, reply) => {
    void probeMembers(calls, replicas, timeoutMs).then(reply);
  });
  channel.serve(stepDownMethod, (request, reply) => {
    void stepDown(context.handOver(), request, context.electionMs).then(reply);
  });
  channel.serve(takeSnapshot, ({ trailing }, reply) => {
    context.compactor.snapshot(trailing).then(
      (made) => reply({ kind: 'done', made }),
      () => reply(refused('not_ready', 'the database is not open now; try again')),
    );
  });
  channel.serve(removeMember, ({ name }, reply) => {
    const { membership } = context;
    membership.removeOnce(name).then(() => reply({ kind: 'done' }), answered(reply));
  });
  channel.serve(reapDisk, (_request, reply) => {
    context.supervisor
      .reap()
      .then((reaped) => reply({ kind: 'reaped', ...reaped }), answered(reply));
  });
  channel.serve(beginWork, ({ kind }, reply) => reply({ granted: permits.take(channel, kind) }));
  channel.hear(endWork, ({ kind }) => permits.giveBack(channel, kind));
  channel.serve(nodeMetrics, (_request, reply) => void context.numbers().then(reply));
  channel.serve(consistencyReport, ({ check, waitMs }, reply) => {
    void context.report(check, waitMs).then(reply);
  });
  channel.serve(listQueries, (_request, reply) => {
    void runningQueries(context.queries()).then(reply);
  });
  channel.serve(killQueryMethod, ({ id }, reply) => {
    void killRunningQuery(id, context.queries()).then(reply);
  });
  channel.serve(nodeStatus, (_request, reply) => reply(context.status()));
};

/** For the rejection of a promise. */
const answered =
  (reply: (refusal: BackendRefusal) => void) =>
  (error: unknown): void => {
    const message = error instanceof Error ? error.message : String(error);
    if (!(error instanceof CodedError)) {
      reply({ ...refused('internal', message), applied: 'unknown' });
      return;
    }
    const { hint, applied = 'no' } = error.details;
    const whole = hint === undefined ? message : `${message}. ${hint}`;
    reply({ ...refused(error.code, whole), applied });
  };

// What a node's API servers have under way, and how one of it is ended: by the API server that has
// it, or here, when it is queued or executing. What is in the log is not ended by anybody.

/** Where requests may be. */
export interface QueriesContext {
  readonly apiServers: ApiServers | undefined;
  readonly sequencer: Sequencer;
  /** Where the leader is asked, as a sentence has it; empty: unknown. */
  readonly leader: string;
}

/** What a client hears whose write was ended before the log had it. */
const killedWrite: BackendRefusal = refused(
  'killed',
  'somebody who may (permission kill) ended this write before it was in the log',
);

/** What all API servers have under way. */
export const runningQueries = async ({
  apiServers,
  sequencer,
}: QueriesContext): Promise<readonly RunningQuery[]> => {
  const running = (await apiServers?.queries()) ?? [];
  const executing = sequencer.running?.requestId;
  return running.map((query) =>
    query.state === 'proposed' && query.id === executing ? { ...query, state: 'executing' } : query,
  );
};

/** Ends a request of this node. */
export const killRunningQuery = async (id: string, context: QueriesContext): Promise<DoneReply> => {
  const verdicts = (await context.apiServers?.kill(id)) ?? [];
  if (verdicts.includes('killed')) return { kind: 'done' };
  if (verdicts.includes('proposed')) {
    const ended = context.sequencer.cancel(id, killedWrite);
    return ended ? { kind: 'done' } : refused('not_killable', inTheLog);
  }
  if (verdicts.includes('forwarded')) {
    const there = context.leader === '' ? '' : ` (${context.leader})`;
    return refused('not_killable', `The leader${there} runs this request: end it there, by its id`);
  }
  return refused('not_found', 'No request of this id is under way at this node');
};

const inTheLog =
  'The write is in the log: it is applied as soon as it is committed, and its client hears of it';

// How the node stands, as its API servers are told.

/** What a view is made of. */
export interface ViewSources {
  readonly raft: Raft;
  readonly self: string;
  readonly members: Members;
  readonly contact: LeaderContact;
  readonly appliedIndex: number;
  readonly schemaIndex: number;
  readonly ready: boolean;
  readonly quarantined: boolean;
  readonly catchingUp: boolean;
  readonly generation: number;
}

const roles = {
  follower: 'follower',
  'pre-candidate': 'candidate',
  candidate: 'candidate',
  leader: 'leader',
} as const;

const leaderView = (name: string, members: Members): LeaderView | undefined => {
  const record = members.record(name);
  return record === undefined
    ? undefined
    : { name, apiUrl: record.apiUrl, peerAddress: record.peerAddress };
};

/** The view at this moment. */
export const viewOf = (sources: ViewSources): ViewPush => {
  const { raft, self, members, contact, appliedIndex } = sources;
  const { role, term, leader } = raft.softState;
  const { atMs, leaderContactMs, dataAgeMs, inheritedIndex } = contact.ages(appliedIndex);
  return {
    atMs,
    role: roles[role],
    voter: votingNames(raft.membership).has(self),
    term,
    leader: leader === undefined ? undefined : leaderView(leader, members),
    commitIndex: raft.commitIndex,
    appliedIndex,
    schemaIndex: sources.schemaIndex,
    leaderContactMs,
    dataAgeMs,
    inheritedIndex,
    // Or a restart of one node after the other would go on while this one waits for its snapshot.
    ready: sources.ready && !contact.isReturning,
    quarantined: sources.quarantined,
    catchingUp: sources.catchingUp,
    generation: sources.generation,
  };
};
