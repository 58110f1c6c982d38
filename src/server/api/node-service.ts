// What an API server may ask of its node, method by method.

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
import type { NodeNumbers } from '#http/backend.ts';
import type { Channel } from '#ipc/channel.ts';
import type { BackendRefusal, ReadIndexReply, ReportReply } from '#protocol/backend.ts';
import { notLeader, refused, type WriteReply } from '#protocol/write-request.ts';
import type { LogCompactor } from '#replication/log-compactor.ts';
import type { ReadRounds } from '#replication/read-rounds.ts';
import type { WritePath } from '#replication/write-path.ts';
import type { Transactions } from '#transactions/transactions.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';
import {
  beginWork,
  consistencyReport,
  endWork,
  nodeNumbers,
  nodeStatus,
  probeNodes,
  reapDisk,
  removeMember,
  stepDown as stepDownMethod,
  takeSnapshot,
} from './cluster-rpc.ts';
import { forward, propose, readIndex, transact } from './node-rpc.ts';
import type { Permits } from './permits.ts';
import { killQuery, type QueriesContext, runningQueries } from './queries.ts';
import { abandonQuery, killQuery as killQueryMethod, listQueries } from './queries-rpc.ts';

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
  readonly trimmer: LogCompactor;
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
    context.trimmer.snapshot(trailing).then(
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
  channel.serve(nodeNumbers, (_request, reply) => void context.numbers().then(reply));
  channel.serve(consistencyReport, ({ check, waitMs }, reply) => {
    void context.report(check, waitMs).then(reply);
  });
  channel.serve(listQueries, (_request, reply) => {
    void runningQueries(context.queries()).then(reply);
  });
  channel.serve(killQueryMethod, ({ id }, reply) => {
    void killQuery(id, context.queries()).then(reply);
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
