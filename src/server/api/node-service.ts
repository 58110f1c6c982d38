// What a front may ask of its node, method by method.

import type { HandOver } from '#cluster/membership/hand-over.ts';
import type { MembershipChanges } from '#cluster/membership/membership-changes.ts';
import { stepDown } from '#cluster/membership/step-down.ts';
import {
  abandonAtLeader,
  forwardToLeader,
  leaderReadIndex,
  type PeerCallsContext,
  probeMembers,
} from '#cluster/peers/peer-calls.ts';
import { CodedError } from '#errors.ts';
import type { Seam } from '#ipc/channel.ts';
import type {
  BackendRefusal,
  NodeNumbers,
  ReadIndexReply,
  ReportReply,
} from '#protocol/backend.ts';
import { notLeader, refused, type WriteReply } from '#protocol/write-request.ts';
import type { LogTrimmer } from '#replication/log-compactor.ts';
import type { ReadRounds } from '#replication/read-rounds.ts';
import type { WritePath } from '#replication/write-path.ts';
import type { Transactions } from '#transactions/transactions.ts';
import type { WriterKeeper } from '#workers/writer/writer-supervisor.ts';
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
export interface ServeFrontContext {
  readonly writes: WritePath;
  /** Why the node takes no write now; `frees`: not even one that only frees space. */
  readonly closed: (frees: boolean) => BackendRefusal | undefined;
  readonly transactions: Transactions;
  readonly rounds: ReadRounds;
  readonly calls: PeerCallsContext;
  readonly membership: MembershipChanges;
  readonly keeper: WriterKeeper;
  readonly permits: Permits;
  readonly trimmer: LogTrimmer;
  readonly handOver: () => HandOver;
  readonly queries: () => QueriesContext;
  readonly electionMs: number;
  readonly numbers: () => Promise<NodeNumbers>;
  readonly status: () => Record<string, unknown>;
  readonly report: (check: boolean, waitMs: number) => Promise<ReportReply>;
}

/** Attaches the node's methods to a front's seam. */
export const serveFront = (seam: Seam, context: ServeFrontContext): void => {
  const { writes, rounds, calls, permits } = context;
  seam.serve(propose, (proposal, reply) => {
    const closed = context.closed(proposal.frees);
    if (closed === undefined) writes.submit(proposal, reply);
    else reply(closed);
  });
  seam.serve(transact, (step, reply) => {
    const closed = step.kind === 'rollback' ? undefined : context.closed(false);
    if (calls.raft.softState.role !== 'leader') reply(notLeader);
    else if (closed === undefined) context.transactions.transact(step, reply);
    else reply(closed);
  });
  seam.serve(readIndex, ({ kind }, reply) => {
    const { sequencer } = writes;
    const confirmed = (answer: ReadIndexReply | WriteReply): void => {
      if (answer.kind === 'refused') reply(answer);
      else reply({ kind: 'index', index: sequencer.readableIndex(answer.index) });
    };
    if (kind === 'strong') sequencer.submitBarrier(confirmed);
    else if (calls.raft.softState.role === 'leader') rounds.request(confirmed);
    else leaderReadIndex(calls, reply);
  });
  seam.serve(forward, (request, reply) => forwardToLeader(calls, request, reply));
  seam.hear(abandonQuery, ({ id }) => abandonAtLeader(calls, id));
  seam.serve(probeNodes, ({ replicas, timeoutMs }, reply) => {
    void probeMembers(calls, replicas, timeoutMs).then(reply);
  });
  seam.serve(stepDownMethod, (request, reply) => {
    void stepDown(context.handOver(), request, context.electionMs).then(reply);
  });
  seam.serve(takeSnapshot, ({ trailing }, reply) => {
    context.trimmer.snapshot(trailing).then(
      (made) => reply({ kind: 'done', made }),
      () => reply(refused('not_ready', 'the database is not open now; try again')),
    );
  });
  seam.serve(removeMember, ({ name }, reply) => {
    const { membership } = context;
    membership.removeOnce(name).then(() => reply({ kind: 'done' }), answered(reply));
  });
  seam.serve(reapDisk, (_request, reply) => {
    context.keeper.reap().then((reaped) => reply({ kind: 'reaped', ...reaped }), answered(reply));
  });
  seam.serve(beginWork, ({ kind }, reply) => reply({ granted: permits.take(seam, kind) }));
  seam.hear(endWork, ({ kind }) => permits.giveBack(seam, kind));
  seam.serve(nodeNumbers, (_request, reply) => void context.numbers().then(reply));
  seam.serve(consistencyReport, ({ check, waitMs }, reply) => {
    void context.report(check, waitMs).then(reply);
  });
  seam.serve(listQueries, (_request, reply) => {
    void runningQueries(context.queries()).then(reply);
  });
  seam.serve(killQueryMethod, ({ id }, reply) => {
    void killQuery(id, context.queries()).then(reply);
  });
  seam.serve(nodeStatus, (_request, reply) => reply(context.status()));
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
