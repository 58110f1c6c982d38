// The alarms, backups, lag and running requests of all members, collected when someone asks.

import { formatTime } from '#base/io/time-text.ts';
import type { ClusterOverview } from '#base/json/cluster-overview.ts';
import { adviceFor, worstFirst } from '#base/telemetry/alarm-table.ts';
import {
  type MemberOverview,
  messageCharactersMax,
  nameCharactersMax,
  reportedQueriesMax,
} from '#cluster/peers/overview-message.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { askOthers, isReadReplica, type MemberReplies, type MemberReply } from './ask-members.ts';
import type { RaftNode } from './raft-node.ts';
import { type RequestHosts, runningRequests } from './running-queries.ts';

type Reports = readonly MemberReply<MemberOverview>[];

const timeoutMs = 3000;

const shortName = (text: string): string => text.slice(0, nameCharactersMax);
const shortMessage = (text: string): string => text.slice(0, messageCharactersMax);
const longestFirst = (left: { ms: number }, right: { ms: number }): number => right.ms - left.ms;

const describeBackups = ({ backups }: RaftNode): Pick<MemberOverview, 'backups'> => {
  if (backups === undefined) return {};
  const { newest, last_failure: failure } = backups.status().backups;
  return {
    backups: {
      ...(newest !== null && { newestMs: Date.parse(newest) }),
      ...(failure?.at && {
        failure: { message: shortMessage(failure.error), atMs: Date.parse(failure.at) },
      }),
    },
  };
};

/** The holder of the writer comes first, so that writes which wait for it cannot displace it. */
const describeQueries = async (
  node: RaftNode,
  apiServers: RequestHosts,
): Promise<MemberOverview['queries']> => {
  const requests = await runningRequests(node, apiServers);
  const transactions = node.transactions.listed.map(
    (one) =>
      ({
        ...one,
        kind: 'transaction-open',
        state: 'executing',
        transactionState: one.state,
      }) as const,
  );
  return [
    ...transactions.filter(({ concurrent }) => !concurrent),
    ...[...transactions.filter(({ concurrent }) => concurrent), ...requests].sort(longestFirst),
  ];
};

const describeOwn = async (node: RaftNode, apiServers: RequestHosts): Promise<MemberOverview> => ({
  queries: (await describeQueries(node, apiServers))
    .slice(0, reportedQueriesMax)
    // The member that forwarded a request chose these, and could make this reply invalid.
    .map((query) => ({
      ...query,
      id: shortName(query.id),
      user: shortName(query.user),
      address: shortName(query.address),
    })),
  alarms: node.alarms.active.map((alarm) => ({ ...alarm, message: shortMessage(alarm.message) })),
  ...describeBackups(node),
});

/** Lets voters read this node's share. */
export const serveOverview = (node: RaftNode, apiServers: RequestHosts): void =>
  node.peers.calls.serve(peerCalls.overview, () => describeOwn(node, apiServers));

/** Uses the probe, which a read replica may send. */
const measureLag = async (node: RaftNode): Promise<ClusterOverview['members']> => {
  const probed = await node.peers.probe(true, timeoutMs);
  const newestIndex = Math.max(
    node.raft.commitIndex,
    ...probed.map(({ voter, appliedIndex = 0 }) => (voter ? appliedIndex : 0)),
  );
  return probed.map(({ name, appliedIndex, applyingMs = 0 }) => ({
    id: name,
    ...(appliedIndex !== undefined && { lag_entries: Math.max(0, newestIndex - appliedIndex) }),
    ...(applyingMs >= 1000 && { applying_seconds: Math.floor(applyingMs / 1000) }),
  }));
};

const mergeAlarms = (reports: Reports): ClusterOverview['alarms'] =>
  worstFirst(
    reports.flatMap(({ name: node, reply }) =>
      reply.alarms.map(({ name, message, sinceMs }) => ({
        name,
        message,
        ...adviceFor(name),
        node,
        since: formatTime(sinceMs),
      })),
    ),
  );

/** Only a leader takes backups, so a read replica has no say. */
const mergeBackups = (reports: Reports): ClusterOverview['backups'] => {
  const known = reports.flatMap(({ name, isReplica, reply: { backups } }) =>
    isReplica || backups === undefined ? [] : [{ name, ...backups }],
  );
  if (known.length === 0) return null;
  const newestMs = Math.max(...known.map((backups) => backups.newestMs ?? 0));
  const [last] = known
    .flatMap(({ name, failure }) => (failure === undefined ? [] : [{ name, ...failure }]))
    .sort((left, right) => right.atMs - left.atMs);
  return {
    newest: newestMs === 0 ? null : formatTime(newestMs),
    last_failure: last ? { node: last.name, error: last.message, at: formatTime(last.atMs) } : null,
  };
};

/**
 * A forwarded request is listed once, with the voter that runs it. A transaction's row stands for
 * its running step too, because both end together.
 */
const mergeQueries = (reports: Reports): ClusterOverview['queries'] => {
  const runByVoters = new Set(
    reports
      .flatMap(({ isReplica, reply }) => (isReplica ? [] : reply.queries))
      .filter(({ state }) => state !== 'forwarded')
      .map(({ id }) => id),
  );
  // Only the member that has the client knows what it has acknowledged, or committed earlier.
  const origins = new Map(
    reports
      .flatMap(({ reply }) => reply.queries)
      .filter(({ state }) => state === 'forwarded')
      .map((query) => [query.id, query]),
  );
  return reports
    .flatMap(({ name, reply }) =>
      reply.queries.map(({ state, transactionState, ...query }) => {
        const origin = origins.get(query.id);
        const acknowledged = origin?.acknowledged_writes;
        const cancels = query.cancels ?? origin?.cancels;
        return {
          ...query,
          ...(acknowledged !== undefined && { acknowledged_writes: acknowledged }),
          ...(cancels && { cancels }),
          state: transactionState ?? state,
          node: name,
        };
      }),
    )
    .filter((query) =>
      query.state === 'forwarded'
        ? !runByVoters.has(query.id)
        : query.cancels !== 'its transaction',
    )
    .sort(longestFirst);
};

/** A read replica does not ask, because each member would refuse the call and log a warning. */
const askForReports = async (node: RaftNode): Promise<MemberReplies<MemberOverview>> => {
  const self = node.identity.name;
  if (!isReadReplica(node, self)) return askOthers(node, peerCalls.overview, null, timeoutMs);
  const names = node.members.all.map(({ name }) => name);
  return { replies: [], unanswered: names.filter((name) => name !== self) };
};

/** The body of `GET /cluster`. It waits at most three seconds for other members. */
export const collectOverview = async (
  node: RaftNode,
  apiServers: RequestHosts,
): Promise<ClusterOverview> => {
  const [own, { replies, unanswered }, members] = await Promise.all([
    describeOwn(node, apiServers),
    askForReports(node),
    measureLag(node),
  ]);
  const isReplica = isReadReplica(node, node.identity.name);
  const reports: Reports = [{ name: node.identity.name, isReplica, reply: own }, ...replies];
  return {
    members,
    alarms: mergeAlarms(reports),
    backups: mergeBackups(reports),
    queries: mergeQueries(reports),
    unanswered: [...unanswered],
    read_replica: isReplica,
  };
};
