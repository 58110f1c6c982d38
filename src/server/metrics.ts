// Collects the metrics of a node and its child processes for `/metrics`.

import type { Sample } from '#base/telemetry/exposition.ts';
import { votingNames } from '#cluster/membership/members.ts';
import type { AuditState } from '#security/audit/audit-log.ts';
import type { ApiServers } from '#server/api/api-servers.ts';
import { diskSamples } from '#server/disk/disk-monitor.ts';
import type { NodeMetrics } from '#service/backend.ts';
import type { RaftNode } from './raft-node.ts';

/** An API server that exits during collection is omitted. */
export const collectMetrics = async (
  node: RaftNode,
  apiServers: ApiServers,
  audit: AuditState,
  droppedLogLines: number,
): Promise<NodeMetrics> => {
  const writer = node.supervisor;
  const [writerSamples, apiServerSamples] = await Promise.all([
    writer.samples(),
    apiServers.samples(),
  ]);
  return {
    proposalsInFlight: node.writes.sequencer.size,
    alarms: node.alarms.active.map(({ name }) => name),
    samples: [
      ...ownSamples(node, audit),
      sample('stockade_logging_dropped_lines_total', droppedLogLines),
      ...writerSamples,
    ],
    restarts: { writer: writer.restarts, api: apiServers.restarts },
    apiServers: apiServerSamples,
  };
};

const sample = (name: string, value: number): Sample => ({ name, labels: {}, value });

const ownSamples = (node: RaftNode, audit: AuditState): readonly Sample[] => {
  const { config, effects, raft } = node;
  return [
    sample('stockade_raft_voters', votingNames(raft.membership).size),
    sample('stockade_log_entries', Math.max(0, raft.lastIndex - node.compactor.compactedIndex)),
    ...node.raftMetrics.samples(),
    ...memberSamples(node),
    ...killSamples(node),
    sample('stockade_digest_mismatches_total', node.checker.mismatches),
    ...transactionSamples(node),
    ...[...node.peers.refusals].map(([reason, value]) => ({
      name: 'stockade_connections_refused_total',
      labels: { port: 'peer', reason },
      value,
    })),
    ...diskSamples(config.node.data, node.disk.state, effects.files),
    ...(node.backups?.samples() ?? []),
    ...(node.webhook?.samples() ?? []),
    ...node.maintenance.samples(),
    sample('stockade_audit_failing', audit.fault === '' ? 0 : 1),
    sample('stockade_audit_lines_total', audit.lines),
    sample('stockade_audit_lost_total', audit.lost),
    ...node.processMetrics.samples(),
    sample('stockade_process_start_time_seconds', node.startedMs / 1000),
  ];
};

/** Follower lag is reported only by the leader. */
const memberSamples = (node: RaftNode): readonly Sample[] => {
  const self: string = node.identity.name;
  const { raft } = node;
  const lag = raft.followers
    .filter(({ node }) => node !== self)
    .map(({ node, match }) => ({
      name: 'stockade_raft_follower_lag_entries',
      labels: { peer: String(node) },
      value: Math.max(0, raft.lastIndex - match),
    }));
  const connected = [...node.members.addresses().keys()].map((name) => ({
    name: 'stockade_peer_connected',
    labels: { peer: String(name) },
    value: node.peers.transport.isUp(name) ? 1 : 0,
  }));
  return [...lag, ...connected];
};

const transactionSamples = ({ transactions }: RaftNode): readonly Sample[] => [
  sample('stockade_transactions_open', transactions.size),
  sample('stockade_concurrent_commits_total', transactions.concurrentCounts.committed),
  sample('stockade_concurrent_fallbacks_total', transactions.concurrentCounts.fallbacks),
  ...Object.entries(transactions.resultCounts).map(([result, value]) => ({
    name: 'stockade_transactions_total',
    labels: { result },
    value,
  })),
];

const killSamples = ({ writes }: RaftNode): readonly Sample[] =>
  [...writes.kills].map(([code, value]) => ({
    name: 'stockade_writes_stopped_total',
    labels: { code },
    value,
  }));
